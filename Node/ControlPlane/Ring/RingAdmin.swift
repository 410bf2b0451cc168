package import AdminMessages
import ClusterMessages
import Digest
import Etcd
import ManagedTls
import Membership
package import NodeCore
import PeerRpc
import Replication

/// Answers operators' calls about the ring. With etcd the asked node answers, else the host of the embedded
/// store; the list of nodes comes from the node that is asked, as it sees them.
package struct RingAdmin: Sendable {
  unowned let local: LocalNode
  unowned let metadata: MetadataState
  unowned let roster: Roster
  unowned let members: MembershipHost
  unowned let inquiry: SlotInquiry
  unowned let witness: DirectoryWitness
  unowned let etcd: EtcdHost

  /// Calls that the host of the metadata answers.
  package static let forwarded: [MethodDescriptor] = [
    AdminService.planRing, AdminService.stageRing, AdminService.applyRing,
    AdminService.getRingHistory, AdminService.forgetNode, AdminService.replaceNode,
    AdminService.moveMetadata, AdminService.bindTenant, AdminService.resolveRestore,
  ]

  /// Before the node listens for others.
  func serveCalls() {
    local.serve(ClusterService.operator) { asked, from, reply in
      serve(asked.method, asked.request, by: from, actor: asked.actor) {
        reply($0.map { ClusterOperatorResponse(answer: $0) })
      }
    }
  }

  // MARK: where it is asked

  /// Passes the call to the host of the metadata; `reply` on `home`.
  package static func ask(
    _ admin: RingAdmin?, _ method: MethodDescriptor, _ request: [UInt8], _ home: EventLoop,
    actor: String = "", _ reply: @escaping @Sendable (Result<[UInt8], Fault>) -> Void
  ) {
    guard let admin else { return reply(.failure(noCluster)) }
    let local = admin.local
    let body = ClusterOperatorRequest(method: method.path, request: request, actor: actor)
    local.loop.post {
      let asked = admin.roster.keeperNode
      guard asked != .none else {
        let fault = Fault(.unavailable, "\(local.name) is not in the cluster yet")
        return home.post { reply(.failure(fault)) }
      }
      let timeout =
        method.path == AdminService.moveMetadata.path
        ? Interval.seconds(2 * Limits.etcdStartSeconds)
        : method == AdminService.bindTenant
          ? .seconds(Limits.regionCallSeconds) : local.callTimeout
      local.calls.ask(asked, ClusterService.operator, body, timeout: timeout) { result in
        let answer = result.map(\.answer).mapError { fault in
          guard fault.code == .unreachable || fault.code == .deadlineExceeded else { return fault }
          let name =
            local.standing.value.nodes[local.standing.value.host]?.name ?? "another node"
          return Fault(
            .unavailable,
            "\(name), which hosts the metadata, does not answer (\(fault)): the ring cannot be changed"
          )
        }
        home.post { reply(answer) }
      }
    }
  }

  /// The ring as the host of the metadata has it, or as this node does when that does not answer.
  package static func ring(
    _ admin: RingAdmin?, _ request: AdminGetRingRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminRing, Fault>) -> Void
  ) {
    guard let admin else { return reply(.failure(noCluster)) }
    let local = admin.local
    let here: @Sendable () -> Void = {
      let map = local.map.value
      let standing = local.standing.value
      reply(
        Result { () throws(Fault) in
          var out = try ring(map, standing.intent, request)
          var ledger = RingLedger(current: map)
          ledger.lowestVersion = map.clusterVersion
          ledger.allowsPrivateSlots = local.settings.allowsPrivateSlots
          out.needsRegionPlan = request.name.isEmpty && ledger.needsRegionPlan
          out.metadataHost = standing.backend.shownPlace(
            host: standing.nodes[standing.host]?.name ?? "")
          out.shownBy = local.name
          addReplication(standing.nodes, to: &out)
          return out
        })
    }
    if request.here { return here() }
    ask(admin, AdminService.getRing, request.encoded(), home) { result in
      guard case .success(let bytes) = result, let ring = try? AdminRing(decoding: bytes),
        request.name.isEmpty || !ring.slotList.isEmpty
      else {
        if local.map.value.version > 0 { return here() }
        return reply(result.flatMap { _ in .failure(Fault(.internal)) })
      }
      reply(.success(ring))
    }
  }

  package static let noCluster = Fault(
    .unimplemented,
    "this node is in no cluster: posthouse cluster create makes it the first node of one")

  // MARK: at a node with a keeper, on its cluster loop

  func serve(
    _ method: String, _ request: [UInt8], by asker: NodeID, actor: String = "",
    _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let keeper = metadata.keeper else {
      return reply(.failure(Fault(.unavailable, "\(local.name) does not host the metadata")))
    }
    if method == AdminService.moveMetadata.path {
      return answer(method, request, by: actor, keeper, reply)
    }
    // `check` and `ring show` must not wait for an etcd that is known to be away.
    if method == AdminService.getRing.path, let outage = metadata.outage {
      return reply(.failure(outage))
    }
    keeper.refresh { fault in
      if let fault {
        reply(.failure(fault))
      } else {
        answer(method, request, by: actor, keeper, reply)
      }
    }
  }

  private func answer(
    _ method: String, _ request: [UInt8], by actor: String, _ keeper: RingKeeper,
    _ reply: @escaping ClusterCalls.Reply
  ) {
    do throws(Fault) {
      try requireNewestMap(for: method, request)
      switch method {
      case AdminService.moveMetadata.path:
        etcd.serve(try .init(request: request)) { fault in
          reply(fault.map { .failure($0) } ?? .success(etcd.status.encoded()))
        }
      case AdminService.getRing.path:
        reply(.success(try ring(keeper, try .init(request: request)).encoded()))
      case AdminService.planRing.path:
        let asked = try AdminPlanRingRequest(request: request)
        let ledger = keeper.now.ledger
        let shown = try plan(ledger, asked.withMoves)
        successors(keeper, ledger, commits: false, reply) { successors in
          var shown = shown
          shown.inherited = UInt32(successors.slots.count)
          shown.clean = UInt32(successors.clean.count)
          shown.abandoned -= min(shown.abandoned, shown.inherited)
          do throws(Fault) { try weighed(ledger, shown, reply) } catch { reply(.failure(error)) }
        }
      case AdminService.getRingHistory.path:
        reply(.success(history(keeper.now.ledger).encoded()))
      case AdminService.stageRing.path: stage(keeper, try .init(request: request), reply)
      case AdminService.applyRing.path: apply(keeper, try .init(request: request), reply)
      case AdminService.forgetNode.path: try forget(keeper, try .init(request: request), reply)
      case AdminService.replaceNode.path: try replace(keeper, try .init(request: request), reply)
      case AdminService.resolveRestore.path: try resolve(keeper, try .init(request: request), reply)
      case AdminService.bindTenant.path: bind(keeper, try .init(request: request), by: actor, reply)
      default: throw Fault(.unimplemented, "no method \(method)")
      }
    } catch {
      reply(.failure(error))
    }
  }

  /// A restored host of the metadata refuses new maps until another node has answered: that node's map may be newer, and would
  /// replace them. Commands that give up the other node remain possible.
  private func requireNewestMap(for method: String, _ request: [UInt8]) throws(Fault) {
    guard metadata.isHostedHere, local.slots?.awaitsWitness == true else { return }
    let mustWait =
      switch method {
      case AdminService.stageRing.path: try AdminStageRingRequest(request: request).apply
      case AdminService.applyRing.path: try !AdminApplyRingRequest(request: request).allowLoss
      case AdminService.bindTenant.path, AdminService.moveMetadata.path: true
      default: false
      }
    guard mustWait else { return }
    throw Fault(
      .unavailable,
      "\(local.name) was restored from a backup, and another node may have a newer ring: start that node, "
        + "or remove it with posthouse node forget")
  }

  private func stage(
    _ keeper: RingKeeper, _ request: AdminStageRingRequest, _ reply: @escaping ClusterCalls.Reply
  ) {
    if request.lowerIntent {
      return change(
        keeper, reply, beside: { $0.intent = RingIntent(accepting: $0.ledger.current) }
      ) { _ in nil }
    }
    change(keeper, reply) { ledger throws(Fault) in
      if request.apply, ledger.staged != nil {
        throw Fault(.conflict, "something else is staged: posthouse ring plan shows it")
      }
      try RingAdmin.stage(request, &ledger)
      return request.apply ? try RingAdmin.apply(ledger.current.version, false, &ledger) : nil
    }
  }

  private static func stage(
    _ request: AdminStageRingRequest, _ ledger: inout RingLedger
  ) throws(Fault) {
    if request.discard {
      ledger.discard()
      return
    }
    if request.apply { ledger.postponeFirstPools() }
    if request.revertTo > 0 {
      try asFault { () throws(RingError) in try ledger.stageRevert(to: request.revertTo) }
      return
    }
    var nodes = ledger.wanted
    if !request.node.isEmpty {
      guard
        let at = nodes.firstIndex(where: {
          $0.name == request.node || $0.id.description == request.node
        })
      else { throw Fault(.notFound, "no node \(request.node) in the ring") }
      if let weight = request.weight { nodes[at].weight = Int(weight) }
      if let zone = request.zone { nodes[at].zone = zone }
      if let region = request.region { nodes[at].region = region }
      switch request.state {
      case "": break
      case "serving": nodes[at].state = .serving
      case "draining": nodes[at].state = .draining
      case "gone": nodes[at].state = .gone
      default: throw Fault(.badRequest, "a node is serving, draining or gone")
      }
    }
    let replicas = request.replicas > 0 ? Int(request.replicas) : nil
    let wanted = nodes
    try asFault { () throws(RingError) in try ledger.stage(wanted, replicas: replicas) }
  }

  private func apply(
    _ keeper: RingKeeper, _ request: AdminApplyRingRequest, _ reply: @escaping ClusterCalls.Reply
  ) {
    let commits = request.allowLoss && request.version == keeper.now.ledger.current.version
    successors(keeper, keeper.now.ledger, commits: commits, reply) { successors in
      change(keeper, reply, successors: successors) { ledger throws(Fault) in
        try RingAdmin.inherit(successors, request.allowLoss, &ledger)
        return try RingAdmin.apply(request.version, request.allowLoss, &ledger)
      }
    }
  }

  /// Gives the slots of nodes that are gone to the nodes that have replicas.
  private static func inherit(
    _ successors: Successors, _ allowLoss: Bool, _ ledger: inout RingLedger
  ) throws(Fault) {
    let count = successors.slots.count
    guard allowLoss || count == 0 else {
      let effect =
        successors.clean.count == count
        ? "which have every acknowledged message at this time"
        : "without messages that only their owner had"
      let abandoned = (try? ledger.plan())?.abandoned.map(\.slot) ?? []
      let emptied = Set(abandoned).subtracting(successors.slots).count
      let others = emptied == 0 ? "" : "; \(emptied) more have no replica and lose all their data"
      throw Fault(
        .notConfirmed, "\(count) slots go on from replicas, \(effect)\(others): say --allow-loss")
    }
    successors.ballot.replaceGoneOwners(in: &ledger)
  }

  /// Finds new owners for the slots whose owner is gone by the change that `ledger` has staged.
  private func successors(
    _ keeper: RingKeeper, _ ledger: RingLedger, commits: Bool,
    _ reply: @escaping ClusterCalls.Reply,
    _ done: @escaping (Successors) -> Void
  ) {
    let plan = ledger.staged == nil ? nil : try? ledger.plan()
    let poll = SuccessorPoll(local: local, roster: roster, members: members, keeper: keeper)
    poll.run(for: plan?.abandoned.map(\.slot) ?? [], among: plan?.nodes ?? [], commits: commits) {
      switch $0 {
      case .success(let successors): done(successors)
      case .failure(let fault): reply(.failure(fault))
      }
    }
  }

  /// The ledger as it was, for its plan.
  private static func apply(
    _ version: UInt64, _ allowLoss: Bool, _ ledger: inout RingLedger
  ) throws(Fault) -> RingLedger {
    let before = ledger
    try asFault { () throws(RingError) in
      try ledger.apply(version: version, allowingLoss: allowLoss)
    }
    return before
  }

  /// Answers with the plan of the ledger that `work` returns, which was applied; nil: with what is staged now. `beside`
  /// changes the rest of the metadata in the same transaction.
  private func change(
    _ keeper: RingKeeper, _ reply: @escaping ClusterCalls.Reply,
    successors: Successors? = nil,
    beside: @escaping (inout RingKeeper.Draft) -> Void = { _ in },
    _ work: @escaping (inout RingLedger) throws(Fault) -> RingLedger?
  ) {
    var applied: RingLedger?
    keeper.change({ draft throws(Fault) in
      beside(&draft)
      applied = try work(&draft.ledger)
    }) { result in
      reply(
        result.flatMap { draft in
          Result { () throws(Fault) in
            var shown = try plan(applied ?? draft.ledger, false)
            shown.applied = applied != nil
            if applied != nil, let successors {
              shown.inherited = UInt32(successors.slots.count)
              shown.clean = UInt32(successors.clean.count)
            }
            shown.staged = draft.ledger.staged != nil
            shown.version = draft.ledger.current.version
            return shown.encoded()
          }
        })
    }
  }

  private func forget(
    _ keeper: RingKeeper, _ request: AdminForgetNodeRequest, _ reply: @escaping ClusterCalls.Reply
  ) throws(Fault) {
    guard
      let (id, _) = keeper.now.relays.first(where: {
        $0.value.name == request.node || $0.key.description == request.node
      })
    else { throw Fault(.notFound, "no node \(request.node)") }
    if id == local.own, metadata.isHostedHere {
      throw Fault(.conflict, "\(request.node) hosts the metadata: it cannot be forgotten")
    }
    if !request.undo, keeper.now.ledger.staged != nil {
      throw Fault(.conflict, "something else is staged: posthouse ring plan shows it")
    }
    var staged = keeper.now.ledger
    if !request.undo, var node = staged.current.node(id) {
      node.state = .gone
      try? staged.stage(node)
    }
    let allowsLoss = request.allowLoss || hasOnlyLostLanes(id, in: staged.current)
    successors(keeper, staged, commits: allowsLoss && !request.undo, reply) {
      forget(keeper, id, request, allowsLoss: allowsLoss, $0, reply)
    }
  }

  /// An evicted node never returns, so its lanes are lost whether or not an operator allows that.
  private func hasOnlyLostLanes(_ id: NodeID, in map: RingMap) -> Bool {
    local.keyRoster?.roster.evictedNodes.contains(id) == true
      && map.ownedCountWithoutLanes(of: id) == 0
  }

  private func forget(
    _ keeper: RingKeeper, _ id: NodeID, _ request: AdminForgetNodeRequest, allowsLoss: Bool,
    _ successors: Successors, _ reply: @escaping ClusterCalls.Reply
  ) {
    change(
      keeper,
      { result in
        if case .success = result, !request.undo {
          local.loop.post { members.forgetMember(id) }
        }
        reply(result)
      },
      successors: successors,
      beside: {
        $0.relays[id]?.forgotten = !request.undo
        // The next word of the node is news, whatever it is, and so the node joins by it.
        if request.undo { $0.relays[id]?.incarnation = 0 }
      }
    ) { ledger throws(Fault) in
      guard !request.undo, var node = ledger.current.node(id) else { return nil }
      node.state = .gone
      let gone = node
      if ledger.staged != nil {
        throw Fault(.conflict, "something else is staged: posthouse ring plan shows it")
      }
      try asFault { () throws(RingError) in try ledger.stage(gone) }
      ledger.postponeFirstPools()
      // A hand-over to the node may have ended during the poll.
      let isAllowed = request.allowLoss || allowsLoss && hasOnlyLostLanes(id, in: ledger.current)
      try RingAdmin.inherit(successors, isAllowed, &ledger)
      return try RingAdmin.apply(ledger.current.version, isAllowed, &ledger)
    }
  }

  private func bind(
    _ keeper: RingKeeper, _ request: AdminBindTenantRequest, by actor: String,
    _ reply: @escaping ClusterCalls.Reply
  ) {
    TenantBinder(local, roster, keeper, request, actor: actor) { result in
      reply(
        Result { () throws(Fault) in
          let applied = try result.get()
          var shown = try plan(applied ?? keeper.now.ledger, false)
          shown.applied = applied != nil
          shown.staged = keeper.now.ledger.staged != nil
          shown.version = keeper.now.ledger.current.version
          return shown.encoded()
        })
    }.begin()
  }

  // MARK: how it is shown

  private func ring(
    _ keeper: RingKeeper, _ request: AdminGetRingRequest
  ) throws(Fault) -> AdminRing {
    var out = try RingAdmin.ring(keeper.now.ledger.current, keeper.now.intent, request)
    out.staged = keeper.now.ledger.staged != nil
    out.needsRegionPlan = request.name.isEmpty && keeper.now.ledger.needsRegionPlan
    out.metadataHost = metadata.backend.shownPlace(host: local.name)
    out.shownBy = local.name
    RingAdmin.addReplication(roster.relays, to: &out)
    return out
  }

  /// Adds what nodes said last of the copies of their slots.
  private static func addReplication(_ relays: [NodeID: ClusterRelay], to out: inout AdminRing) {
    let loads = Dictionary(uniqueKeysWithValues: relays.map { ($0.key.description, $0.value.load) })
    for at in out.nodes.indices {
      guard let load = loads[out.nodes[at].nodeID] ?? nil else { continue }
      out.nodes[at].copiesWanted = UInt32(clamping: load.copiesWanted)
      out.nodes[at].copiesWhole = UInt32(clamping: load.copiesWhole)
      out.nodes[at].copiesBehindBytes = load.copiesBehindBytes
    }
  }

  private static func ring(
    _ map: RingMap, _ intent: RingIntent, _ request: AdminGetRingRequest
  ) throws(Fault) -> AdminRing {
    var out = AdminRing()
    out.version = map.version
    out.revision = map.revision
    if map.clusterVersion != .unrecorded { out.clusterVersion = map.clusterVersion.description }
    out.slots = UInt32(map.slotCount)
    out.replicas = UInt32(map.replicas)
    out.intent = AdminRingIntent(intent, nodes: map.nodes, replicas: map.replicas)
    out.moving = UInt32(map.movingSlots.count)
    out.nodes = RingAdmin.nodes(map)
    out.bindings = map.standings.map(AdminRegionBinding.init)
    if request.name.isEmpty { out.regions = map.exposures.map(AdminRingRegion.init) }
    if !request.name.isEmpty {
      guard map.version > 0 else { throw Fault(.unavailable, "there is no map yet") }
      out.slotList = [row(try slot(of: request.name, map), map)]
    } else if request.withSlots {
      out.slotList = (0..<map.slotCount).map { row(UInt16($0), map) }
    }
    let bound = map.regions.regionsOfSlots
    let pooled = map.regions.pooledSlots(among: map.nodes)
    for at in out.slotList.indices {
      out.slotList[at].region = bound[UInt16(out.slotList[at].slot)] ?? ""
      out.slotList[at].pool = pooled[UInt16(out.slotList[at].slot)] ?? ""
    }
    return out
  }

  private static func slot(of name: String, _ map: RingMap) throws(Fault) -> UInt16 {
    if let (channel, _, _) = ChannelInventory.identity(name, by: map.regions) {
      return map.slot(of: channel)
    }
    guard isOrgName(name) || QualifiedName(name)?.name == "" else {
      throw Fault(
        .badRequest,
        "\"\(name)\" names no channel (org/namespace/service, or a SLIM name) and no org")
    }
    return map.slot(of: TenantID(org: name))
  }

  private static func row(_ number: UInt16, _ map: RingMap) -> AdminRingSlot {
    func name(_ id: NodeID) -> String { map.node(id)?.name ?? id.description }
    let slot = map[number]
    var row = AdminRingSlot()
    row.slot = UInt32(number)
    row.owner = name(slot.owner)
    row.followers = slot.placement.followers.map(name)
    row.epoch = slot.epoch
    row.cause = map.lastChange(of: number)?.name ?? ""
    row.movingTo = slot.move.map { name($0.target.owner) } ?? ""
    return row
  }

  static func nodes(_ map: RingMap) -> [AdminRingNode] {
    let targets = map.movingSlots.compactMap { map.move(of: $0)?.target.owner }
    return map.nodes.map { node in
      var row = RingAdmin.row(node)
      let load = map.load(of: node.id)
      row.incoming = UInt32(targets.count { $0 == node.id })
      row.owned = UInt32(load.owned)
      row.copies = UInt32(load.replicaCount)
      row.placementDigest = map.placementDigest(of: node.id)
      return row
    }.sorted { $0.name < $1.name }
  }

  private static func row(_ node: RingNode) -> AdminRingNode {
    var row = AdminRingNode()
    row.nodeID = node.id.description
    row.name = node.name
    row.weight = UInt32(node.weight)
    row.zone = node.zone
    row.region = node.region
    row.state = "\(node.state)"
    return row
  }

  private func plan(_ ledger: RingLedger, _ withMoves: Bool) throws(Fault) -> AdminRingPlan {
    let plan = try asFault { () throws(RingError) in try ledger.plan() }
    let map = ledger.current
    var out = AdminRingPlan()
    out.version = map.version
    out.staged = ledger.staged != nil
    out.moves = UInt32(plan.moves.count)
    out.cancelled = UInt32(plan.cancelled)
    out.continued = UInt32(plan.continued)
    out.founded = UInt32(plan.founded)
    out.abandoned = UInt32(plan.abandoned.count)
    out.newCopies = UInt32(plan.newCopies)
    out.notes = plan.notes.map(\.description)
    out.replicas = UInt32(plan.replicas)
    out.intent = AdminRingIntent(
      local.standing.value.intent, nodes: plan.nodes, replicas: plan.replicas)
    out.empty = plan.isEmpty
    out.bindings = plan.standings.map(AdminRegionBinding.init)
    out.regions = plan.exposures.map(AdminRingRegion.init)
    out.needsRegionPlan = ledger.needsRegionPlan
    out.nodes = plan.nodes.map { node in
      var row = RingAdmin.row(node)
      let now = map.load(of: node.id)
      let then = plan.load(of: node.id)
      row.owned = UInt32(now.owned)
      row.copies = UInt32(now.replicaCount)
      row.ownedAfter = UInt32(then.owned)
      row.copiesAfter = UInt32(then.replicaCount)
      return row
    }.sorted { $0.name < $1.name }
    if withMoves {
      func name(_ id: NodeID) -> String {
        plan.nodes.first { $0.id == id }?.name ?? id.description
      }
      out.moveList = plan.moves.map {
        AdminRingMove(slot: UInt32($0.slot), from: name($0.from), to: name($0.to))
      }
    }
    return out
  }

  /// The plan with the bytes that its hand-overs copy.
  private func weighed(
    _ ledger: RingLedger, _ shown: AdminRingPlan, _ reply: @escaping ClusterCalls.Reply
  ) throws(Fault) {
    let plan = try asFault { () throws(RingError) in try ledger.plan() }
    inquiry.weigh(plan) { bytes, silent in
      var shown = shown
      shown.bytes = bytes
      for node in silent {
        let name = plan.nodes.first { $0.id == node }?.name ?? "\(node)"
        shown.notes.append("\(name) does not say how much is in its slots")
      }
      reply(.success(shown.encoded()))
    }
  }

  private func history(_ ledger: RingLedger) -> AdminRingHistory {
    AdminRingHistory(
      versions: (ledger.history + [ledger.current]).map { map in
        var row = AdminRingVersion()
        row.version = map.version
        row.revision = map.revision
        row.current = map.version == ledger.current.version
        row.nodes = RingAdmin.nodes(map)
        return row
      })
  }
}
