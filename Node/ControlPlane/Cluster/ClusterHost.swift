import BaseCrypto
package import ClusterMessages
package import DataPlane
package import Membership
package import NodeCore
package import PeerRpc
import SlotStore
package import Tls

/// The part of a node that holds slots: their replicas, hand-overs and failovers. On the cluster's loop.
package protocol SlotHolder: AnyObject, Sendable {
  /// Adds what must be stored together with a newer map. Returns the work to do once it is stored.
  func prepare(for map: RingMap, into set: inout WriteSet) -> @Sendable () -> Void
  /// The node goes by this map now; its loops have not heard of it yet.
  func apply(_ map: RingMap, since before: RingMap)
  /// The node has begun to serve its slots again, or ceased to.
  func updateReplicationTargets()
  /// The data directory is proved to be this node's.
  func beginServing()
  func everySecond(_ count: Int)
  /// Repeats a change of addresses on the calls that replication makes, on their loop.
  func updateCalls(_ change: @escaping @Sendable (ClusterCalls) -> Void)
  /// The node acknowledges writes without a quorum, so its slots must not fail over.
  func abstain(for id: NodeID)
  func receiveRestart(of id: NodeID)
  /// Whether the slot's replica here is from a backup, and no owner has claimed it.
  func isUnclaimedAfterRestore(_ slot: UInt16) -> Bool
  func describe(in load: inout ClusterLoad)
  /// The number of replicas of this node's slots on another node that could not take over now.
  func lag(of id: NodeID) -> Int
  func stop()
}

/// The accounts, as the cluster's host uses them. On loop 0, unless a member says otherwise.
package protocol ClusterAccounts: AnyObject, Sendable {
  /// Whether the signing keys here are the cluster's. From any thread.
  var hasKeys: Guarded<Bool> { get }
  /// The node is restored from a backup, and waits for another's word.
  var isWithheld: Bool { get }
  /// Opens the revocation log to other nodes, or closes it.
  func openLog()
  func closeLog()
  func takeKeysBack(
    from others: [NodeID], replacing: Bool, _ done: @escaping @Sendable (_ isTaken: Bool) -> Void)
  func doubtRevocations()
}

/// This node as one of several: its identity, its calls to the others, and the parts that keep it in the cluster. It is rarely
/// busy, and runs on a loop of its own. Figures for other threads are behind locks.
package final class ClusterHost: @unchecked Sendable {
  package let node: NodeContext
  package let plane: DataPlaneHost
  package let settings: NodeSettings.Cluster
  package let own: NodeID
  package let name: String
  package let clusterName: String
  /// Counts the lives of this node: larger than that of the last start.
  package let incarnation: UInt64
  package let tls: ClusterTlsContext
  package let loop: EventLoop
  package let calls: ClusterCalls
  package let news: NewsBoard
  /// The last map this node has, on disk too; version 0: none yet. From any thread.
  package let map: Guarded<RingMap>
  /// Set once, in `init`; its methods are called on loop 0.
  package private(set) var links: LinkHost!
  package var gate: SlotGate { SlotGate(links: links) }
  /// Set once, before `open`.
  package var slots: (any SlotHolder)?
  package weak var accounts: (any ClusterAccounts)?
  /// Called on the cluster's loop with each newer map, once it is on disk here. Before `open`.
  package var observers: [@Sendable (RingMap) -> Void] = []

  // MARK: on the cluster's loop

  let rows: ClusterRows
  /// Each part is set once, in `init`.
  package private(set) var roster: Roster!
  package private(set) var maps: MapReceiver!
  package private(set) var members: MembershipHost!
  package private(set) var proof: DirectoryProver!
  package private(set) var witness: DirectoryWitness!
  package private(set) var bootstrap: Bootstrap!
  private(set) var seeds: Seeds!
  private(set) var poll: BootstrapPoll!
  package private(set) var startup: StartupWatch!
  package private(set) var syncer: SyncHost!
  package private(set) var admission: Admission!
  private(set) var metadata: KeeperHost!
  package private(set) var exile: Exile!
  private(set) var inquiry: SlotInquiry!
  package private(set) var etcd: EtcdHost!
  package var keeper: RingKeeper? { metadata.keeper }
  package var usesEtcd: Bool { etcd.record != nil }
  /// The embedded store on this node's disk holds the metadata.
  package var hostsMetadata: Bool { keeper?.isShared == false }
  /// The seconds since the node began to tick; 0: it has not.
  private(set) var seconds = 0
  package var silence = Silence()
  package private(set) var isSealed = false

  /// For threads that wait, and for `/metrics`.
  package let standing = Guarded(Standing())

  package struct Standing: Sendable {
    /// Has a map, and so serves.
    var isIn = false
    /// A fault that no waiting can fix.
    var fault: Fault?
    package var nodes: [NodeID: ClusterRelay] = [:]
    package var members: [NodeID: MemberState] = [:]
    package var roundTrips: [NodeID: (least: Int64, median: Int64)] = [:]
    package var host = NodeID.none
    package var usesEtcd = false
    package var isEtcdDown = false
    package var etcdAlarms = 0
    package var detours = 0
    var mapPushes = 0
    package var syncFailures = 0
    /// The largest certain difference between another node's clock and this one's.
    package var clockDifference = Interval(nanoseconds: 0)
  }

  /// Checks the certificate and the directory, and counts the start. The store is open.
  package init(
    plane: DataPlaneHost, settings: NodeSettings.Cluster, index: Int, tap: ClusterCalls.Tap?
  ) throws(Fault) {
    self.plane = plane
    node = plane.node
    self.settings = settings
    let refusals = RefusalLog(node.log)
    do {
      tls = try ClusterTlsContext(
        ClusterTlsContext.Files(directory: settings.certDir, node: plane.node.settings.nodeName),
        onRefusal: { refusals.receive($0) })
    } catch {
      throw Fault(.badCertificate, "cluster.cert_dir = \(settings.certDir): \(error)")
    }
    let identity = tls.own
    rows = ClusterRows(store: node.store)
    let isNew = try rows.identity() == nil
    let adopted: ClusterRows.Identity
    do throws(Fault) {
      adopted = try rows.adopt(identity, at: Timestamp.now())
    } catch {
      ForeignDirectory(identity: identity, tls: tls, rows: rows, settings: settings)
        .tell(index: index)
      throw error
    }
    let directory = try rows.beginDirectory(isNew: isNew)
    own = identity.node
    clusterName = identity.cluster
    name = identity.name.isEmpty ? node.settings.nodeName : identity.name
    incarnation = adopted.incarnation
    do {
      loop = try EventLoop.start(index: index, name: "cluster")
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    calls = ClusterCalls(own: own, tls: tls, loop: loop, tap: tap)
    news = NewsBoard(isEnabled: settings.profile == .wan)
    map = Guarded(RingMap(slotBits: node.slotBits))
    roster = Roster(self)
    maps = MapReceiver(self)
    members = MembershipHost(self)
    proof = DirectoryProver(self, on: directory)
    witness = DirectoryWitness(self)
    bootstrap = Bootstrap(self)
    syncer = SyncHost(self)
    admission = Admission(self)
    metadata = KeeperHost(self)
    exile = Exile(self)
    inquiry = SlotInquiry(self)
    seeds = Seeds(self)
    poll = BootstrapPoll(self)
    startup = StartupWatch(self)
    if try rows.isLeaving() { try bootstrap.dropOwnCluster() }
    if let stored = try rows.map() { maps.reset(to: stored) }
    if try rows.isForgotten() { exile.begin() }
    try witness.recall()
    if let state = try rows.state() { roster.recall(state) }
    etcd = try EtcdHost(cluster: self)
    syncer.serveCalls()
    poll.serveCalls()
    startup.serveCalls()
    maps.serveCalls()
    members.serveCalls()
    witness.serveCalls()
    admission.serveCalls()
    inquiry.serveCalls()
    RingAdmin.serveCalls(on: self)
    links = LinkHost(plane: plane, own: own, incarnation: incarnation, tls: tls, news: news)
    plane.links = links
  }

  /// Answers the calls of a method on the cluster's loop. Before the node listens for others.
  package func serve<Request, Response>(
    _ method: ClusterService.Method<Request, Response>,
    _ handler: @escaping ClusterCalls.Serve<Request, Response>
  ) {
    calls.serve(method) { [unowned self] request, from, reply in
      loop.post { [self] in
        if isSealed { return reply(.failure(Fault(.draining))) }
        do throws(Fault) { try handler(request, from, reply) } catch { reply(.failure(error)) }
      }
    }
  }

  /// The node that orders a slot by the last map, whatever hand-overs and directories say: not for requests (`SlotRoutes`).
  /// From any thread.
  package func byMap(_ slot: UInt16) -> NodeID {
    let map = map.value
    return map.version > 0 && Int(slot) < map.slotCount ? map.owner(of: slot) : .none
  }

  // MARK: the beginning

  /// The listener is open at `address`: calls of others are answered, and this node begins to ask.
  package func open(at address: HostPort) {
    loop.post { [self] in
      roster.receiveListener(at: address)
      begin()
    }
  }

  private func begin() {
    let last = roster.relays[own].flatMap { HostPort($0.address) }
    roster.refreshOwn()
    roster.updatePeers()
    gate.suspend()
    // Requests for other nodes' slots need not wait for the proof.
    if maps.newest.version > 0, let links {
      let kept = maps.newest
      node.loops[0].post { links.receive(map: kept) }
    }
    proof.askForProof(last: last) { [self] answers in
      if isSealed { return }
      for answer in answers { etcd.adopt(answer.response?.state?.etcd) }
      let verdict = proof.verdict(answers)
      if case .held(let why) = verdict, !why.twin.isEmpty {
        proof.hold(why)
      } else {
        proof.setAside(false)
        if let other = bootstrap.isApart(answers), !bootstrap.giveUpOwnCluster() {
          bootstrap.holdApart(other)
        } else if case .held(let why) = verdict {
          proof.hold(why)
        }
      }
      comeIn(answers)
    }
  }

  private func comeIn(_ answers: [ProofAnswer]) {
    bootstrap.open()
    if exile.isOn {
      exile.reportForgotten("by an earlier run of it")
      gate.withhold(why: exile.forgottenText)
    }
    if maps.newest.version > 0 {
      node.log.info(
        "the last map is used",
        ["version": .of(maps.newest.version), "revision": .of(maps.newest.revision)])
      maps.announce(maps.newest)
    }
    roster.refreshLoad()
    if usesEtcd {
      etcd.apply()
      beginSeconds()
    } else if roster.host == own {
      bootstrap.lookForNewerMap(answers) { [self] newer in
        metadata.takeUpMetadata(newer) { [self] in beginSeconds() }
      }
    } else if maps.newest.version == 0, settings.expect > 0, !seeds.isEmpty || settings.expect > 1 {
      poll.begin()
      beginSeconds()
    } else if maps.newest.version == 0, seeds.isEmpty {
      bootstrap.waitToBootstrap()
    } else {
      beginSeconds()
    }
  }

  /// Waits until this node has a map. Not on a loop. Throws what keeps it from ever getting one, and `draining` when
  /// `goOn` says no.
  package func waitForMap(_ goOn: () -> Bool) throws(Fault) {
    while true {
      let now = standing.value
      if let fault = now.fault { throw fault }
      if now.isIn { return }
      if !goOn() { throw Fault(.draining, "told to end before it was in the cluster") }
      pauseThread(.milliseconds(10))
    }
  }

  // MARK: time

  private func everySecond() {
    loop.assertCurrent()
    if isSealed { return }
    seconds += 1
    if seconds % 2 == 0 { roster.refreshLoad() }
    // A process that is set aside is not the one that the others know.
    if !proof.isAside {
      if !hostsMetadata { syncer.everySecond() }
      if roster.host == own { admission.showSelf() }
      if proof.phase == .proved { admission.updateClusterVersion() }
    }
    etcd.everySecond()
    proof.showInTurn()
    proof.findMovedNodes()
    startup.everySecond()
    witness.admitLearners()
    slots?.everySecond(seconds)
    if seconds % Limits.clusterKnownSeconds == 0 { witness.persistProgress() }
    refreshStanding()
    // Syncs are spread, so that not all nodes call in the same moment.
    let spread = Int64(Random.uint64() % UInt64(Limits.clusterSyncMilliseconds / 5))
    loop.schedule(after: .milliseconds(Limits.clusterSyncMilliseconds + spread)) { [unowned self] in
      everySecond()
    }
  }

  package func refreshStanding() {
    loop.assertCurrent()
    var states: [NodeID: MemberState] = [:]
    var trips: [NodeID: (least: Int64, median: Int64)] = [:]
    for id in roster.relays.keys {
      guard let membership = members.membership, let member = membership.member(id) else {
        continue
      }
      states[id] = member.state
      if let trip = membership.roundTrip(to: id), let least = trip.least, let median = trip.median {
        trips[id] = (least.nanoseconds, median.nanoseconds)
      }
    }
    links?.roundTrips.value = trips.mapValues { Interval(nanoseconds: $0.least) }
    let relays = roster.relays
    let host = roster.host
    let difference = members.clocks.largest(at: loop.now.monotonic)
    standing.change {
      $0.nodes = relays
      $0.members = states
      $0.roundTrips = trips
      $0.host = host
      $0.detours = roster.detoured.count
      $0.usesEtcd = usesEtcd
      $0.clockDifference = difference
    }
  }

  // MARK: the end

  /// Says good-bye; nothing is written after this.
  package func seal() {
    guard !isSealed else { return }
    witness.persistProgress(atOnce: true)
    isSealed = true
    slots?.stop()
    members.leave()
    etcd.stop()
  }

  package func stop() {
    loop.post { [self] in
      seal()
      calls.stop()
      roster.detours?.stop()
      loop.stop()
    }
    loop.join()
  }

  /// Has `posthouse check` ask for the revocations to be repeated: a slot has gone back to accounts that may lack some, and the
  /// other nodes' word was applied before that. From any thread.
  package func doubtRevocations() { node.loops[0].post { [self] in accounts?.doubtRevocations() } }

  /// The node is there, and nobody doubts its data directory.
  func servesWell(_ id: NodeID) -> Bool {
    if id == own { return proof.phase == .proved }
    guard members.membership?.member(id)?.state == .alive, roster.relays[id]?.held.isEmpty != false
    else {
      return false
    }
    // A process that runs elsewhere with the node's identity is not the node.
    guard let found = witness.doubted[id], loop.now.monotonic - found.at < .seconds(5) else {
      return true
    }
    return found.address != roster.linked[id]?.description
  }

  /// Nodes that have channels, by the last map. From any thread.
  package var owners: [NodeID] {
    let map = map.value
    return map.nodes.map(\.id).filter { map.load(of: $0).owned > 0 }
  }

  /// Returns a node's name, or its id. From any thread.
  package func shownName(of id: NodeID) -> String { standing.value.nodes[id]?.name ?? "\(id)" }

  func beginSeconds() {
    if seconds == 0 { everySecond() }
  }

  /// Another node, a different one each second.
  var peerInTurn: NodeID? {
    roster.linked.isEmpty ? nil : roster.linked.keys.sorted()[seconds % roster.linked.count]
  }

  package var callTimeout: Interval { .milliseconds(Limits.clusterCallMilliseconds) }

  package func requireKeeper() throws(Fault) -> RingKeeper {
    guard let keeper else { throw Fault(.unavailable, "\(name) does not host the metadata") }
    return keeper
  }
}

/// Refused handshakes in the log: one line for each reason and peer in a while.
private final class RefusalLog: Sendable {
  private let log: Log
  private let silence = Lock(Silence())
  init(_ log: Log) { self.log = log }

  func receive(_ refusal: LinkRefusal) {
    // Every restart ends connections in the middle: that is no news.
    if refusal.reason == .ended { return }
    let key = "\(refusal.reason.rawValue) \(refusal.peer.host)"
    let isNews = silence.withLock {
      $0.isNews(key, at: Instant(nanoseconds: Timestamp.now().nanoseconds))
    }
    if isNews {
      log.warn(
        "a handshake between nodes failed",
        [
          "reason": .of(refusal.reason.rawValue), "peer": .of(refusal.peer),
          "why": .of(refusal.description),
        ])
    }
  }
}
