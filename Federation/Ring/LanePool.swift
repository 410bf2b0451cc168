public import Base
internal import Digest

extension Limits {
  /// Slots of one region's pool. Lanes spread over so many nodes.
  public static let poolSlots = 4
  /// Regions that ever had a pool. A further region has no lanes.
  public static let pools = 64
}

/// The slots that hold the lanes of one region. They never change, as the ids of the lanes' logs name them.
///
/// A pool is stored as a binding under a reserved name.
///
/// The name is `0-lanes-HASH-private`, where HASH is the first half of the SHA-256 of the region's name. A shared pool lacks
/// `-private`, and a closed pool has the further suffix `-closed`.
///
/// A cluster of version 0.4 or later gets its first pools when a node joins or `ring apply` runs, and every later plan adds
/// those of new regions. The slots of a closed pool are placed like any others. After a shared pool, the region's lanes are
/// named `REGION~2`. A region whose own name ends in `~2`, or would exceed 63 bytes with it, uses the main queues instead.
struct LanePool: Hashable, Sendable {
  let region: String
  let channels: ChannelSlots
  /// Version 0.3.0 made the pool of hash slots, which other names share. The cluster's first private pool retires it for good.
  let isShared: Bool
  /// False while the pool is retired, the region takes no slots or is the only one, or some node runs a version without lanes.
  var isOpen: Bool

  private static let prefix = "0-lanes-"
  private static let digestBytes = 16

  /// Whether a binding of this tenant could be mistaken for a pool.
  static func isReserved(_ org: String) -> Bool {
    org.utf8.starts(with: prefix.utf8) && org.utf8.count >= prefix.utf8.count + 2 * digestBytes
  }

  /// The names under which the region's pool is stored. Stored data depends on this function.
  static func names(of region: String, isShared: Bool) -> (open: String, closed: String) {
    let digest: String = Text.hex(Array(sha256(utf8: region).prefix(digestBytes)))
    let name: String = prefix + digest + (isShared ? "" : "-private")
    return (name, name + "-closed")
  }

  var row: RegionBinding {
    let names = Self.names(of: region, isShared: isShared)
    return RegionBinding(
      org: isOpen ? names.open : names.closed, region: region, channels: channels, preparedAt: 0)
  }
}

extension LanePool {
  /// Returns nil for a tenant's binding.
  init?(_ row: RegionBinding) {
    guard row.isBound, Self.isReserved(row.org) else { return nil }
    let isShared: Bool = !row.org.split(separator: "-").contains("private")
    let names = Self.names(of: row.region, isShared: isShared)
    guard row.org == names.open || row.org == names.closed else { return nil }
    self.init(
      region: row.region, channels: row.channels, isShared: isShared, isOpen: row.org == names.open)
  }
}

extension [RingNode] {
  /// The named regions in which nodes take slots, ascending; none if there are fewer than two.
  var pooledRegions: [String] {
    let names = Set(filter(\.acceptsSlots).map(\.region)).subtracting([""])
    return names.count < 2 ? [] : names.sorted()
  }
}

extension RingMap {
  /// Returns the bindings with a private pool for each region of `nodes`, as far as slots are left. Their slots follow the map's.
  func regions(withPoolsFor nodes: [RingNode]) -> RingRegions {
    let size: Int = slotBits < Limits.slotBits ? 1 : Limits.poolSlots
    var next: RingRegions = regions
    var first: Int = slotCount
    for region in nodes.pooledRegions where regions.currentPool(in: region)?.isShared ?? true {
      guard next.pools.values.count(where: { !$0.isShared }) < Limits.pools,
        first + size <= slotCapacity
      else { break }
      next = next.restoringSharedPool(of: region)
      guard next.pools[next.privateLane(in: region)] == nil else { continue }
      let slots = ChannelSlots(Set((first..<first + size).map { UInt16($0) }), isFinal: true)
      next = next.setting(LanePool(region: region, channels: slots, isShared: false, isOpen: false))
      first += size
    }
    return next
  }
}

extension RingRegions {
  /// Returns the name of the lanes in the region's private pool. One name must never stand for two logs, and the lanes of a
  /// shared pool remain for their running calls and dead letters.
  func privateLane(in region: String) -> String {
    pools[region]?.isShared == true ? region + QueueName.laneSuffix : region
  }

  /// Returns the region's pool that is not retired.
  func currentPool(in region: String) -> LanePool? { lane(in: region).flatMap { pools[$0] } }

  /// Returns the same bindings with the current pools of these regions open, and all others closed.
  func opening(only regions: [String]) -> RingRegions {
    let open: [String] = regions.compactMap(lane)
    var next = self
    for (name, var pool) in pools where pool.isOpen != open.contains(name) {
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
      for slot in currentPool(in: region)?.channels.slots ?? [] where regionsOfSlots[slot] == nil {
        out[slot] = region
      }
    }
    return out
  }

  /// The slots of private pools, open or closed, which hold only lanes.
  var slotsOnlyOfPools: Set<UInt16> {
    Set(pools.values.filter { !$0.isShared }.flatMap(\.channels.slots))
  }

  /// Version 0.2.0 lets an operator unbind a pool like a tenant. Its slots may still hold lanes.
  fileprivate func restoringSharedPool(of region: String) -> RingRegions {
    let names = LanePool.names(of: region, isShared: true)
    guard let slots = (self[names.open] ?? self[names.closed])?.channels else { return self }
    return setting(LanePool(region: region, channels: slots, isShared: true, isOpen: false))
  }

  fileprivate func setting(_ pool: LanePool) -> RingRegions {
    let names = LanePool.names(of: pool.region, isShared: pool.isShared)
    return RingRegions(rows.filter { $0.org != names.open && $0.org != names.closed } + [pool.row])
  }
}
