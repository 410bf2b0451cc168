internal import Base

/// What depends on one region in a layout, and stops when the region is lost.
public struct RegionExposure: Hashable, Sendable {
  public var region: String
  /// The names of its nodes, ascending.
  public var nodes: [String]
  /// Slots outside bindings and pools that would have no quorum.
  public var slotsWithoutQuorum = 0
  /// The tenants that are bound to the region.
  public var tenants: [String] = []
  /// The slots of its pool that are kept in the region.
  public var poolSlots: [UInt16] = []
  public var hasLanes = false
  /// Tenants of other regions whose bindings have taken slots of its pool. The lanes of those slots are not used.
  public var displacedBy: [String] = []
}

extension RingMap {
  /// The exposure of each region as the slots lie now. Empty in a cluster of one region.
  public var exposures: [RegionExposure] {
    regions.exposures(nodes: nodes, slotCount: slotCount, placement: placement(of:))
  }

  /// Whether a plan of the present nodes would create pools, or spread replicas over more regions.
  public func needsRegionPlan(at version: ClusterVersion) -> Bool {
    if version >= .privateSlots, regions(withPoolsFor: nodes) != regions { return true }
    if regions.pools.isEmpty { return false }
    let takers = nodes.filter(\.acceptsSlots)
    let domains = FailureDomains(
      nodes: takers, replicaCount: min(replicas, takers.count), spansRegions: true)
    guard domains.spansRegions else { return false }
    let regionOf = Dictionary(
      uniqueKeysWithValues: takers.indices.map { (takers[$0].id, domains.region(of: $0)) })
    return regions.freeSlots(of: slotCount, among: nodes).contains { slot in
      let planned = intended(slot)
      let held = ([planned.owner] + planned.followers).compactMap { regionOf[$0] }
      return held.contains { region in held.count { $0 == region } > domains.regionLimits[region] }
    }
  }
}

extension RingPlan {
  /// The exposure of each region once the plan's slots have moved. Empty in a cluster of one region.
  public var exposures: [RegionExposure] {
    regions.exposures(nodes: nodes, slotCount: placements.count) { placements[Int($0)] }
  }
}

extension RingRegions {
  /// The slots that neither a binding nor a pool keeps in a region, ascending.
  func freeSlots(of slotCount: Int, among nodes: [RingNode]) -> [UInt16] {
    let pooled = pooledSlots(among: nodes)
    return (0..<slotCount).map { UInt16($0) }
      .filter { regionsOfSlots[$0] == nil && pooled[$0] == nil }
  }

  fileprivate func exposures(nodes: [RingNode], slotCount: Int, placement: (UInt16) -> Placement)
    -> [RegionExposure]
  {
    let named = nodes.filter { $0.state != .gone && !$0.region.isEmpty }
    let members = Dictionary(grouping: named, by: \.region)
    if members.count < 2 { return [] }
    var slotCounts: [Placement: Int] = [:]
    for slot in freeSlots(of: slotCount, among: nodes) {
      slotCounts[placement(slot), default: 0] += 1
    }
    let bound = bindings.filter(\.isBound)
    let pooled = nodes.pooledRegions
    return members.sorted { $0.key < $1.key }.map { region, inside in
      var exposure = RegionExposure(region: region, nodes: inside.map(\.name).sorted())
      let lost = Set(inside.map(\.id))
      for (placement, count) in slotCounts where !placement.survives(lost) {
        exposure.slotsWithoutQuorum += count
      }
      exposure.tenants = bound.filter { $0.region == region }.map(\.org)
      guard let pool = currentPool(in: region), pooled.contains(region) else { return exposure }
      exposure.hasLanes = pool.isOpen
      exposure.poolSlots = pool.channels.slots.filter { regionsOfSlots[$0] ?? region == region }
      exposure.displacedBy = bound.filter {
        $0.region != region && pool.channels.slots.contains(where: $0.pinnedSlots.contains)
      }.map(\.org)
      return exposure
    }
  }
}

extension Placement {
  /// With fewer than three replicas the owner needs no quorum, and the slot does not fail over.
  fileprivate func survives(_ lost: Set<NodeID>) -> Bool {
    let holders = [owner] + followers
    if holders.count < 3 { return !lost.contains(owner) }
    return 2 * holders.count { !lost.contains($0) } > holders.count
  }
}
