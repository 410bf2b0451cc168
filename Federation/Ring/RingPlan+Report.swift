internal import Base

extension RingPlan {
  /// Fills in the moves, the counts of other changes, and their notes.
  mutating func count() {
    var gone: [NodeID: Int] = [:]
    var staying: [NodeID: Int] = [:]
    let state = Dictionary(uniqueKeysWithValues: nodes.map { ($0.id, $0.state) })
    for (number, target) in placements.enumerated() {
      let slot = UInt16(number)
      let owner = base.owner(of: slot)
      let move = base.move(of: slot)
      let change = PlannedMove(slot: slot, from: owner, to: target.owner)
      if owner == .none {
        founded += 1
      } else if owner == target.owner {
        if move != nil { cancelled += 1 }
        if state[owner] == .draining { staying[owner, default: 0] += 1 }
      } else if (state[owner] ?? .gone) == .gone {
        abandoned.append(change)
        gone[owner, default: 0] += 1
      } else if move?.target.owner == target.owner {
        continued += 1
      } else {
        moves.append(change)
      }
      let had = base.intended(slot)
      newCopies +=
        target.followers.count { $0 != had.owner && $0 != owner && !had.followers.contains($0) }
    }
    for (id, slots) in gone.sorted(by: { $0.key < $1.key }) {
      notes.append(.abandoned(node: name(id), slots: slots))
    }
    let pooled = base.regions.slotsOnlyOfPools.intersection(abandoned.map(\.slot))
    if !pooled.isEmpty { notes.append(.abandonedPool(slots: pooled.count)) }
    for (id, slots) in staying.sorted(by: { $0.key < $1.key }) {
      notes.append(.stays(node: name(id), slots: slots))
    }
  }

  /// Adds notes on why the plan is not even, or copies are not in distinct zones. `free`: the slots outside bindings.
  mutating func explain(_ takers: [RingNode], _ shares: RingShares, of free: [Placement]) {
    if shares.replicaCount < shares.wanted {
      notes.append(.fewNodes(nodes: takers.count, replicas: shares.wanted))
    }
    let domains = shares.domains
    if let perZone = domains.zoneLimits.max(), perZone > 1 {
      notes.append(
        .fewZones(zones: domains.zoneNames.count, replicas: shares.replicaCount, perZone: perZone))
    }
    if shares.replicaCount < 2 { return }
    let (_, fullZones, fullRegions) = shares.idealReplicas()
    var holds = Array(repeating: 0, count: takers.count)
    let index = Dictionary(uniqueKeysWithValues: takers.enumerated().map { ($1.id, $0) })
    for placement in free {
      for node in [placement.owner] + placement.followers {
        if let i = index[node] { holds[i] += 1 }
      }
    }
    let all = shares.replicaCount * shares.slots
    let fair = takers.indices.map { shares.share(of: all, $0).whole }
    func shortfall(_ isMember: (Int) -> Bool) -> (held: Int, share: Int)? {
      let members = takers.indices.filter(isMember)
      let share = members.reduce(0) { $0 + fair[$1] }
      let held = members.reduce(0) { $0 + holds[$1] }
      return share > held + 1 ? (held, share) : nil
    }
    for region in fullRegions.indices where fullRegions[region] && domains.spansRegions {
      guard let (held, share) = shortfall({ domains.region(of: $0) == region }) else { continue }
      notes.append(
        .regionFull(region: domains.regionNames[region], replicaCount: held, share: share))
    }
    for zone in fullZones.indices where fullZones[zone] && fullZones.count > 1 {
      guard let (held, share) = shortfall({ domains.zoneOfNode[$0] == zone }) else { continue }
      notes.append(.zoneFull(zone: domains.zoneNames[zone], replicaCount: held, share: share))
    }
    var off = takers.indices.filter { shares.isOff(holds[$0], of: all, $0) }
    for i in off where holds[i] == shares.slots && fair[i] > holds[i] {
      notes.append(.nodeFull(node: takers[i].name, replicaCount: holds[i], share: fair[i]))
    }
    off.removeAll { holds[$0] == shares.slots && fair[$0] > holds[$0] }
    let most = off.max { a, b in
      abs(holds[a] - fair[a]) * fair[b] < abs(holds[b] - fair[b]) * fair[a]
    }
    if let most {
      notes.append(
        .uneven(
          nodes: off.count, most: takers[most].name, replicaCount: holds[most], share: fair[most]))
    }
  }

  private func name(_ id: NodeID) -> String {
    nodes.first { $0.id == id }?.name ?? base.node(id)?.name ?? id.description
  }
}

extension RingNote: CustomStringConvertible {
  /// A sentence for operators.
  public var description: String {
    switch self {
    case .fewNodes(let nodes, let replicas):
      "\(replicas) replicas are required and \(nodes) nodes accept slots: each slot has \(nodes)"
    case .fewZones(let zones, let replicas, let perZone):
      "\(zones) zones for \(replicas) replicas: up to \(perZone) replicas of a slot share a zone"
    case .zoneFull(let zone, let replicaCount, let share):
      "zone \(zone) holds \(replicaCount) replicas, not the \(share) of its weight: replicas of a slot are placed in "
        + "distinct zones, so other zones hold more"
    case .regionFull(let region, let replicaCount, let share):
      "region \(region) holds \(replicaCount) replicas, not the \(share) of its weight: the replicas of a slot "
        + "span the regions, so the nodes of smaller regions hold more"
    case .newPool(let region, let replicas):
      "region \(region) gets a pool for its lanes, with \(replicas == 1 ? "1 replica" : "\(replicas) replicas") in \(region)"
    case .noPool(let region):
      "region \(region) gets no lanes: earlier pools have used up the slots for pools"
    case .abandonedPool(let slots):
      "\(slots) of the slots that are given up held a region's lanes, and had no replica outside it: "
        + "their dead letters are lost"
    case .nodeFull(let node, let replicaCount, let share):
      "node \(node) has a replica of each slot, \(replicaCount), not the \(share) of its weight"
    case .uneven(let nodes, let most, let replicaCount, let share):
      "\(nodes) nodes hold more or fewer replicas than by weight, most of all \(most): \(replicaCount), not \(share)"
    case .abandoned(let node, let slots):
      "\(slots) slots are \(node)'s, which is gone: they go on from replicas, or empty where there is none"
    case .stays(let node, let slots):
      "\(slots) slots stay on \(node): no other node accepts them"
    case .fewInRegion(let tenant, let region, 0, _):
      "\(tenant) is bound to \(region), where no node accepts slots: its slots stay where they are"
    case .fewInRegion(let tenant, let region, let nodes, let replicas):
      "\(tenant) is bound to \(region), where \(nodes == 1 ? "1 node accepts" : "\(nodes) nodes accept") "
        + "slots: its slots have \(nodes) of \(replicas) replicas"
    case .outsideRegion(let tenant, let region, let nodes, let hasTakers):
      "\(tenant) is bound to \(region), but has slots on \(nodes.joined(separator: ", "))"
        + (hasTakers ? "" : ", and no node of \(region) accepts slots")
    case .leavesRegion(let region, let slots):
      "\(slots) slots of bound tenants would leave \(region), where no node is left for them: the plan "
        + "cannot be applied"
    }
  }
}
