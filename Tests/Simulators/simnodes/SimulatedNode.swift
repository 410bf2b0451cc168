import Base
import BaseCrypto
import FoundationEssentials
import Loop
import ManagedTls
import Replication
import Report
import Ring
import Settings
import Store
import TestKit
import Token
import machine

@testable import Accounts
@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import ReplicationHost

/// A machine that runs the product's `NodeHost`.
final class SimulatedNode: @unchecked Sendable {
  static let most = 9
  static let agentPort: UInt16 = 5_000
  static let httpPort: UInt16 = 8_000
  static let edgePort: UInt16 = 8_443
  /// The machine of the peer cluster's only node.
  static let peerNumber = etcdMachine - 2
  let number: Int32
  let region: Region?
  private unowned let world: World
  /// nil: no process runs, or it does not serve yet.
  private(set) var host: NodeHost?
  /// A fault has the process, and no other may end or start it.
  var isStruck = false
  private(set) var hasLostDisk = false
  /// No process has served on the present disk, which replaces a lost one.
  private var isDiskNew = false
  /// Counts the times that the machine fell silent without closing its connections.
  private(set) var powerCuts = 0
  private(set) var starts = 0
  /// How often an owner has asked for a vote while this node was writing its changes.
  var votesDuringWrites = 0
  /// A fault has set the machine's clock so far ahead.
  var clockError = Interval.seconds(0)
  var failsWrites = false
  /// The disk has stored wrong bytes, so the node may refuse to start.
  var hasDamage = false
  /// The last start has ended with an error that names the damage.
  private(set) var isRefused = false
  /// A managed node draws its id when it is set up.
  private(set) var id: NodeID
  private var isKnown = false
  private var endSignal = Signal()

  init(_ number: Int32, region: Region? = nil, in world: World) {
    self.region = region
    self.number = number
    self.world = world
    id = NodeID(UInt64(number))
  }

  var name: String { "n\(number)" }
  var address: String { "127.0.0.\(number)" }
  var agentEndpoint: Endpoint { .tcp(host: address, port: Self.agentPort) }
  var registryEndpoint: Endpoint { .tcp(host: address, port: 6_000) }
  private var clusterAddress: String { "127.0.0.\(number):7000" }
  private var data: String { "\(world.folder)/\(name)" }
  private var backup: String { data + "-backup" }

  var adminSocket: String { data + "/admin.sock" }
  private var isPeer: Bool { number == Self.peerNumber }
  private var isFounder: Bool { number == 1 || isPeer }
  private var isManaged: Bool { world.deployment.isManaged }
  /// The files of a managed node that `cluster create` or `cluster join` has made.
  private static let identityFiles = ["certificates", "cluster.toml"]

  /// For the clusters with their own CA. These certificates are valid by any wrong clock.
  static func issueCertificates(in home: String) throws {
    let since = Instant(nanoseconds: 1_700_000_000 * 1_000_000_000)
    let days = 30_000
    let authority = try ClusterCA.make(cluster: "simulated", days: days, at: since)
    for number in 1...most {
      let made = try authority.issue(
        node: NodeID(UInt64(number)), name: "n\(number)", days: days, at: since)
      let folder = "\(home)/certs-n\(number)"
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      try PrivateFile.write("\(folder)/ca.pem", authority.own.certificatePem)
      try PrivateFile.write("\(folder)/node.pem", made.certificatePem)
      try PrivateFile.write("\(folder)/node.key", made.keyPem)
    }
  }

  private var settings: [String] {
    let loops = (region == nil ? 2 : 1) * (world.seed % 8 == 7 ? 2 : 1)
    var settings = [
      "loops=\(loops)", "loop_block=1", "disk.min_free=1MiB", "grpc=\(agentEndpoint)",
      "http=\(address):\(Self.httpPort)", "registry.ttl=10s",
      "registry.listen=" + (world.deployment.hasRegistry ? "\(registryEndpoint)" : "off"),
    ]
    if isPeer { return settings }
    settings += world.deployment.settings + ["cluster.scrub_interval=0s", "cluster.zone=\(name)"]
    if !world.isPair { settings.append("cluster.metadata=etcd://\(SimulatedEtcd.endpoint)") }
    if world.isManualPair { settings.append("cluster.failover_after=0s") }
    if let level = world.deployment.durability ?? world.plant?.defaultDurability {
      settings.append("archive.durability=\(level)")
    }
    if let region { settings += ["cluster.region=\(region)", "cluster.profile=wan"] }
    return settings
  }

  private var arguments: [String] {
    let isFirstNode = isFounder && starts == 1
    let first = ["--data", data] + (isFirstNode ? ["--set", "cluster.found_after=0s"] : [])
    if isManaged { return first }
    let single = first + ["--node-name", name] + settings.flatMap { ["--set", $0] }
    let seeds = world.nodes.filter { $0 !== self }.map(\.clusterAddress).joined(separator: ",")
    return single + ["--auth", "open", "--cluster", clusterAddress]
      + ["--cert-dir", "\(world.home)/certs-\(name)"] + (isFirstNode ? [] : ["--seeds", seeds])
  }

  private var needsSetUp: Bool {
    isManaged && !FileManager.default.fileExists(atPath: data + "/cluster.toml")
  }

  /// Prepares a managed node's empty directory with the manual's commands. Returns once a node has let it join.
  func setUp() {
    guard needsSetUp else { return }
    let options =
      "--no-start --data \(data) --host \(address) --node-name \(name) --timeout 3s"
      + settings.map { " --set " + $0 }.joined()
    world.expect("\(name) is set up", within: .seconds(120)) {
      if isFounder, !isKnown { return world.shell.run("cluster create \(options)").isDone }
      sleep(.milliseconds(50))
      let sponsors = world.nodes.filter { $0 !== self && $0.host != nil }
      if sponsors.isEmpty { return false }
      // The key of an interrupted attempt may be in the roster.
      let replacing = isKnown || hasKey && world.random.oneIn(2) ? " --replace \(name)" : ""
      let token = world.shell.ask(
        "cluster token -o name" + replacing, at: world.random.pick(sponsors))
      return token.isDone && world.shell.run("cluster join \(token.line) \(options)").isDone
    }
    isKnown = true
    do { id = try CertificateDirectory(data: data).verify(at: Timestamp.now()).node } catch {
      world.fail("\(name) is set up wrongly: \(error)")
    }
  }

  private var hasKey: Bool {
    FileManager.default.fileExists(atPath: CertificateDirectory(data: data).nodeKey)
  }

  /// Starts a process, and returns before it serves.
  func start() {
    starts += 1
    isRefused = false
    endSignal = Signal()
    guard needsSetUp else { return launch() }
    spawn { [self] in
      setUp()
      launch()
    }
  }

  private func launch() {
    spawn(on: number) { [self, endSignal] in
      let writer = LogWriter { [self] in
        let line = String(decoding: $0.dropLast(), as: UTF8.self)
        world.note(name, line)
        if Self.reportsLoss($0) {
          world.receiveLossReport(line, from: self)
        }
      }
      var seams = NodeSeams(slotBits: world.slotBits, logSegmentBytes: 128 << 10)
      seams.bootID = "\(powerCuts)"
      if world.plan?.episode == .demand { seams.demandPeriod = MovingDemand.period }
      seams.endProcess = { [self] in exit(saying: $0) }
      if world.goal != nil { seams.tap = Mark.tap(of: self, in: world) }
      if !isPeer { world.plant?.apply(to: &seams, of: self, in: world) }
      do throws(Fault) {
        guard
          case .run(let settings, _) = try NodeStart.read(
            arguments: arguments, environment: [:], standardConfig: "/dev/null")
        else { throw Fault(.usage) }
        let log = Log(minimum: .info, format: .text(color: false), writer: writer)
        let made = try NodeHost(seams, settings: settings, log: log)
        // A process that is killed runs no destructors.
        _ = Unmanaged.passRetained(made)
        host = made
        isDiskNew = false
        while !endSignal.wait(milliseconds: 1_000) { made.reloadChangedCertificates() }
        made.drain(handingOverWhile: { true })
        host = nil
      } catch {
        isRefused = hasDamage && error.code == .damaged
        if !isRefused, !failsWrites { world.fail("\(name) does not start: \(error)") }
        world.note(name, "\(error)")
      }
    }
  }

  /// The process ends by itself, as it does after a failed sync.
  private func exit(saying line: String) {
    if !failsWrites { world.fail("\(name) exits: \(line)") }
    world.note(name, line)
    kill()
    sleep(.seconds(1))
    invariantFailure("a killed process goes on")
  }

  private static func reportsLoss(_ line: some Collection<UInt8>) -> Bool {
    line.indices.contains { line[$0...].starts(with: "messages of some slots may be lost".utf8) }
  }

  /// Ends the process as SIGTERM does.
  func stop() {
    endSignal.raise()
    guard poll(.seconds(90), every: .milliseconds(5), { host == nil }) else {
      world.fail("\(name) does not end when told to")
    }
    kill()
  }

  func kill() {
    host = nil
    machine_kill(number)
  }

  /// `keepingWrites`: the disk has a cache that outlasts the cut.
  func powerOff(keepingWrites: Bool = false) {
    host = nil
    powerCuts += 1
    if !world.deployment.isSynced { world.mayReportLoss = true }
    if world.deployment.durability == nil, !keepingWrites { world.calls.allowLossOfPlainCalls() }
    machine_power_off(number, keepingWrites)
  }

  /// The free space of a volume, as a part of `disk.min_free`.
  enum Space: Int32 {
    case plenty = 0
    /// Seven eighths: the node takes no new work.
    case short = 917_504
    /// Less than half: the node can still open its database.
    case full = 409_600
  }

  func setSpace(_ space: Space) {
    if space != .plenty { world.calls.allowFullDisks() }
    machine_limit_disk(number, space.rawValue)
  }

  /// The directory on which a node comes back that has lost its disk.
  enum Replacement {
    case empty
    /// An earlier state, as a volume's snapshot has it: nothing in the directory says so.
    case snapshot
    case backup
  }

  /// Keeps the present state for `loseDisk`. Only while the node serves.
  func takeBackup() {
    try? FileManager.default.removeItem(atPath: backup)
    let outcome = Guarded<Result<Void, Fault>?>(nil)
    host!.store.upkeep { [backup] store in
      outcome.value = Result { () throws(Fault) in
        try store.checkpoint(to: backup, alsoCopy: [SigningKeys.fileName])
      }
    }
    world.expect("\(name) takes a backup") { outcome.value != nil }
    if case .failure(let fault)? = outcome.value { world.fail("\(name) takes no backup: \(fault)") }
    // A cluster's backup has these files too.
    for file in Self.identityFiles where isManaged {
      do {
        try FileManager.default.copyItem(atPath: "\(data)/\(file)", toPath: "\(backup)/\(file)")
      } catch { world.fail("\(error)") }
    }
  }

  /// Makes all writes so far outlast a power cut. Only while the node serves.
  func syncDisk() {
    var set = WriteSet()
    set.delete(.meta, key: Array("no such row".utf8))
    let isSynced = Guarded(false)
    host!.store.submit(set, synced: true) { _ in isSynced.value = true }
    world.expect("\(name) syncs its disk") { isSynced.value }
  }

  /// Asks the node's token engine for a JWT, as the HTTP API does.
  func token(for key: String, seconds: Int64? = nil) -> String? {
    guard let authority = host?.tokenHost else { return nil }
    let answer = Handoff<Result<TokenReply, Fault>>()
    let request = TokenRequest(
      .bearer(key, peer: "agent"), .issueToken(ttlSeconds: seconds, scope: nil))
    authority.loop.post { authority.submit(request) { answer.put($0) } }
    guard case .element(.success(.token(let text, _, _))) = answer.take(timeout: .seconds(3)) else {
      return nil
    }
    return text
  }

  var isChangingAccounts: Bool { host?.tokenHost.accounts.isChanging { _ in true } == true }

  func isWriting(for owner: NodeID) -> Bool {
    host?.slots?.follower.read { $0.isBusy(with: owner) } == true
  }

  /// Whether the slot's present owner has marked this node's replica in sync under the newest map.
  func isMarkedInSync(_ slot: UInt16) -> Bool {
    let map = world.newestMap
    guard let replica = host?.slots?.follower.read({ $0.replicas[slot] }) else { return false }
    return replica.isMarked(in: map.epoch(of: slot)) && replica.standing.layout >= map.version
  }

  /// Whether this node's disk replaces a lost one, and the slot has had no election since.
  func awaitsElectionOnNewDisk(of slot: UInt16) -> Bool {
    guard let disk = host?.slots?.recovery.disk else { return isDiskNew }
    return disk.ranks[slot] != nil && disk.trust(in: slot) <= .replaced
  }

  /// Only while no process runs.
  func loseDisk(for replacement: Replacement = .empty) {
    hasLostDisk = true
    hasDamage = false
    isDiskNew = true
    world.receiveFailedDisk(of: self)
    do {
      try FileManager.default.removeItem(atPath: data)
      if replacement == .empty { return }
      try FileManager.default.moveItem(atPath: backup, toPath: data)
      if replacement == .snapshot {
        try FileManager.default.removeItem(atPath: "\(data)/\(BackupMark.fileName)")
      }
    } catch { world.fail("\(error)") }
  }
}

extension ClusterHost {
  var slotHost: SlotHost! { slots as? SlotHost }
  var moves: SlotMoves? { slotHost.moves }
}
