package import ClusterMessages
import Etcd
import Membership
package import NodeCore
import PeerRpc

/// Makes the changes of the map that nodes ask of a keeper: joins, and the ends of hand-overs.
///
/// A join changes the map and the list of nodes in one write, unless an operator has staged a change. Every slot stays with its
/// owner until it is handed over, because even an empty slot may get a tenant at any moment.
package final class Admission: ClusterPart, @unchecked Sendable {
  /// Joins wait for each other: each changes the plan of the next. At most one of each other node.
  private var joins: [PendingJoin] = []
  private var isJoining = false
  private var isUpdatingVersion = false
  private static let migrationPause = Interval.seconds(10)

  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let maps: MapReceiver

  init(_ local: LocalNode, metadata: MetadataState, roster: Roster, maps: MapReceiver) {
    self.metadata = metadata
    self.roster = roster
    self.maps = maps
    super.init(local)
  }

  /// Admits the node after the joins that wait. Its share of the slots then comes by hand-overs, the empty slots too.
  func enqueue(_ join: PendingJoin) {
    loop.assertCurrent()
    // A node asks again when its call has timed out. Behind its earlier calls, the new one would time out too.
    if join.request != nil,
      let place = joins.firstIndex(where: { $0.relay.nodeID == join.relay.nodeID })
    {
      let earlier: PendingJoin = exchange(&joins[place], with: join)
      earlier.reply(.failure(Fault(.unavailable, "the node has asked again")))
    } else {
      joins.append(join)
    }
    advanceJoins()
  }

  private func advanceJoins() {
    guard !isJoining, !joins.isEmpty, let keeper = metadata.keeper else { return }
    isJoining = true
    let join = joins.removeFirst()
    let relay = join.relay
    let movesToEtcd = metadata.backend.movesWithGrowth(settings.metadata)
    keeper.change({ draft throws(Fault) in
      if join.request?.knowsRegions == false, !draft.ledger.current.regions.isEmpty {
        throw Fault(.conflict, "the cluster keeps slots in regions: upgrade this node")
      }
      let isNew = draft.relays[NodeID(relay.nodeID)] == nil
      try Self.admit(relay, &draft)
      let count = draft.relays.values.filter { !$0.forgotten }.count
      if movesToEtcd, isNew, count == Limits.etcdMembers { draft.needsEtcd = true }
    }) { [self] result in
      isJoining = false
      switch result {
      case .success(let draft): receiveAdmitted(join, draft)
      case .failure(let fault):
        node.log.warn(
          "a node may not join", ["peer": .of(relay.name), "why": .of(fault)])
        join.reply(.failure(fault))
      }
      advanceJoins()
    }
  }

  private func receiveAdmitted(_ join: PendingJoin, _ draft: RingKeeper.Draft) {
    let id = NodeID(join.relay.nodeID)
    if draft.ledger.current.node(id) == nil {
      node.log.warn(
        "a node has joined and waits for a share of the ring: something else is staged (posthouse ring plan)",
        ["peer": .of(join.relay.name)])
    }
    var state = ClusterState(
      host: own.value, directory: roster.directory, founding: roster.founding, etcd: metadata.record
    )
    let map = draft.ledger.current
    if map.revision != join.request?.revision { state.set(map) }
    state.relays = roster.sorted
    join.reply(.success(ClusterSyncResponse(state: state)))
  }

  /// The node into the directory, and into the map when it is new or tells other facts than before.
  private static func admit(_ relay: ClusterRelay, _ draft: inout RingKeeper.Draft) throws(Fault) {
    let id = NodeID(relay.nodeID)
    let known = draft.relays[id]
    if known?.forgotten == true {
      throw Fault(.forbidden, "an operator had this node forgotten")
    }
    let required: ClusterVersion = draft.ledger.current.requiredVersion
    if ClusterVersion(release: relay.version) < required {
      throw Fault(
        .conflict,
        "the cluster's ring requires version \(required) or later: upgrade this node"
      )
    }
    if known == nil, draft.relays.count >= Limits.clusterRelays {
      throw Fault(.conflict, "the cluster remembers \(Limits.clusterRelays) nodes already")
    }
    for (other, shown) in draft.relays
    where other != id && shown.name == relay.name && !shown.forgotten {
      throw Fault(
        .conflict,
        "the name \(relay.name) is that of node \(other): to take its place the certificate requires its id (posthouse tls "
          + "issue --node-id \(other)), else another name")
    }
    draft.relays[id] = relay
    draft.relays[id]?.losses = max(relay.losses, known?.losses ?? 0)
    guard let node = wanted(relay, in: draft.ledger) else { return }
    if let problem = node.problem { throw Fault(.badRequest, problem) }
    draft.ledger.lowestVersion = draft.relays.lowestVersion
    let isFree = draft.ledger.staged == nil
    try asFault { () throws(RingError) in
      try draft.ledger.stage(node)
      if !isFree { return }
      if known != nil { draft.ledger.postponeFirstPools() }
      let version = draft.ledger.current.version
      try draft.ledger.apply(version: version)
    }
  }

  /// The node as it should stand in the ring; nil: it does already.
  private static func wanted(_ relay: ClusterRelay, in ledger: RingLedger) -> RingNode? {
    let id = NodeID(relay.nodeID)
    guard var known = ledger.wanted.first(where: { $0.id == id }) else {
      return RingNode(
        id: id, name: relay.name, weight: Int(relay.weight), zone: relay.zone, region: relay.region)
    }
    let before = known
    // The weight is the operators' once the node is in.
    known.name = relay.name
    known.zone = relay.zone
    known.region = relay.region
    // Forgotten, taken in again, and still named in some move.
    if known.state == .gone { known.state = .serving }
    return known == before ? nil : known
  }

  /// Raises the cluster version after the last node's upgrade, and lowers it when a node of 0.2.0 has written its own return.
  func updateClusterVersion() {
    guard let keeper = metadata.keeper, keeper.head > 0, !isSealed, !isUpdatingVersion,
      keeper.now.ledger.hasOutdatedClusterVersion
    else { return }
    isUpdatingVersion = true
    keeper.change({ $0.ledger.updateClusterVersion() }) { [self] _ in isUpdatingVersion = false }
  }

  /// Migrates a ring of version 0.3.0. A slot cannot fail over just after getting new followers, so the cluster must be at rest.
  /// Running calls finish in their old lanes, where dead letters stay available. Until the migration a node cannot lend its
  /// lanes, so a restart in a region of one or two nodes interrupts the calls there.
  func retireSharedPools() {
    guard let keeper = metadata.keeper, keeper.head > 0, !isSealed, !isUpdatingVersion,
      keeper.now.ledger.canRetireSharedPools, isAtRest(keeper.now.ledger.current)
    else { return }
    isUpdatingVersion = true
    keeper.change({ draft throws(Fault) in
      try asFault { () throws(RingError) in try draft.ledger.retireSharedPools() }
    }) { [self] result in
      let pause: Interval = result.fault == nil ? .seconds(0) : Self.migrationPause
      loop.schedule(after: pause) { [self] in isUpdatingVersion = false }
      if let fault = result.fault {
        node.log.warn("the lanes cannot move to private slots", ["why": .of(fault)])
      } else {
        node.log.info("the lanes have moved to private slots: no other name depends on a pool")
      }
    }
  }

  func isAtRest(_ map: RingMap) -> Bool {
    let members: [NodeID: MemberState] = standing.value.members
    return map.movingSlots.isEmpty && local.slots?.awaitsWitness != true
      && map.nodes.allSatisfy { $0.id == own || !$0.acceptsSlots || members[$0.id] == .alive }
  }

  // MARK: hand-overs

  /// Before the node listens for others.
  func serveCalls() {
    local.serve(ClusterService.move) { [unowned self] in serveMove($0, from: $1, $2) }
  }

  /// A slot's owner, and nobody else, lends or offers the slot, or says how its hand-over went.
  private func serveMove(
    _ request: ClusterMoveRequest, from: NodeID,
    _ reply: @escaping ClusterCalls.Answer<ClusterMoveResponse>
  ) {
    guard let keeper = metadata.keeper else {
      return reply(.failure(Fault(.unavailable, "\(name) does not host the metadata")))
    }
    func answer(_ map: RingMap) {
      reply(.success(ClusterMoveResponse(map: map.encoded, annex: map.encodedAnnex)))
    }
    if request.tries.isEmpty {
      return keeper.refresh { fault in
        if let fault { reply(.failure(fault)) } else { answer(keeper.now.ledger.current) }
      }
    }
    let step = request.step
    let tries = request.tries.map { (slot: UInt16(clamping: $0.slot), attempt: $0.attempt) }
    keeper.change({ draft throws(Fault) in
      if step == .reclaim { return draft.ledger.reclaim(for: from) }
      if step == .lend {
        return draft.ledger.lend(tries.map(\.slot), of: from, to: NodeID(request.borrower))
      }
      if step == .exchange {
        return draft.ledger.exchange(
          tries.map(\.slot), between: from, and: NodeID(request.borrower))
      }
      var map = draft.ledger.current
      for (slot, attempt) in tries {
        guard Int(slot) < map.slotCount, map.move(of: slot)?.attempt == attempt else {
          throw Fault(RingError.noSuchMove)
        }
        if map.owner(of: slot) != from {
          throw Fault(.forbidden, "slot \(slot) is not that node's")
        }
      }
      try asFault { () throws(RingError) in
        switch step {
        case .finish: map = try map.finishing(tries)
        case .retry: for one in tries { map = try map.retrying(one.slot, attempt: one.attempt) }
        case .cancel:
          for one in tries { map = try map.cancelling(one.slot, attempt: one.attempt) }
        default: throw .noSuchMove
        }
      }
      draft.ledger.receive(map)
    }) { result in
      switch result {
      case .success(let draft): answer(draft.ledger.current)
      case .failure(let fault): reply(.failure(fault))
      }
    }
  }

  /// Asks the map to hand over slots of this node, or to begin their moves anew; with no tries: for the map as it is at
  /// its host now. From any thread; `done` on `home`, with a map at least as new as the change. `conflict`: the map
  /// asks for no such move any more.
  package func move(
    _ step: ClusterMoveRequestStep, _ tries: [(slot: UInt16, attempt: UInt64)],
    borrower: NodeID = .none, on home: EventLoop,
    _ done: @escaping @Sendable (Result<RingMap, Fault>) -> Void
  ) {
    var request = ClusterMoveRequest()
    request.step = step
    request.borrower = borrower.value
    request.tries = tries.map { ClusterSlotTry(slot: UInt32($0.slot), attempt: $0.attempt) }
    loop.post { [self, request] in
      calls.ask(
        roster.keeperNode, ClusterService.move, request,
        timeout: .milliseconds(Limits.clusterCallMilliseconds)
      ) { [self] result in
        let answer = result.flatMap { body -> Result<RingMap, Fault> in
          guard let map = try? RingMap(body.map, annex: body.annex) else {
            return .failure(Fault(.internal, "a map that cannot be read"))
          }
          return .success(map)
        }
        if case .success(let map) = answer { maps.receive(map) }
        home.post { done(answer) }
      }
    }
  }

  /// Shows this node in its own list: the host of the metadata has nobody else to tell where it is.
  func showSelf() {
    guard let keeper = metadata.keeper, !isSealed, joins.isEmpty, !isJoining else { return }
    var me = roster.shown()
    me.load = nil
    // A lost disk renews the moves to this node. On a restored map that would use up revisions which another node already has.
    if metadata.isHostedHere, local.slots?.awaitsWitness == true {
      me.losses = keeper.now.relays[own]?.losses ?? me.losses
    }
    if keeper.now.relays[own]?.encoded() == me.encoded() { return }
    enqueue(
      PendingJoin(relay: me, request: nil) { [self] result in
        // Without a map there is nothing to serve by.
        guard case .failure(let fault) = result, maps.newest.version == 0 else { return }
        standing.change { $0.fault = fault }
      })
  }
}

/// A node that wants to be in, or shows itself anew.
struct PendingJoin: Sendable {
  /// Without its load.
  var relay: ClusterRelay
  var request: ClusterSyncRequest?
  var reply: ClusterCalls.Answer<ClusterSyncResponse>
}
