public import Base

/// Why a plan is not as even, or its copies not as far apart, as one would like.
public enum RingNote: Hashable, Sendable {
  /// Fewer copies than wanted: there are not so many nodes.
  case fewNodes(nodes: Int, replicas: Int)
  /// Some zone holds several copies of a slot: there are not zones enough, or they have too few nodes.
  case fewZones(zones: Int, replicas: Int, perZone: Int)
  /// A zone holds as many copies as it may, fewer than its weight asks for; the others hold the rest.
  case zoneFull(zone: String, replicaCount: Int, share: Int)
  /// The same for a region.
  case regionFull(region: String, replicaCount: Int, share: Int)
  /// A node is so heavy that it has a copy of every slot, and would hold more by its weight.
  case nodeFull(node: String, replicaCount: Int, share: Int)
  /// So many nodes hold copies that differ from their share by more than one and 2 %, as an effect of the notes before;
  /// `most` differs most. Slots owned always are even.
  case uneven(nodes: Int, most: String, replicaCount: Int, share: Int)
  /// A node is gone, and these slots' archive was only there.
  case abandoned(node: String, slots: Int)
  /// A node that drains keeps slots, since no other takes any.
  case stays(node: String, slots: Int)
  /// A bound tenant's region has fewer nodes that take slots than copies are wanted. No copy leaves the region for that.
  case fewInRegion(tenant: String, region: String, nodes: Int, replicas: Int)
  /// Nodes outside a bound tenant's region hold some of its slots. `hasTakers`: a plan would move the slots.
  case outsideRegion(tenant: String, region: String, nodes: [String], hasTakers: Bool)
  /// The nodes of these bound slots are gone, and no other node of their region takes slots.
  case leavesRegion(region: String, slots: Int)
  /// The plan creates the pool of this region, with so many replicas.
  case newPool(region: String, replicas: Int)
  /// No slots are left for the pool of this region.
  case noPool(region: String)
  /// So many of the abandoned slots belong to pools.
  case abandonedPool(slots: Int)
}

/// One slot that a plan moves.
public struct PlannedMove: Hashable, Sendable {
  public var slot: UInt16
  public var from: NodeID
  public var to: NodeID
}

/// A proposed layout: `ring plan` shows it, and `ring apply` makes it the map. Made by `RingMap.plan`.
public struct RingPlan: Hashable, Sendable {
  /// The map it was made from.
  public let base: RingMap
  /// The nodes as they are to be, by id.
  public let nodes: [RingNode]
  public let replicas: Int
  /// The bindings, and the pools as they are to be.
  public let regions: RingRegions
  /// Where each slot is to be.
  public let placements: [Placement]
  /// Slots to hand over that are not on their way there already, by slot.
  public internal(set) var moves: [PlannedMove] = []
  /// Slots that stop moving, and slots that go on moving to where they are going.
  public internal(set) var cancelled = 0
  public internal(set) var continued = 0
  /// Slots whose owner is gone: they get a new one at once, which has a copy or begins empty.
  public internal(set) var abandoned: [PlannedMove] = []
  /// Slots that get their first owner.
  public internal(set) var founded = 0
  /// Copies that followers do not hold yet.
  public internal(set) var newCopies = 0
  public internal(set) var notes: [RingNote] = []

  /// Whether applying it would change anything.
  public var isEmpty: Bool {
    moves.isEmpty && cancelled == 0 && abandoned.isEmpty && founded == 0 && nodes == base.nodes
      && replicas == base.replicas && regions == base.regions
      && placements.indices.allSatisfy { placements[$0] == base.intended(UInt16($0)) }
  }

  /// Slots owned and copies held (those counted) of a node under this plan.
  public func load(of node: NodeID) -> (owned: Int, replicaCount: Int) {
    var owned = 0
    var replicaCount = 0
    for placement in placements {
      if placement.owner == node { owned += 1 }
      if placement.owner == node || placement.followers.contains(node) { replicaCount += 1 }
    }
    return (owned, replicaCount)
  }

  /// The map that applying the plan makes: owners stay until their slots are handed over, moves begin, joining nodes
  /// serve. nil when `current` is not the map the plan was made from.
  public func applied(to current: RingMap) -> RingMap? {
    guard current == base else { return nil }
    var next = base
    next.version += 1
    next.revision += 1
    next.regions = regions
    next.grow(to: placements.count)
    next.widen(to: replicas)
    for (slot, target) in placements.enumerated() { next.head(for: target, slot, gone: isGone) }
    var named = Set(next.owners)
    named.formUnion(next.followers)
    for move in next.moves.values { named.formUnion([move.target.owner] + move.target.followers) }
    var retained = nodes.filter { $0.state != .gone || named.contains($0.id) }
    for i in retained.indices where retained[i].state == .joining { retained[i].state = .serving }
    next.nodes = retained
    return next
  }

  private func isGone(_ id: NodeID) -> Bool {
    nodes.first { $0.id == id }.map { $0.state == .gone } ?? true
  }
}

extension RingMap {
  /// Where a slot is, or is going.
  func intended(_ slot: UInt16) -> Placement { moves[slot]?.target ?? placement(of: slot) }

  /// One slot of `RingPlan.applied`.
  fileprivate mutating func head(for target: Placement, _ slot: Int, gone: (NodeID) -> Bool) {
    let owner = owners[slot]
    let key = UInt16(slot)
    if owner == .none || gone(owner) && owner != target.owner {
      moves[key] = nil
      set(target, of: slot)
      // Version 0.2.0 expects an increment of one for a slot that begins empty, too.
      let cause: OwnerChange = owner == .none ? .firstOwner : .uncleanElection(base: 0)
      beginEpoch(of: slot, cause: cause, increment: 1)
    } else if owner == target.owner {
      moves[key] = nil
      set(target, of: slot)
    } else {
      let same = moves[key].flatMap { $0.target.owner == target.owner ? $0.attempt : nil }
      moves[key] = RingMove(target: target, attempt: same ?? revision)
      // Followers that are gone are no followers, also meanwhile.
      set(
        Placement(owner: owner, followers: followers(of: slot).filter { !gone($0) }), of: slot)
    }
  }

  /// Proposes where slots should be with these nodes: owners by weight, exactly even, moved as little as that takes;
  /// followers in distinct zones, even as far as zones allow, with few new copies. The same input gives the same plan
  /// on every machine. Cost: tens of milliseconds for 4,096 slots.
  ///
  /// The slots that bindings and pools keep in a region are shared among that region's nodes in the same way, and all other
  /// slots among all nodes. In a cluster with pools, their replicas go to distinct regions first.
  ///
  /// `nodes` are all the nodes there are to be; one that is missing counts as gone. `like`: an earlier map whose
  /// placements are preferred to the present ones (a revert). `version`: the cluster version, by which pools are created and
  /// opened.
  public func plan(
    nodes wanted: [RingNode], replicas: Int? = nil, like: RingMap? = nil,
    version: ClusterVersion = .unrecorded
  )
    throws(RingError) -> RingPlan
  {
    let replicas = replicas ?? self.replicas
    let nodes = wanted.sorted { $0.id < $1.id }
    try RingMap.check(nodes, replicas: replicas)
    let takers = nodes.filter(\.acceptsSlots)
    if takers.isEmpty { throw .noNode }
    let like = like.flatMap { $0.slotBits == slotBits ? $0 : nil }
    let addsPools: Bool = version >= .privateSlots
    let regions: RingRegions = (addsPools ? regions(withPoolsFor: nodes) : regions)
      .opening(only: version >= .lanes ? nodes.pooledRegions : [])
    let slotCount: Int = max(slotCount, regions.slotCount)
    let free = regions.freeSlots(of: slotCount, among: nodes).map { Int($0) }
    var placements = Array(repeating: Placement(owner: .none, followers: []), count: slotCount)
    let shares = share(
      free, among: takers, replicas: replicas, like: like,
      spansRegions: version >= .lanes || !regions.pools.isEmpty,
      &placements)
    for (region, slots) in Self.grouped(regions.pooledSlots(among: nodes)) {
      let inside = takers.filter { $0.region == region }
      share(slots, among: inside, replicas: replicas, like: like, &placements)
    }
    var leaving: [RingNote] = []
    for (region, slots) in Self.grouped(regions.regionsOfSlots) {
      let inside = takers.filter { $0.region == region }
      share(
        slots, among: inside.isEmpty ? takers : inside, replicas: replicas, like: like, &placements)
      if inside.isEmpty,
        let note = RingPlan.strand(
          slots, of: region, in: self, nodes: nodes, replicas: replicas, &placements)
      {
        leaving.append(note)
      }
    }
    var plan = RingPlan(
      base: self, nodes: nodes, replicas: replicas, regions: regions, placements: placements)
    plan.count()
    plan.explain(takers, shares, of: free.map { placements[$0] })
    plan.notes += plan.standings.compactMap(\.problem) + leaving
    for region in nodes.pooledRegions
    where addsPools && self.regions.currentPool(in: region)?.isShared ?? true {
      let replicaCount = min(replicas, takers.count { $0.region == region })
      let isCreated = regions.currentPool(in: region)?.isShared == false
      plan.notes.append(
        isCreated ? .newPool(region: region, replicas: replicaCount) : .noPool(region: region))
    }
    return plan
  }

  /// Regions and their slots, both ascending.
  private static func grouped(_ regions: [UInt16: String]) -> [(region: String, slots: [Int])] {
    Dictionary(grouping: regions, by: \.value).sorted { $0.key < $1.key }
      .map { region, entries in (region, entries.map { Int($0.key) }.sorted()) }
  }

  /// Places these slots on these nodes.
  @discardableResult
  func share(
    _ slots: [Int], among takers: [RingNode], replicas: Int, like: RingMap?,
    spansRegions: Bool = false, _ placements: inout [Placement]
  ) -> RingShares {
    let shares = RingShares(
      nodes: takers, slots: slots.count, replicas: replicas, spansRegions: spansRegions)
    let held = holders(of: slots, takers, like: like)
    var planner = RingPlanner(
      shares: shares, ids: takers.map(\.id.value), slots: slots.count, held: held.nodes,
      heldWide: held.wide)
    planner.run()
    for (at, slot) in slots.enumerated() {
      placements[slot] = Placement(
        owner: takers[planner.owner[at]].id,
        followers: planner.followersInOrder(at).map { takers[$0].id })
    }
    return shares
  }

  static func check(_ nodes: [RingNode], replicas: Int) throws(RingError) {
    guard (1...Limits.ringReplicas).contains(replicas) else {
      throw .badNodes("\(replicas) replicas; 1 to \(Limits.ringReplicas) are possible")
    }
    if nodes.count > Limits.ringNodes { throw .badNodes("\(nodes.count) nodes") }
    var names: Set<String> = []
    for (i, node) in nodes.enumerated() {
      if let problem = node.problem { throw .badNodes(problem) }
      if i > 0, nodes[i - 1].id == node.id { throw .badNodes("two nodes with id \(node.id)") }
      if !names.insert(node.name).inserted { throw .badNodes("two nodes named \(node.name)") }
    }
  }

  /// The nodes that hold each slot, or are getting it, as indexes of `takers`: the owner, then the others; -1 for none.
  private func holders(of slots: [Int], _ takers: [RingNode], like: RingMap?) -> (
    nodes: [Int], wide: Int
  ) {
    var index: [NodeID: Int] = [:]
    for (i, node) in takers.enumerated() { index[node.id] = i }
    let wide = max(replicas, like?.replicas ?? 0) + 1
    var out: [Int] = []
    out.reserveCapacity(wide * slots.count)
    for slot in slots {
      var row = Array(repeating: -1, count: wide)
      let owner: NodeID = owner(of: UInt16(slot))
      let intended = (like ?? self).intended(UInt16(slot))
      // A move whose target takes nothing any more is given up: the owner keeps the slot.
      row[0] = index[intended.owner] ?? index[owner] ?? -1
      var others = intended.followers
      if like == nil, owner != intended.owner { others.append(owner) }
      var next = 1
      for other in others {
        guard let node = index[other], !row.contains(node), next < wide else { continue }
        row[next] = node
        next += 1
      }
      out += row
    }
    return (out, wide)
  }
}
