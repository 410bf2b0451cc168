import Base
import BaseCrypto
import FoundationEssentials
import MLS

@testable import AgentChannels
@testable import AgentKit
@testable import AgentStore
@testable import CallCrypto

/// A program with its directory: the real store, and while it runs the real engine. It stands for `Agent` and `AgentChannel`.
final class SimProgram: @unchecked Sendable {
  /// What the program has got from its inbox.
  enum Event: Equatable {
    /// `time`: when the relay appended it.
    case message(id: Int, time: Int)
    case loss
    case ended(seat: Int)
  }
  /// What belongs to the directory, and goes back and forth with its copies.
  struct Memory {
    /// The membership that the directory holds.
    var seat: Int?
    /// What the program has dealt with.
    var history: [Event] = []
    /// When the entry was appended by which a message first came at a sequence, by message and sequence.
    var arrivals: [[UInt64]: Int] = [:]
  }
  struct Backup {
    fileprivate let files: [String: Data]
    let memory: Memory
  }
  struct Run {
    let store: AgentStore
    let engine: ChannelEngine
    let connection: SimConnection
    /// The message that the program has and has not dealt with.
    var inHand: (number: Int, event: Event)?
    /// Numbers this run's sends, and holds the last one that was acknowledged.
    var sends = 0
    var acknowledged = 0
  }

  let name: String
  let tenant: String
  let label: String
  private let directory: String
  /// Only the credential, the trusted roots and the distrusted fingerprints count.
  var settings = AgentSettings(relay: "", api: "", apiKey: "", identity: "", directory: "")
  var memory = Memory()
  var run: Run?
  var backup: Backup?
  var isCut = false { didSet { run?.connection.isCut = isCut } }
  var isRevoked = false { didSet { run?.connection.isRevoked = isRevoked } }

  init(_ name: String, tenant: String, number: Int, in folder: String) {
    self.name = name
    self.tenant = tenant
    label = "\(name)#\(number)"
    directory = "\(folder)/\(number)"
  }

  var engine: ChannelEngine? { run?.engine }
  var fullName: String { "\(tenant)/\(name)" }
  var isGuest: Bool { tenant != AgentWorld.home }
  /// It runs, and the channel has not ended for it.
  var isActive: Bool { engine?.isRunning == true }
  var hasSeenEnding: Bool { memory.seat.map { memory.history.last == .ended(seat: $0) } ?? false }

  /// `group`: a new membership, which `prepare` gets before it is stored; nil: the stored one, if there is any.
  func start(
    _ group: ChannelGroup?, _ relay: SimRelay, producer: UInt64, faults: ChannelFaults, at now: Now,
    prepare: (ChannelGroup) -> Void
  ) throws {
    precondition(run == nil, "\(label) runs")
    let store = try AgentStore(directory: directory, key: Secret([UInt8](repeating: 7, count: 32)))
    let isNew = group != nil
    guard let group = try group ?? ChannelGroup.load(SimRelay.channel, store) else {
      return store.end()
    }
    group.adopt(
      MemberVerifier(
        roots: TrustedRoots(settings.forCalls, store), credential: settings.credential,
        unixSeconds: now.unixSeconds))
    if isNew {
      prepare(group)
      try ChannelStore.begin(SimRelay.channel, group, in: store)
    }
    group.faults = faults
    group.selectProposals()
    if faults.contains(.proposalsNotSelected) { group.mls.policy.selectsProposals = false }
    let engine = ChannelEngine(group, try ChannelStore(SimRelay.channel, store), producer: producer)
    let connection = SimConnection(relay)
    connection.isCut = isCut
    connection.isRevoked = isRevoked
    run = Run(store: store, engine: engine, connection: connection)
    engine.start()
  }

  enum Stop { case crash, handlerFailed, clean }

  /// Returns the connection, whose requests may still arrive.
  func stop(_ how: Stop) -> SimConnection? {
    guard let ended = run else { return nil }
    if how != .crash { ended.engine.close(isHandled: how == .clean) }
    if how == .clean, let held = ended.inHand { memory.history.append(held.event) }
    ended.store.end()
    ended.connection.orphan()
    run = nil
    return ended.connection
  }

  // MARK: copies of the directory

  func copy() throws -> Backup {
    var files: [String: Data] = [:]
    for file in (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? [] {
      files[file] = try Data(contentsOf: URL(filePath: directory + "/" + file))
    }
    return Backup(files: files, memory: memory)
  }

  /// nil: the directory is empty afterwards.
  func replaceDirectory(with backup: Backup?) throws {
    precondition(run == nil, "\(label) runs")
    try? FileManager.default.removeItem(atPath: directory)
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    for (file, bytes) in backup?.files ?? [:] {
      try bytes.write(to: URL(filePath: directory + "/" + file))
    }
    memory = backup?.memory ?? Memory()
  }
}
