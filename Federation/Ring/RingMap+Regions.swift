internal import Base

/// How far a layout keeps one binding.
public struct RegionStanding: Hashable, Sendable {
  public enum State: String, Sendable {
    /// A first binding has begun.
    case preparing
    /// Some slots or rows are on their way into the region.
    case moving
    /// The owners and followers of all slots are in the region.
    case satisfied = "kept"
    /// Some slots stay outside the region.
    case broken
  }
  public var binding: RegionBinding
  public var state: State
  /// The names of the nodes that hold the slots.
  public var nodes: [String]
  /// Why the binding is not kept, or not with all copies.
  public var problem: RingNote?
}

extension RingMap {
  /// The same map with these bindings, for a store that keeps the two apart.
  public func with(_ regions: RingRegions) -> RingMap {
    var next = self
    next.regions = regions
    return next
  }

  /// The oldest version that can serve by this map's slots.
  public var requiredVersion: ClusterVersion {
    regions.hasSubstitutes ? .substitutes : hasPrivateSlots ? .privateSlots : .unrecorded
  }

  /// The standing of each tenant that is bound, or about to be.
  public var standings: [RegionStanding] {
    regions.standings(nodes: nodes, replicas: replicas, now: placement(of:), then: intended)
  }
}

extension RingPlan {
  /// The standing of each binding once the plan's slots have moved.
  public var standings: [RegionStanding] {
    let planned = { (slot: UInt16) in placements[Int(slot)] }
    return base.regions.standings(nodes: nodes, replicas: replicas, now: planned, then: planned)
  }

  /// Keeps the slots of a region in which no node takes any where they are, or are going. A slot that has no node left keeps the
  /// placement that it was given among all nodes; the note says so, and `RingLedger.apply` refuses.
  static func strand(
    _ slots: [Int], of region: String, in map: RingMap, nodes: [RingNode], replicas: Int,
    _ placements: inout [Placement]
  ) -> RingNote? {
    let alive = nodes.filter { $0.state != .gone }
    let anywhere = Set(alive.map(\.id))
    let inside = Set(alive.filter { $0.region == region }.map(\.id))
    var homeless = 0
    for slot in slots {
      let now = map.placement(of: UInt16(slot))
      let then = map.intended(UInt16(slot))
      let stay = inside.contains(then.owner) ? then : now
      let holders = ([stay.owner] + stay.followers).filter(anywhere.contains).prefix(replicas)
      if let owner = holders.first {
        placements[slot] = Placement(owner: owner, followers: Array(holders.dropFirst()))
      } else {
        homeless += 1
      }
    }
    return homeless > 0 ? .leavesRegion(region: region, slots: homeless) : nil
  }
}

extension RingRegions {
  fileprivate func standings(
    nodes: [RingNode], replicas: Int, now: (UInt16) -> Placement, then: (UInt16) -> Placement
  ) -> [RegionStanding] {
    bindings.filter { !$0.region.isEmpty }.map { binding in
      func holders(_ placement: (UInt16) -> Placement) -> [RingNode] {
        let ids = Set(binding.pinnedSlots.map(placement).flatMap { [$0.owner] + $0.followers })
        return nodes.filter { ids.contains($0.id) }
      }
      let org = binding.org
      let region = binding.region
      let held = holders(now)
      var standing = RegionStanding(
        binding: binding, state: .preparing, nodes: held.map(\.name).sorted())
      guard binding.isBound else { return standing }
      let strangers = holders(then).filter { $0.region != region }.map(\.name).sorted()
      let isInside = !binding.isRelocating && held.allSatisfy { $0.region == region }
      standing.state = !strangers.isEmpty ? .broken : isInside ? .satisfied : .moving
      let takers = nodes.count { $0.region == region && $0.acceptsSlots }
      if !strangers.isEmpty {
        standing.problem = .outsideRegion(
          tenant: org, region: region, nodes: strangers, hasTakers: takers > 0)
      } else if takers < replicas {
        standing.problem = .fewInRegion(
          tenant: org, region: region, nodes: takers, replicas: replicas)
      }
      return standing
    }
  }
}
