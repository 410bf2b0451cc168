package import Accounts
package import AdminMessages
import Backups
public import Base
import BaseCrypto
import CatalogueApi
package import CatalogueHost
package import ControlPlane
package import DataPlane
import Engine
import FoundationEssentials
import Grpc
public import NodeCore
public import Operations
import QueueHost
package import RegistryHost
import ReplicationHost
public import Report
public import Settings
import SlotStore

/// One Posthouse node: store, loops, shards, listeners. Made from settings, taken down by `drain`.
public final class NodeHost: OperatedNode, @unchecked Sendable {
  public var settings: NodeSettings { context.settings }
  public var log: Log { context.log }
  package let context: NodeContext
  package let plane: DataPlaneHost
  private let seams: NodeSeams

  package private(set) var tokenHost: TokenHost!
  /// nil: `registry.listen`, `registry.api` and `federation.listen` are off, or only the admin socket is served.
  package private(set) var registryHost: RegistryHost?
  /// nil: only the admin socket is served.
  package private(set) var catalogue: CatalogueHost?
  private(set) var catalogueApi: CatalogueApi?
  /// nil: only the admin socket is served.
  package private(set) var directory: SkillDirectory?
  /// nil: a node of its own, or only the admin socket is served.
  package private(set) var cluster: ClusterHost?
  private(set) var slots: SlotHost?
  /// nil: the node is in no managed cluster.
  package private(set) var joins: JoinHost?
  /// nil: there is no cluster to repair from.
  private(set) var repair: RepairHost?
  /// nil: `p2p.listen` is off, or only the admin socket is served.
  private(set) var peerRelay: PeerRelay?
  /// nil: only the admin socket is served.
  package private(set) var console: ConsoleHost?
  /// On loop 0.
  private var hangWatch = HangWatch()
  private var fileLimitWatch = FileLimitWatch()
  private var reclaimsAt: Instant = .zero
  /// On the thread that opened the node.
  private var memoryWatch: MemoryWatch?
  var certificateWatch: CertificateWatch
  var renewal: CertificateRenewal = CertificateRenewal()
  let health = HealthServer()
  var listeners = Listeners()
  /// Sockets that another process bound and passed on.
  let inheritance: Inheritance
  /// Bound before a fresh directory was made; by the names of their settings.
  var bound: [String: ListenSocket] = [:]
  /// Set once, when the end begins.
  let drainOrder = Lock<DrainOrder?>(nil)
  /// Has whoever runs this node call `drain`; from any thread.
  let askForDrain: @Sendable () -> Void
  /// Where the node listens, once it does.
  public internal(set) var addresses = Addresses()
  package let workMetrics = WorkMetrics()
  package let selfTest: SelfTest = SelfTest()
  package let runningChanges: RunningChanges = RunningChanges()
  package let backupSnapshots: BackupSnapshots = BackupSnapshots()
  package private(set) var recoveryKeys: RecoveryKeyHost!

  public typealias Addresses = NodeAddresses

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
    self.inheritance = inheritance
    self.askForDrain = askForDrain
    if serving == .all { CertificateRenewal.prepare(settings, log) }
    certificateWatch = CertificateWatch(settings)
    prepareProcessForSockets()
    context = try NodeContext(settings: settings, log: log, slotBits: seams.slotBits)
    plane = DataPlaneHost(context)
    do {
      try open(serving, goOnWaiting)
    } catch {
      stopLoops()
      // The servers' methods hold the node, and with it the directory.
      listeners = Listeners()
      if context.store != nil { closeStore() }
      throw settings.withCure(error)
    }
  }

  private func open(
    _ serving: Serving, _ goOnWaiting: @escaping @Sendable () -> Bool
  ) throws(Fault) {
    var options = settings.storeOptions
    options.createIfMissing = serving == .all
    options.logSegmentBytes = seams.logSegmentBytes
    options.onFatal = seams.endProcess
    options.blockCacheBytes = seams.blockCacheBytes
    context.fitToLimits(&options)
    options.onNote = { [log] in log.warn("store: \($0)") }
    measureSyncs(&options)
    options.isOffline = serving == .admin
    options.whenInUse = waitForDirectory(
      settings.hotRestartWait, forNode: inheritance.mayWait, serving, log, goOnWaiting)
    if inheritance.mayWait { options.whenHeld = prepareEarly() }
    if serving == .all { try bindBeforeData() }
    try BackupFolder(settings.data).refuseAsDataDirectory()
    try context.open(options)
    recoveryKeys = try RecoveryKeyHost(context) { [unowned self] in cluster }
    var recovery: RecoveryRow?
    if serving == .all {
      // Opening the store may have outlasted a short certificate.
      CertificateRenewal.prepare(settings, log)
      if try BackupMark(in: settings.data) != nil { try LimitKeeper.pauseRetention(in: store) }
      recovery = try DiskStart.begin(on: context, bootID: seams.bootID)
    }
    if serving == .all { plane.accessLog = try AccessLog(of: context) }
    let traffic = QueueTraffic()
    try plane.open(faults: seams.engineFaults) { QueueHost(shard: $0, traffic: traffic) }
    if serving == .all { catalogue = try CatalogueHost(plane: plane, index: shardCount + 8) }
    tokenHost = try TokenHost(plane: plane)
    catalogueApi = catalogue.map { CatalogueApi(host: $0, tokenHost: tokenHost, plane: plane) }
    if serving == .all || (try? ClusterRows(store: store).identity() == nil) == true {
      tokenHost.eraser = TenantEraser(tokenHost)
    }
    plane.start(refusing: tokenHost.revokedAtStart(), followsAnother: inheritance.mayWait)
    let registryPlaces = [
      settings.registryAddress, settings.registryApi, settings.federationAddress,
    ]
    if serving == .all, registryPlaces.contains(where: { $0 != nil }) {
      registryHost = try RegistryHost(tokenHost: tokenHost, index: shardCount)
    }
    directory = catalogueApi.map {
      SkillDirectory(catalogue: $0, tokenHost: tokenHost, registry: registryHost)
    }
    if serving == .all, let p2p = settings.p2p {
      // The registry has two loops, the cluster up to four.
      peerRelay = try PeerRelay(p2p, data: settings.data, index: shardCount + 6)
      registryHost?.peerRelay = peerRelay
    }
    if serving == .all { try joinCluster(recovering: recovery) }
    if cluster == nil { tokenHost.forgetReplicas(try SlotRows.replicaSlots(in: store)) }
    if cluster == nil, context.restoration.value?.revocations == .unasked {
      context.receiveRevocations(.missing)
    }
    if let cluster {
      try tokenHost.enter(cluster)
      try slots?.moves.recall(cluster.map.value)
      if let copied = try slots?.opener.recall(cluster.map.value) {
        _ = loops[0].call { [tokenHost] in tokenHost!.forgetReplicas(copied) }
      }
    }
    if serving == .all {
      try tokenHost.losses.recall()
      console = ConsoleHost(node: self)
      tokenHost.limitKeeper = LimitKeeper(tokenHost)
    }
    if let catalogue {
      tokenHost.catalogue = catalogue
      KeyFetcher.install(in: tokenHost, catalogue: catalogue)
      tokenHost.skillExporter = SkillExporter(tokenHost, catalogue: catalogue)
    }
    registerMetrics()
    registryHost?.start()
    catalogue?.start()
    repair?.start()
    try listen(serving, goOnWaiting)
    if serving == .all {
      warnOfCertificates()
      warnOfRedactedKey()
    }
    loops[0].post { [self] in everySecond() }
  }

  private func joinCluster(recovering recovery: RecoveryRow?) throws(Fault) {
    if let settings = settings.cluster, let recovery {
      // The registry's loops have the indexes before this one.
      let host = try ClusterHost(
        plane: plane, settings: settings, index: shardCount + 2, tap: seams.tap)
      let slots = try SlotHost(cluster: host, recovering: recovery, index: shardCount + 3)
      self.slots = slots
      DemandHost(host: slots, period: seams.demandPeriod).start()
      try host.roster.prepareDetours(index: shardCount + 7)
      registryHost?.enter(host)
      catalogue?.enter(host)
      repair = RepairHost(cluster: host)
      context.repair = repair
      AdminForward(node: self).serve(on: host)
      joins = JoinHost(host, adminTokens: tokenHost.adminTokens)
      cluster = host
    } else {
      try ClusterRows(store: store).identity()?.check(against: nil, data: settings.data)
    }
  }

  /// The listeners that a node opens. `admin`: only its admin socket, for work on a stopped node's data.
  public enum Serving: Sendable { case all, admin }

  package var replicationReport: AdminReplicationReport? { slots?.leader.report.value }
  package var heldSlots: Set<UInt16> { slots?.leader.facts.value.held ?? [] }
  package func isSwitchedOver(_ id: NodeID) -> Bool { slots?.election.isPlanned(id) == true }

  /// Keeps the whole process within the memory limit. Only for a process that runs nothing but this node.
  package func watchProcessMemory() { memoryWatch = MemoryWatch(plane) }

  // MARK: once a second

  private func everySecond() {
    if shards[0].isSealed { return }
    tokenHost.tick()
    recoveryKeys.everySecond()
    plane.accessLog?.review(at: loops[0].now.monotonic)
    watchDisk()
    context.memory.review()
    fileLimitWatch.look(at: loops[0].now.monotonic, problems, log)
    context.dataAge.look(in: store)
    loops[0].schedule(after: .seconds(1)) { [self] in everySecond() }
  }

  /// The store refuses a write that would go below `disk.min_free`. The disk then counts as full until it has more space, as each
  /// further refusal would also fail the shard's other writes.
  private func isFull(free: UInt64) -> Bool {
    let least = settings.diskMinFreeBytes
    if let refused = plane.freeAtRefusal.value, least > 0, free <= UInt64(clamping: refused),
      free < least + UInt64(Limits.commitBatchBytes)
    {
      return true
    }
    plane.freeAtRefusal.value = nil
    return free < least
  }

  private func watchDisk() {
    store.reclaimIfShort()
    backupSnapshots.everySecond(at: context)
    if loops[0].now.monotonic >= reclaimsAt {
      reclaimsAt = loops[0].now.monotonic + NodeLimits.reclaimPeriod
      store.reclaimDeleted(leastBytes: NodeLimits.reclaimBytes)
    }
    let free = UInt64(clamping: store.diskFree())
    let full = isFull(free: free)
    if readiness.setDiskFull(full) {
      log.warn(full ? "disk below min_free: publishes are refused" : "disk has free space again")
      plane.eachShard { shard in
        shard.engine.receiveDisk(full: full, at: shard.loop.now)
        shard.runEffects()
      }
    }
    let problem = store.writeProblem()
    readiness.setProblem(problem)
    if let cluster, let switchover = slots?.switchover {
      cluster.loop.post {
        switchover.receiveDisk(free: free, isRefusing: full || problem?.code == .diskFull)
      }
    }
    hangWatch.receive(commit: store.commitUnderWay)
    if hangWatch.isHung != readiness.isDiskHung {
      readiness.setDiskHung(hangWatch.isHung)
      log.warn(hangWatch.isHung ? "the disk hangs" : "the disk writes again")
    }
  }

  // MARK: the end

  /// Closes the store for writes and reads; requests that loops still have for it are refused or
  /// never answered.
  func closeStore() {
    memoryWatch.take()?.stop()
    repair?.stop()
    do {
      try store.close()
    } catch {
      log.error("closing the store", ["why": .of(error)])
    }
  }

  /// The last steps of a drain: nothing is served any more.
  func stopLoops() {
    slots?.leader.stop()
    links?.stop()
    for loop in loops { loop.stop() }
    for loop in loops { loop.join() }
    plane.accessLog?.stop()
    tokenHost?.stopFetching()
    registryHost?.stop()
    catalogue?.stop()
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

extension NodeSettings {
  /// Adds the cure to the fault of a cluster's node that cannot open its data directory.
  fileprivate func withCure(_ fault: Fault) -> Fault {
    guard fault.code == .damaged, cluster != nil,
      Store.damagedFile(fault) != nil || fault.detail.contains(data)
    else { return fault }
    return Fault(
      .damaged,
      "\(fault.detail). If other nodes have replicas of this node's slots, no backup is needed: "
        + RepairReport.startEmpty(data))
  }
}

/// Waits for a command that has the directory, and with `forNode` for a predecessor: `limit` at most, 0 for ever.
private func waitForDirectory(
  _ limit: Interval, forNode: Bool, _ serving: NodeHost.Serving, _ log: Log,
  _ goOn: @escaping @Sendable () -> Bool
) -> @Sendable (DirectoryHolder) -> Bool {
  // A command writes the lock file a moment after it has taken the lock.
  let unnamedTime: Interval = .seconds(1)
  let end = Timestamp.monotonic() + limit
  let unnamedEnd = Guarded(Timestamp.monotonic() + unnamedTime)
  let hasSaid = Guarded(false)
  return { holder in
    if holder.isOffline {
      unnamedEnd.value = Timestamp.monotonic() + unnamedTime
      if serving == .all { holder.askToLeave() }
    } else if !forNode {
      return Timestamp.monotonic() < unnamedEnd.value
    }
    if !hasSaid.value {
      let pid: String = holder.pid?.description ?? ""
      log.info("waiting for the data directory", ["held_by_pid": .of(pid)])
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
