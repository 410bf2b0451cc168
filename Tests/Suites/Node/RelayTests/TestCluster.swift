import Base
import BaseCrypto
import FoundationEssentials
import Loop
import Report
import Ring
import Settings
import Tls

@testable import ControlPlane
@testable import DataPlane
@testable import NodeCore
@testable import Relay
@testable import ReplicationHost

/// Real nodes of one cluster in this process. Node `n1` has the id 1 and the place 0 in `nodes`.
final class TestCluster: @unchecked Sendable {
  let folder: TestFolder
  let authority: ClusterCA
  let wall = Timestamp.now()
  /// The nodes' log lines.
  let lines = Lock("")
  /// The nodes that `init` started, the stopped ones too.
  private(set) var nodes: [NodeHost] = []

  private let settings: [String]
  private let seams: NodeSeams
  private var stopped: Set<Int> = []

  /// Starts `count` nodes and waits until they have settled. `settings`: arguments of every node.
  init(_ count: Int = 0, _ settings: [String] = [], seams: NodeSeams = NodeSeams()) throws {
    self.settings = settings
    self.seams = seams
    folder = try TestFolder()
    authority = try ClusterCA.make(
      cluster: "test", days: 3_000, at: wall + .seconds(-100 * 86_400))
    for place in 0..<count { nodes.append(try start(place: place)) }
    if count > 0 { try settle() }
  }

  deinit { end() }

  func data(_ place: Int) -> String { "\(folder.path)/n\(place + 1)" }

  private func certificates(_ number: UInt64) -> String { "\(folder.path)/certs-n\(number)" }

  /// A certificate of `n1` and so on, with the number as its id, unless it says otherwise.
  @discardableResult
  func certify(
    _ number: UInt64, by other: ClusterCA? = nil, id: UInt64? = nil,
    at wall: Instant? = nil, days: Int = 30
  ) throws -> ClusterTlsContext.Files {
    try (other ?? authority).certify(
      number, in: certificates(number), id: id, at: wall ?? self.wall, days: days)
  }

  // MARK: nodes that the caller stops

  /// Ports are the system's. Returns when the node has a map; throws when it has none after `patience` seconds.
  func start(
    _ number: UInt64, seeds: [String] = [], cluster: String = "127.0.0.1:0",
    patience: Double = 30, _ more: [String] = []
  ) throws -> NodeHost {
    if !FileManager.default.fileExists(atPath: certificates(number)) { try certify(number) }
    var words = [
      "--data", data(Int(number) - 1), "--node-name", "n\(number)", "--grpc", "127.0.0.1:0",
      "--http", "127.0.0.1:0", "--registry", "off", "--cluster", cluster, "--cert-dir",
      certificates(number), "--zone", "z\(number)", "--set", "loops=2", "--set",
      "cluster.profile=local", "--set", "cluster.found_after=0s", "--set",
      "cluster.metadata=embedded", "--set", "cluster.failover_after=0s",
    ]
    if !seeds.isEmpty { words += ["--seeds", seeds.joined(separator: ",")] }
    let writer = LogWriter { [lines] bytes in
      let text = String(decoding: bytes, as: UTF8.self)
      lines.withLock { $0 += "n\(number) \(text)" }
    }
    let log = Log(minimum: .info, format: .text(color: false), writer: writer)
    let end = Timestamp.now() + Interval(nanoseconds: Int64(patience * 1e9))
    return try NodeHost(
      seams, settings: try nodeSettings(words + settings + more), log: log,
      goOnWaiting: { Timestamp.now() < end })
  }

  /// Three nodes that agree.
  func three(_ more: [String] = []) throws -> [NodeHost] {
    let first = try start(1, more)
    let seeds = [first.addresses.cluster]
    let nodes = [first, try start(2, seeds: seeds, more), try start(3, seeds: seeds, more)]
    try agree(nodes)
    return nodes
  }

  // MARK: nodes by their places

  private func start(place: Int) throws -> NodeHost {
    guard let first = nodes.first?.addresses.cluster else { return try start(1) }
    // The others find the first node where it was.
    return try start(UInt64(place + 1), seeds: [first], cluster: place == 0 ? first : "127.0.0.1:0")
  }

  func start(again place: Int) throws {
    nodes[place] = try start(place: place)
    stopped.remove(place)
  }

  func stop(_ place: Int, handingOver: Bool = false) {
    if stopped.insert(place).inserted { nodes[place].drain(handingOverWhile: { handingOver }) }
  }

  func end() { for place in nodes.indices { stop(place) } }

  func isStopped(_ place: Int) -> Bool { stopped.contains(place) }

  var living: [NodeHost] { nodes.indices.filter { !stopped.contains($0) }.map { nodes[$0] } }

  // MARK: waiting

  /// The map of these nodes, if they have the same and nothing moves in it.
  private func restingMap(of nodes: [NodeHost]) -> RingMap? {
    let maps = Set(nodes.compactMap { $0.cluster?.map.value })
    return maps.count == 1 ? maps.first { $0.movingSlots.isEmpty } : nil
  }

  /// Waits until these nodes have one map, in which all own slots and nothing moves.
  func agree(_ nodes: [NodeHost]) throws {
    try until("one map, in which all own slots", seconds: 90) {
      guard let map = restingMap(of: nodes) else { return false }
      return nodes.allSatisfy { map.load(of: $0.cluster!.own).owned > 0 }
    }
  }

  /// Waits until the living nodes have one map with all nodes, and nothing moves.
  func settle() throws {
    // On a busy machine nodes do not say in time that their slots are empty, and all of them are handed over.
    try until("one map, and nothing moves", seconds: 120) {
      restingMap(of: living)?.nodes.count == nodes.count && isIdle
    }
  }

  /// No slot leaves a living node or comes to it.
  var isIdle: Bool {
    living.allSatisfy { node in
      guard let moves = node.cluster?.moves else { return false }
      return moves.loop.call { moves.sources.isEmpty && moves.targets.isEmpty } ?? false
    }
  }

  /// Throws with the nodes' log when the time is over.
  func until(_ what: String, seconds: Int64 = 30, _ done: () -> Bool) throws {
    if eventually(seconds: seconds, done) { return }
    throw Fault(.deadlineExceeded, "not in time: \(what)\n\(lines.withLock { $0 })")
  }

  func logged(_ text: String) -> Bool { lines.withLock { $0.contains(text) } }
}

extension NodeHost {
  var shards: [Shard] { plane.shards }
  var links: LinkHost? { plane.links }
  func shard(of channel: ChannelID) -> Shard { plane.shard(of: channel) }
}
