import Base
import BaseCrypto
import ClusterMessages
import Grpc
import Http
import Loop
import Membership
import Report
import Ring
import Settings
import Store
import Tls

/// The part of a node that holds slots: their replicas, hand-overs and failovers. On the cluster's loop.
protocol SlotHolder: AnyObject, Sendable {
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
  func stop()
}

/// The accounts, as the cluster's host uses them. On loop 0, unless a member says otherwise.
protocol ClusterAccounts: AnyObject, Sendable {
  /// Whether the signing keys here are the cluster's. From any thread.
  var hasKeys: Guarded<Bool> { get }
  /// The node is restored from a backup, and waits for another's word.
  var isWithheld: Bool { get }
  /// Opens the revocation log to other nodes, or closes it.
  func openBook()
  func closeBook()
  func takeKeysBack(
    from others: [NodeID], replacing: Bool, _ done: @escaping @Sendable (_ isTaken: Bool) -> Void)
  func doubtRevocations()
}

/// This node as one of several: its identity, its calls to the others, the map, and the nodes that
/// are there. Rarely busy: it runs on a loop of its own. Calls of other nodes come in on loop 0.
/// Figures for other threads are behind locks.
final class ClusterHost: @unchecked Sendable {
  let node: NodeContext
  let plane: DataPlaneHost
  let settings: NodeSettings.Cluster
  let own: NodeID
  let name: String
  let cluster: String
  /// Counts the lives of this node: larger than that of the last start.
  let incarnation: UInt64
  let tls: ClusterTlsContext
  let loop: EventLoop
  let calls: ClusterCalls
  /// The last map this node has, on disk too; version 0: none yet. From any thread.
  let map: Guarded<RingMap>
  /// Set once, in `init`; its methods are called on loop 0.
  private(set) var links: LinkHost!
  var gate: SlotGate { SlotGate(links: links) }
  /// Set once, before `open`.
  var slots: (any SlotHolder)?
  weak var accounts: (any ClusterAccounts)?
  /// Called on the cluster's loop with each newer map, once it is on disk here. Before `open`.
  var observers: [@Sendable (RingMap) -> Void] = []
  /// nil: `cluster.detours` is off. Set once, before `open`.
  var detours: Detours?

  // MARK: on the cluster's loop

  let rows: ClusterRows
  /// With etcd every node has a keeper; with the embedded store only its host.
  var keeper: RingKeeper?
  /// The host of the embedded store, or with etcd the coordinator; `.none`: not known.
  var host = NodeID.none
  /// Set once, in `init`.
  private(set) var etcd: EtcdHost!
  var usesEtcd: Bool { etcd.record != nil }
  /// The embedded store on this node's disk holds the metadata.
  var hostsMetadata: Bool { keeper?.isShared == false }
  /// The host of the metadata that a seed named, so that calls know its address.
  var introduced = NodeID.none
  /// Revision of `relays` at the host.
  var directory: UInt64 = 0
  var relays: [NodeID: ClusterRelay] = [:]
  /// The address of each node that `links` was given last.
  var linked: [NodeID: HostPort] = [:]
  /// The nodes that are reached through a third one.
  var detoured: [NodeID: Detour] = [:]
  /// The address that each node gave of itself in membership packets, since `relays` last changed
  /// for it.
  var seenMembers: [NodeID: Member] = [:]
  /// The newest map seen, maybe not on disk yet.
  var newest: RingMap
  var isKeeping = false
  var membership: MembershipEngine?
  var memberTimer = TimerID.none
  var clocks = PeerClocks()
  var load = ClusterLoad()
  var syncs = 0
  var isSyncing = false
  var hasJoined = false
  var hasTriedDuty = false
  var exile = Exile()
  /// The directory this node runs on, with this start.
  var dataDirectory: ClusterDataDirectory
  var proof = ClusterProof()
  /// The other nodes' data directories, as this node knows them; on disk too.
  var known: [NodeID: ClusterDataDirectory] = [:]
  /// How many losses operators have accepted for this node.
  var accepted: UInt64 = 0
  /// The random number of the founding that the map comes from; 0: not known.
  var founding: UInt64 = 0
  var start = ClusterFounding()
  /// Joins wait for each other: each changes the plan of the next.
  var joins: [PendingJoin] = []
  var isJoining = false
  var silence = Silence()
  private(set) var isSealed = false
  var advertised: HostPort

  /// For threads that wait, and for `/metrics`.
  let standing = Guarded(Standing())

  struct Standing: Sendable {
    /// Has a map, and so serves.
    var isIn = false
    /// A fault that no waiting can mend.
    var fault: Fault?
    var nodes: [NodeID: ClusterRelay] = [:]
    var members: [NodeID: MemberState] = [:]
    var roundTrips: [NodeID: (least: Int64, median: Int64)] = [:]
    var host = NodeID.none
    var usesEtcd = false
    var isEtcdAway = false
    var etcdAlarms = 0
    var detours = 0
    var mapPushes = 0
    var syncFailures = 0
    /// The largest certain difference between another node's clock and this one's.
    var clockDifference = Interval(nanoseconds: 0)
  }

  /// Checks the certificate and the directory, and counts the start. The store is open.
  init(
    plane: DataPlaneHost, settings: NodeSettings.Cluster, index: Int, tap: ClusterCalls.Tap?
  ) throws(Fault) {
    self.plane = plane
    node = plane.node
    self.settings = settings
    let refusals = RefusalLog(node.log)
    do {
      tls = try ClusterTlsContext(
        ClusterTlsContext.Files(directory: settings.certDir),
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
    dataDirectory = try rows.beginDirectory(isNew: isNew)
    own = identity.node
    cluster = identity.cluster
    name = identity.name.isEmpty ? node.settings.nodeName : identity.name
    incarnation = adopted.incarnation
    do {
      loop = try EventLoop.start(index: index, name: "cluster")
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    calls = ClusterCalls(own: own, tls: tls, loop: loop, tap: tap)
    newest = RingMap(slotBits: node.slotBits)
    map = Guarded(newest)
    advertised = settings.advertise ?? settings.listen
    try recall()
    etcd = try EtcdHost(cluster: self)
    serveCalls()
    serveKnown()
    links = LinkHost(plane: plane, own: own, incarnation: incarnation, tls: tls)
    plane.links = links
  }

  /// Reads what an earlier run kept.
  private func recall() throws(Fault) {
    if try rows.isLeaving() { try dropOwnCluster() }
    if let kept = try rows.map() {
      newest = kept
      map.value = kept
    }
    if try rows.isForgotten() { exile.begin() }
    known = try rows.known()
    proof.kept = known.mapValues(\.synced)
    guard let state = try rows.state() else { return }
    host = NodeID(state.host)
    for relay in state.relays where relay.nodeID != 0 { relays[NodeID(relay.nodeID)] = relay }
    accepted = relays[own]?.losses ?? 0
    founding = state.founding
  }

  /// The node that orders a slot by the last map, whatever hand-overs and directories say: not for requests (`SlotRoutes`).
  /// From any thread.
  func byMap(_ slot: UInt16) -> NodeID {
    let map = map.value
    return map.version > 0 && Int(slot) < map.slotCount ? map.owner(of: slot) : .none
  }

  // MARK: the beginning

  /// The listener is open at `address`: calls of others are answered, and this node begins to ask.
  func open(at address: HostPort) {
    loop.post { [self] in
      if settings.advertise == nil { advertised.port = address.port }
      begin()
    }
  }

  private func begin() {
    let last = relays[own].flatMap { HostPort($0.address) }
    relays[own] = shown()
    tellPeers()
    gate.suspend()
    // Requests for other nodes' slots need not wait for the proof.
    if newest.version > 0, let links {
      let kept = newest
      node.loops[0].post { links.receive(map: kept) }
    }
    askForProof(last: last) { [self] answers in
      if isSealed { return }
      for answer in answers { etcd.adopt(answer.response?.state?.etcd) }
      let verdict = verdict(answers)
      if case .held(let why) = verdict, !why.twin.isEmpty {
        hold(why)
      } else {
        setAside(false)
        if let other = isApart(answers), !giveUpOwnCluster() {
          holdApart(other)
        } else if case .held(let why) = verdict {
          hold(why)
        }
      }
      comeIn(answers)
    }
  }

  private func comeIn(_ answers: [ProofAnswer]) {
    start.isOpen = true
    if exile.isOn {
      sayForgotten("by an earlier run of it")
      gate.withhold(why: forgottenText)
    }
    if newest.version > 0 {
      node.log.info(
        "the last map is used", ["version": .of(newest.version), "revision": .of(newest.revision)])
      announce(newest)
    }
    refreshLoad()
    if usesEtcd {
      etcd.apply()
      beginSeconds()
    } else if host == own {
      lookForNewerMap(answers) { [self] newer in
        takeUpMetadata(newer) { [self] in beginSeconds() }
      }
    } else if newest.version == 0, isFounder {
      waitToFound()
    } else {
      beginSeconds()
    }
  }

  /// Nobody else is named that could know of a cluster.
  private var isFounder: Bool {
    settings.seeds.allSatisfy { $0 == advertised || $0 == settings.listen }
  }

  /// Waits until this node has a map. Not on a loop. Throws what keeps it from ever getting one, and `draining` when
  /// `goOn` says no.
  func waitForMap(_ goOn: () -> Bool) throws(Fault) {
    while true {
      let now = standing.value
      if let fault = now.fault { throw fault }
      if now.isIn { return }
      if !goOn() { throw Fault(.draining, "told to end before it was in the cluster") }
      pauseThread(.milliseconds(10))
    }
  }

  // MARK: time

  func everySecond() {
    if isSealed { return }
    syncs += 1
    if syncs % 2 == 0 { refreshLoad() }
    if proof.isAside {
      // Another run of this node is the one the others know.
    } else {
      if !hostsMetadata { sync() }
      if host == own { showSelf() }
    }
    etcd.everySecond()
    showInTurn()
    admitLearners()
    slots?.everySecond(syncs)
    if syncs % Limits.clusterKnownSeconds == 0 { keepProgress() }
    refreshStanding()
    // Syncs are spread, so that not all nodes call in the same moment.
    let spread = Int64(Random.uint64() % UInt64(Limits.clusterSyncMilliseconds / 5))
    loop.schedule(after: .milliseconds(Limits.clusterSyncMilliseconds + spread)) { [unowned self] in
      everySecond()
    }
  }

  func refreshStanding() {
    var members: [NodeID: MemberState] = [:]
    var trips: [NodeID: (least: Int64, median: Int64)] = [:]
    for id in relays.keys {
      guard let membership, let member = membership.member(id) else { continue }
      members[id] = member.state
      if let trip = membership.roundTrip(to: id), let least = trip.least, let median = trip.median {
        trips[id] = (least.nanoseconds, median.nanoseconds)
      }
    }
    let (relays, host) = (relays, host)
    let difference = clocks.largest(at: loop.now.monotonic)
    standing.change {
      $0.nodes = relays
      $0.members = members
      $0.roundTrips = trips
      $0.host = host
      $0.detours = detoured.count
      $0.usesEtcd = usesEtcd
      $0.clockDifference = difference
    }
  }

  private func refreshLoad() {
    plane.gatherFacts { [self] facts in
      let draining = node.readiness.isDraining
      let free = UInt64(clamping: node.store.diskFree())
      loop.post { [self] in
        slots?.describe(in: &load)
        load.sessions = UInt64(facts.sessions)
        load.channels = UInt64(facts.channels)
        load.published = UInt64(facts.counts.published)
        load.diskFreeBytes = free
        load.draining = draining
        relays[own] = shown()
      }
    }
  }

  /// This node as others see it.
  func shown() -> ClusterRelay {
    var out = ClusterRelay()
    out.nodeID = own.value
    out.name = name
    out.zone = settings.zone
    out.region = settings.region
    out.weight = UInt32(settings.weight)
    out.address = advertised.description
    out.incarnation = incarnation
    let addresses = node.publicAddresses.value
    out.grpc = addresses.grpc
    out.grpcTls = addresses.grpcTls
    out.http = addresses.http
    out.httpTls = addresses.httpTls
    out.quic = addresses.quic
    out.registry = addresses.registry
    out.version = PosthouseVersion.text
    out.commit = PosthouseVersion.commit
    out.load = load
    out.answersAlone = !settings.majority
    out.losses = max(dataDirectory.losses, accepted)
    if let hold = proof.hold { out.held = hold.doubt.word }
    return out
  }

  // MARK: the end

  /// Says good-bye; nothing is written after this.
  func seal() {
    guard !isSealed else { return }
    keepProgress(atOnce: true)
    isSealed = true
    slots?.stop()
    leave()
    etcd.stop()
  }

  func stop() {
    loop.post { [self] in
      seal()
      calls.stop()
      detours?.stop()
      loop.stop()
    }
    loop.join()
  }

  /// Has `posthouse check` ask for the revocations to be repeated: a slot has gone back to accounts that may lack some, and the
  /// other nodes' word was applied before that. From any thread.
  func doubtRevocations() { node.loops[0].post { [self] in accounts?.doubtRevocations() } }

  /// The node is there, and nobody doubts its data directory.
  func servesWell(_ id: NodeID) -> Bool {
    if id == own { return proof.phase == .proved }
    guard membership?.member(id)?.state == .alive, relays[id]?.held.isEmpty != false else {
      return false
    }
    // A process that runs elsewhere with the node's identity is not the node.
    guard let found = proof.doubted[id], loop.now.monotonic - found.at < .seconds(5) else {
      return true
    }
    return found.address != linked[id]?.description
  }

  /// Nodes that have channels, by the last map. From any thread.
  var owners: [NodeID] {
    let map = map.value
    return map.nodes.map(\.id).filter { map.load(of: $0).owned > 0 }
  }

  /// Returns a node's name, or its id. From any thread.
  func shownName(of id: NodeID) -> String { standing.value.nodes[id]?.name ?? "\(id)" }
}

/// Logs a trouble once, and again when it has lasted for a while.
struct Silence {
  private var said: [String: Instant] = [:]
  private static let again = Interval.seconds(30)

  mutating func isNews(_ key: String, at now: Instant) -> Bool {
    if let last = said[key], now - last < Silence.again { return false }
    if said.count > 256 { said = [:] }
    said[key] = now
    return true
  }

  mutating func forget(_ key: String) { said[key] = nil }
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
