public import Base
import BaseCrypto
import Digest
import Engine
import FoundationEssentials
import Grpc
import Loop
public import Report
import Ring
public import Settings
import Slim
import Store
import Token

/// One Posthouse node: store, loops, shards, listeners. Made from settings, taken down by `drain`.
public final class NodeHost: @unchecked Sendable {
  public let settings: NodeSettings
  public let log: Log
  let seams: NodeSeams
  /// Open before anything but links is served.
  private(set) var store: Store!
  let shardCount: Int
  /// Threads look for work that is about to come before they sleep: not where each has to wait for the only processor.
  static let looksBeforeSleep =
    ProcessInfo.processInfo.activeProcessorCount > 1 && !hasOneProcessorsTime

  /// A container may have no more than one processor's time (cgroup v2: quota and period, or "max").
  private static var hasOneProcessorsTime: Bool {
    let text = try? String(contentsOfFile: "/sys/fs/cgroup/cpu.max", encoding: .utf8)
    let words = (text ?? "").split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
    return words.count == 2 && words[0] <= words[1]
  }
  let startedWall = Instant(nanoseconds: Timestamp.now().nanoseconds)
  let loops: [EventLoop]
  private(set) var shards: [Shard] = []
  private(set) var authority: Authority!
  /// nil: `registry.listen`, `registry.api` and `federation.listen` are off, or only the admin socket is served.
  private(set) var registryHost: RegistryHost?
  /// nil: a node of its own, or only the admin socket is served.
  private(set) var cluster: ClusterHost?
  /// nil: there is no cluster to repair from.
  private(set) var repair: RepairHost?
  /// The links to the other nodes of the cluster.
  private(set) var links: LinkHost?
  /// nil: `p2p.listen` is off, or only the admin socket is served.
  private(set) var peerRelay: PeerRelay?
  /// nil: only the admin socket is served.
  private(set) var console: ConsoleHost?
  /// `addresses`, from any thread.
  let publicAddresses = Guarded(Addresses())
  let readiness = Readiness()
  /// On loop 0.
  private var hangWatch = HangWatch()
  private var fileLimitWatch = FileLimitWatch()
  /// nil: the data never was a backup, or only the admin socket is served.
  let restoration = Guarded<Restoration?>(nil)
  /// The highest base behind which channels went on after the loss of a disk, here or on another
  /// node; 0: there was none.
  let highestBase = Guarded<UInt64>(0)
  /// The bindings of tenants to regions, by loop 0's map: they decide the ids of these tenants' channels.
  let regions = Guarded(RingRegions())
  let troubles = Troubles()
  let throttle = Guarded(QuotaThrottle())
  let dataAge = DataAge()
  let health = HealthServer()
  private(set) var audit: AuditLog!
  /// nil: the directory of a cluster's node is opened without its cluster.
  private(set) var eraser: TenantEraser?
  /// nil: only the admin socket is served.
  private(set) var limitKeeper: LimitKeeper?
  let storage = Guarded(StorageLedger())
  private(set) var adminTokens: AdminTokens!
  private(set) var signing: Guarded<SigningKeys>!
  let metrics = Metrics()
  /// The shards' figures as of the last scrape.
  let lastFacts = Guarded(Facts())
  var listeners = Listeners()
  /// Sockets that another process bound and passed on.
  let inheritance: Inheritance
  /// Bound before a fresh directory was made; by the names of their settings.
  var bound: [String: ListenSocket] = [:]
  let refusals: CallerRefusals
  /// Set once, when the end begins.
  let drainOrder = Lock<DrainOrder?>(nil)
  /// Has whoever runs this node call `drain`; from any thread.
  let askForDrain: @Sendable () -> Void
  /// Where the node listens, once it does.
  public internal(set) var addresses = Addresses()

  public struct Addresses: Sendable {
    public var grpc = ""
    public var http = ""
    public var grpcTls = ""
    public var httpTls = ""
    public var quic = ""
    public var registry = ""
    public var registryApi = ""
    public var federation = ""
    public var cluster = ""
    public var p2p = ""
    public var admin = ""
  }

  /// Opens the data directory and brings the node up: it listens when this returns. `askForDrain`: somebody
  /// wants `drain` called. `goOnWaiting`: false ends the wait for a directory that another node holds.
  /// - Throws: the fault that keeps it from serving; what was opened is closed again.
  public convenience init(
    settings: NodeSettings, log: Log, serving: Serving = .all, inheritance: Inheritance = .none,
    askForDrain: @escaping @Sendable () -> Void = {},
    goOnWaiting: @escaping @Sendable () -> Bool = { true }
  ) throws(Fault) {
    try self.init(
      NodeSeams(), settings: settings, log: log, serving: serving, inheritance: inheritance,
      askForDrain: askForDrain, goOnWaiting: goOnWaiting)
  }

  init(
    _ seams: NodeSeams, settings: NodeSettings, log: Log, serving: Serving = .all,
    inheritance: Inheritance = .none, askForDrain: @escaping @Sendable () -> Void = {},
    goOnWaiting: @escaping @Sendable () -> Bool = { true }
  ) throws(Fault) {
    self.seams = seams
    self.settings = settings
    self.log = log
    refusals = CallerRefusals(log)
    self.inheritance = inheritance
    self.askForDrain = askForDrain
    prepareProcessForSockets()
    shardCount =
      settings.loops > 0
      ? settings.loops
      : min(max(1, ProcessInfo.processInfo.activeProcessorCount), Limits.loops)
    do {
      loops = try (0..<shardCount).map { try EventLoop.start(index: $0) }
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    do {
      try open(serving, goOnWaiting)
    } catch {
      stopLoops()
      // The servers' methods hold the node, and with it the directory.
      listeners = Listeners()
      if store != nil { closeStore() }
      throw withCure(error)
    }
  }

  private func open(
    _ serving: Serving, _ goOnWaiting: @escaping @Sendable () -> Bool
  ) throws(Fault) {
    var options = settings.storeOptions
    options.createIfMissing = serving == .all
    options.logSegmentBytes = seams.logSegmentBytes
    options.blockCacheBytes = seams.blockCacheBytes
    options.onNote = { [log] in log.warn("store: \($0)") }
    if inheritance.mayWait {
      options.whenInUse = waitForDirectory(settings.takeoverWait, log, goOnWaiting)
      options.whenHeld = prepareEarly()
    }
    if serving == .all { try bindBeforeData() }
    store = try Store(path: settings.data, options: options)
    for note in store.openingNotes { log.warn("store: \(note)") }
    if signing == nil { try loadSigningKeys() }
    audit = try AuditLog(path: settings.data + "/audit.log") { sha256($0) }
    adminTokens = AdminTokens(node: self)
    if serving == .all {
      if try BackupMark(in: settings.data) != nil { try LimitKeeper.pauseRetention(in: store) }
      restoration.value = try Restoration.begin(settings.data, store, log)
    }
    let heads = try store.slotHeads(below: 1 << seams.slotBits)
    let losses = SlotLossRows(store: store)
    let bases = try losses.bases()
    highestBase.value = try losses.highest()
    // A node of a cluster refuses a damaged map when it joins; operators can still look at the directory.
    regions.value = (try? ClusterRows(store: store).map())?.regions ?? RingRegions()
    let keys = signing.value.set
    var engineSettings = settings.engineSettings
    engineSettings.faults = seams.engineFaults
    shards = loops.map { loop in
      let engine = NodeEngine(
        shard: loop.index, shards: shardCount, writer: Random.uint64(),
        settings: engineSettings,
        slotHeads: heads.filter { Int($0.slot) % shardCount == loop.index },
        bases: bases.filter { Int($0.key) % shardCount == loop.index })
      return Shard(index: loop.index, loop: loop, node: self, engine: engine, signingKeys: keys)
    }
    authority = try Authority(node: self, loop: loops[0], keys: keys)
    if serving == .all || (try? ClusterRows(store: store).identity() == nil) == true {
      eraser = TenantEraser(node: self)
    }
    let ended = authority.endedAtStart()
    for shard in shards {
      shard.ended = ended
      let follows = inheritance.mayWait
      shard.loop.post {
        shard.loop.onTurnEnd = { shard.turnEnds() }
        if follows { shard.slim.expectReturns() }
      }
    }
    let registryPlaces = [
      settings.registryAddress, settings.registryApi, settings.federationAddress,
    ]
    if serving == .all, registryPlaces.contains(where: { $0 != nil }) {
      registryHost = try RegistryHost(node: self, index: shardCount)
    }
    if serving == .all, let p2p = settings.p2p {
      // The registry has two loops, the cluster up to four.
      peerRelay = try PeerRelay(p2p, data: settings.data, index: shardCount + 6)
    }
    if serving == .all { try joinCluster() }
    if cluster == nil { authority.forgetCopies(try CopyKeeper.slots(in: store)) }
    if cluster == nil, restoration.value?.revocations == .unasked { receiveRevocations(.missing) }
    if let cluster {
      try authority.enter(cluster)
      try cluster.moves?.recall(cluster.map.value)
      if let copied = try cluster.copyKeeper?.recall(cluster.map.value) {
        _ = loops[0].call { [authority] in authority!.forgetCopies(copied) }
      }
    }
    if serving == .all {
      console = ConsoleHost(node: self)
      limitKeeper = LimitKeeper(node: self)
    }
    registerMetrics()
    registryHost?.start()
    repair?.start()
    try listen(serving, goOnWaiting)
    if serving == .all {
      warnOfCertificates()
      warnOfRedactedKey()
    }
    loops[0].post { [self] in everySecond() }
  }

  private func joinCluster() throws(Fault) {
    if let settings = settings.cluster {
      // The registry's loops have the indexes before this one.
      let host = try ClusterHost(node: self, settings: settings, index: shardCount + 2)
      let made = LinkHost(node: self, own: host.own, incarnation: host.incarnation, tls: host.tls)
      host.links = made
      host.moves = SlotMoves(cluster: host, links: made)
      host.copyKeeper = CopyKeeper(cluster: host)
      host.failover = Failover(cluster: host)
      let review = try RestoreReviewHost(cluster: host)
      host.review = review
      do {
        let loop = try EventLoop.start(index: shardCount + 3, name: "copies")
        let calls = ClusterCalls(own: host.own, tls: host.tls, loop: loop)
        host.copies = SlotCopies(
          node: self, calls: calls, loop: loop, incarnation: host.incarnation,
          mayHold: settings.copies && !review.stages.isEmpty)
        try host.prepareDetours(index: shardCount + 7)
      } catch {
        throw Fault(.unavailable, "\(error)")
      }
      registryHost?.enter(host)
      repair = RepairHost(cluster: host)
      AdminForward(node: self).serve(on: host)
      adminTokens.serve(on: host)
      ChannelEraser.serve(on: host)
      ChannelSurvey.serve(on: host)
      TenantBinder.cancelAbandoned(on: host)
      (cluster, links) = (host, made)
    } else if let known = try ClusterRows(store: store).identity() {
      throw Fault(
        .badSetting,
        "\(settings.data) is of node \(known.node) of cluster \(known.cluster): alone it would take slots of "
          + "others for its own. Start it with --cluster and --cert-dir")
    }
  }

  /// Once.
  func loadSigningKeys() throws(Fault) {
    signing = Guarded(
      try SigningKeys.loadOrCreate(
        path: settings.data + "/" + SigningKeys.fileName, now: startedWall))
  }

  /// The listeners that a node opens. `admin`: only its admin socket, for work on a data directory
  /// without a running node.
  public enum Serving: Sendable { case all, admin }

  // MARK: shards

  func shard(of channel: ChannelID) -> Shard { shards[Int(channel.slot) % shardCount] }

  /// Runs `work` on every shard's loop.
  func eachShard(_ work: @escaping @Sendable (Shard) -> Void) {
    for shard in shards { shard.loop.post { work(shard) } }
  }

  func makeChannel(_ name: ChannelName, by regions: RingRegions) -> ChannelRef {
    ChannelRef(
      id: regions.id(of: name), family: .skytale, name: name.description, org: name.org,
      tenant: TenantID(org: name.org), archived: settings.archiveEnabled)
  }

  // MARK: once a second

  private func everySecond() {
    if shards[0].isSealed { return }
    authority.tick()
    adminTokens.tick()
    eraser?.tick()
    limitKeeper?.tick()
    watchDisk()
    fileLimitWatch.look(at: loops[0].now.monotonic, troubles, log)
    dataAge.look(in: store)
    loops[0].schedule(after: .seconds(1)) { [self] in everySecond() }
  }

  private func watchDisk() {
    let free = UInt64(clamping: store.diskFree())
    let full = free < settings.diskMinFreeBytes
    if readiness.setDiskFull(full) {
      log.warn(full ? "disk below min_free: publishes are refused" : "disk has room again")
      eachShard { shard in
        shard.engine.receiveDisk(full: full, at: shard.loop.now)
        shard.runEffects()
      }
    }
    let trouble = store.writeTrouble()
    readiness.setTrouble(trouble.map { "store: \($0)" })
    if let cluster, let switchover = cluster.failover?.switchover {
      cluster.loop.post {
        switchover.receiveDisk(free: free, isRefusing: trouble?.code == .diskFull)
      }
    }
    hangWatch.receive(commit: store.commitUnderWay)
    if hangWatch.isHung != readiness.isDiskHung {
      readiness.setDiskHung(hangWatch.isHung)
      log.warn(hangWatch.isHung ? "the disk hangs" : "the disk writes again")
    }
  }

  // MARK: facts

  struct Facts: Sendable {
    var counts = ShardCounters()
    var slim = SlimCounters()
    var slimNames = 0
    var sessions = 0
    var channels = 0
    var tenants = 0
    var limitUses: [LimitUse] = []
  }

  /// Asks every shard; `done` runs on loop 0.
  func gatherFacts(_ done: @escaping @Sendable (Facts) -> Void) {
    let gathering = FactGathering(left: shards.count) { [self] sum in
      var facts = sum
      facts.tenants = authority.tenantCount
      facts.limitUses = limitUses
      links?.refreshFacts()
      done(facts)
    }
    for shard in shards {
      shard.loop.post { [self] in
        let part = Facts(
          counts: shard.counts, slim: shard.slim.counts, slimNames: shard.slim.router.names,
          sessions: shard.sessions.count,
          channels: shard.engine.counters.loadedChannels, tenants: 0)
        loops[0].post { gathering.receive(part) }
      }
    }
  }

  // MARK: the end

  /// Closes the store for writes and reads; requests that loops still have for it are refused or
  /// never answered.
  func closeStore() {
    repair?.stop()
    do {
      try store.close()
    } catch {
      log.error("closing the store", ["why": .of(error)])
    }
  }

  /// The last steps of a drain: nothing is served any more.
  func stopLoops() {
    cluster?.copies?.stop()
    links?.stop()
    for loop in loops { loop.stop() }
    for loop in loops { loop.join() }
    registryHost?.stop()
    cluster?.stop()
    peerRelay?.stop()
  }

  func finishDrain() {
    audit.stop()
    // The servers' methods hold the node.
    listeners = Listeners()
    log.info("stopped")
    log.flush()
  }
}

/// The patience of a node whose predecessor still has the directory: `limit`, 0 for ever.
private func waitForDirectory(
  _ limit: Interval, _ log: Log, _ goOn: @escaping @Sendable () -> Bool
) -> @Sendable (String) -> Bool {
  let end = Timestamp.monotonic() + limit
  let hasSaid = Guarded(false)
  return { holder in
    if !hasSaid.value {
      log.info("waiting for the data directory", ["held_by_pid": .of(holder.filter(\.isNumber))])
    }
    hasSaid.value = true
    if !goOn() { return false }
    if limit.nanoseconds > 0, Timestamp.monotonic() > end {
      log.error("the data directory did not come free in time: takeover_wait is over")
      return false
    }
    return true
  }
}

/// Sums the parts of every shard. On loop 0 only.
private final class FactGathering: @unchecked Sendable {
  private var left: Int
  private var sum = NodeHost.Facts()
  private let done: @Sendable (NodeHost.Facts) -> Void
  init(left: Int, _ done: @escaping @Sendable (NodeHost.Facts) -> Void) {
    self.left = left
    self.done = done
  }
  func receive(_ part: NodeHost.Facts) {
    sum.counts = sum.counts + part.counts
    sum.slim = sum.slim + part.slim
    sum.slimNames += part.slimNames
    sum.sessions += part.sessions
    sum.channels += part.channels
    left -= 1
    if left == 0 { done(sum) }
  }
}

/// A value behind the house's lock.
final class Guarded<Value: Sendable>: Sendable {
  private let held: Lock<Value>
  init(_ value: Value) { held = Lock(value) }
  var value: Value {
    get { held.withLock { $0 } }
    set { held.withLock { $0 = newValue } }
  }
  func change(_ work: (inout Value) -> Void) { held.withLock { work(&$0) } }
}

extension SigningKeys {
  /// In the form the token engine and the loops verify with.
  var set: SigningKeySet {
    var secrets: [String: [UInt8]] = [:]
    for key in [current, previous, next].compactMap(\.self) {
      secrets[key.kid] = unsafe key.secret.withUnsafeBytes { unsafe [UInt8]($0) }
    }
    return SigningKeySet(current: current.kid, secrets: secrets)
  }
}
