public import Base
internal import Digest

extension Limits {
  /// Slots of one region's pool. Lanes spread over so many nodes, and one other name in 1,024 hashes into the pool.
  public static let poolSlots = 4
  /// Regions that ever had a pool. A further region has no lanes.
  public static let pools = 64
}

/// The slots that hold the lanes of one region. They never change, as the ids of the lanes' logs name them.
///
/// A pool is stored as a binding under a reserved name, so version 0.2.0 reads it and keeps its slots in the region.
struct LanePool: Hashable, Sendable {
  let region: String
  let channels: ChannelSlots
  /// False while the region takes no slots, is the only region, or some node runs a version without lanes.
  var isOpen: Bool

  private static let prefix = "0-lanes-"
  private static let digestBytes = 16

  /// Whether a binding of this tenant could be mistaken for a pool.
  static func isReserved(_ org: String) -> Bool {
    org.utf8.starts(with: prefix.utf8) && org.utf8.count >= prefix.utf8.count + 2 * digestBytes
  }

  /// The names under which the region's pool is stored. Stored data depends on this function.
  static func names(of region: String) -> (open: String, closed: String) {
    let name = prefix + Text.hex(Array(sha256(utf8: region).prefix(digestBytes)))
    return (name, name + "-closed")
  }

  var row: RegionBinding {
    let names = Self.names(of: region)
    return RegionBinding(
      org: isOpen ? names.open : names.closed, region: region, channels: channels, preparedAt: 0)
  }
}

extension LanePool {
  /// Returns nil for a tenant's binding.
  init?(_ row: RegionBinding) {
    guard row.isBound, Self.isReserved(row.org) else { return nil }
    let names = Self.names(of: row.region)
    guard row.org == names.open || row.org == names.closed else { return nil }
    self.init(region: row.region, channels: row.channels, isOpen: row.org == names.open)
  }
}

extension [RingNode] {
  /// The named regions in which nodes take slots, ascending; none if there are fewer than two.
  var pooledRegions: [String] {
    let names = Set(filter(\.acceptsSlots).map(\.region)).subtracting([""])
    return names.count < 2 ? [] : names.sorted()
  }
}

extension RingRegions {
  /// Returns the same bindings with a pool for each region of `nodes`, as far as slots are left.
  func addingPools(for nodes: [RingNode], slotCount: Int) -> RingRegions {
    var next = self
    for region in nodes.pooledRegions where pools[region] == nil {
      // Version 0.2.0 lets an operator unbind a pool like a tenant. Its slots may still hold lanes.
      let names = LanePool.names(of: region)
      let former = self[names.open] ?? self[names.closed]
      guard let slots = former?.channels.slots ?? next.slotsForPool(of: slotCount) else { continue }
      let channels = ChannelSlots(Set(slots), isFinal: true)
      next = next.setting(LanePool(region: region, channels: channels, isOpen: false))
    }
    return next
  }

  /// Returns the same bindings with the pools of these regions open, and all others closed.
  func opening(only regions: [String]) -> RingRegions {
    var next = self
    for var pool in pools.values where pool.isOpen != regions.contains(pool.region) {
      pool.isOpen.toggle()
      next = next.setting(pool)
    }
    return next
  }

  /// The region in which a layout of `nodes` keeps each slot of a pool. A tenant's binding of the same slot wins.
  public func pooledSlots(among nodes: [RingNode]) -> [UInt16: String] {
    if pools.isEmpty { return [:] }
    var out: [UInt16: String] = [:]
    for region in nodes.pooledRegions {
      for slot in pool(of: region)?.slots ?? [] where regionsOfSlots[slot] == nil {
        out[slot] = region
      }
    }
    return out
  }

  /// The slots of pools, open or closed, that no tenant's binding has.
  var slotsOnlyOfPools: Set<UInt16> {
    Set(pools.values.flatMap(\.channels.slots)).subtracting(bindings.flatMap(\.channels.slots))
  }

  /// The highest free slots. At most half of the ring is ever taken, so slot 0, with the peers' accounts, is never among them.
  private func slotsForPool(of slotCount: Int) -> [UInt16]? {
    let count = slotCount < 1 << Limits.slotBits ? 1 : Limits.poolSlots
    let used = rows.flatMap(\.channels.slots)
    guard pools.count < Limits.pools, used.count + count <= min(Limits.regionSlots, slotCount / 2)
    else { return nil }
    let taken = Set(used)
    let all = 0..<UInt16(min(slotCount, 1 << Limits.slotBits))
    return Array(all.filter { !taken.contains($0) }.suffix(count))
  }

  private func setting(_ pool: LanePool) -> RingRegions {
    let names = LanePool.names(of: pool.region)
    return RingRegions(rows.filter { $0.org != names.open && $0.org != names.closed } + [pool.row])
  }
}
