public import Base
internal import Digest

/// The tenants that are bound to a region, or once were, and the regions' pools of slots for lanes. Part of the map, so that one
/// revision orders both.
public struct RingRegions: Hashable, Sendable {
  /// The tenants' bindings and the pools as they are stored: by org, ascending.
  private(set) var rows: [RegionBinding] = []
  /// The tenants' bindings, by org, ascending.
  public private(set) var bindings: [RegionBinding] = []
  /// The pools by the name of their lanes.
  private(set) var pools: [String: LanePool] = [:]
  /// The name of the lanes in each region's pool that is not retired.
  private var currentLanes: [String: String] = [:]
  /// The region of each slot that a tenant's binding keeps in one. No slot has two: `RingLedger.bind` refuses that.
  public private(set) var regionsOfSlots: [UInt16: String] = [:]
  /// Indexes of `bindings`, by tenant and by the hash that stands for the org in SLIM names.
  private var byTenant: [TenantID: Int] = [:]
  private var byComponent: [UInt64: Int] = [:]

  public init() {}

  init(_ list: [RegionBinding]) {
    rows = list.sorted { $0.org.utf8.lexicographicallyPrecedes($1.org.utf8) }
    var all: [LanePool] = []
    for row in rows {
      if let pool = LanePool(row) { all.append(pool) } else { bindings.append(row) }
    }
    for pool in all where pool.isShared { pools[pool.region] = pool }
    for pool in all where !pool.isShared {
      let name: String = privateLane(in: pool.region)
      pools[name] = pool
      currentLanes[pool.region] = name
    }
    if currentLanes.isEmpty { currentLanes = pools.mapValues(\.region) }
    for (at, binding) in bindings.enumerated() {
      byTenant[TenantID(org: binding.org)] = at
      byComponent[componentHash(binding.org)] = at
      for slot in binding.pinnedSlots where binding.isBound {
        regionsOfSlots[slot] = binding.region
      }
    }
  }

  /// Whether there is neither a binding nor a pool.
  public var isEmpty: Bool { rows.isEmpty }

  public subscript(org: String) -> RegionBinding? {
    byTenant[TenantID(org: org)].map { bindings[$0] }
  }

  /// The binding of an org by the hash that stands for it in SLIM names.
  public subscript(component hash: UInt64) -> RegionBinding? {
    byComponent[hash].map { bindings[$0] }
  }

  /// Whether a tenant may use a channel whose id is in this slot.
  public func admits(_ slot: UInt16, of tenant: TenantID) -> Bool {
    byTenant[tenant].map { bindings[$0].admits(slot) } ?? true
  }

  /// The same for SLIM names, by their first component.
  public func admits(_ slot: UInt16, ofComponent hash: UInt64) -> Bool {
    byComponent[hash].map { bindings[$0].admits(slot) } ?? true
  }

  /// Returns the slot of a tenant's accounts, given the slot to which its name hashes.
  public func accountSlot(of tenant: TenantID, hashed slot: UInt16) -> UInt16 {
    byTenant[tenant].map { bindings[$0].servingSlot(for: slot) } ?? slot
  }

  /// Whether some tenant has substitutes, which versions before 0.5 would not look into.
  public var hasSubstitutes: Bool { bindings.contains { $0.relocation != nil } }

  /// The slots of all these tenants' channels before any relocation.
  public var channelSlots: [TenantID: ChannelSlots] { byTenant.mapValues { bindings[$0].channels } }

  /// The id of the channel `org/namespace/service`, or of a queue's log. A lane's log lies in its region's pool, also when the
  /// pool is closed or the tenant is bound.
  public func id(of name: ChannelName) -> ChannelID {
    let text = name.description
    let hashed = ChannelID(family: .skytale, name: text)
    if isEmpty { return hashed }
    if name.namespace.isEmpty, let lane = QueueName(log: text)?.lane {
      return pool(of: lane)?.place(hashed) ?? hashed
    }
    return self[name.org]?.locate(hashed) ?? hashed
  }

  /// The id by which accounts and grants name the channel. A relocation does not change it.
  public func grantID(of name: ChannelName) -> ChannelID {
    let hashed = ChannelID(family: .skytale, name: name.description)
    return self[name.org]?.channels.place(hashed) ?? hashed
  }

  /// Every id under which the channel of a grant can be stored. A grant does not name the channel's tenant.
  public func ids(ofGrantID id: ChannelID) -> [ChannelID] {
    [id] + bindings.compactMap { $0.relocation?.substitutes[id.slot].map(id.moved(to:)) }
  }

  /// The names of the lanes of all pools, closed and retired ones too, ascending.
  public var laneNames: [String] { pools.keys.sorted() }

  /// Returns the name of the lanes that the region's callers use while its pool is open; nil: the region has no pool.
  public func lane(in region: String) -> String? { currentLanes[region] }

  /// The slots of the lanes with this name, also when their pool is closed.
  public func pool(of lane: String) -> ChannelSlots? { pools[lane]?.channels }

  /// The number of slots that a map needs for these bindings and pools.
  var slotCount: Int { rows.reduce(0) { max($0, Int($1.pinnedSlots.max() ?? 0) + 1) } }

  /// Whether this lane may be used: its region's pool is open, its tenant is neither bound nor being bound, and no other
  /// tenant's binding has taken its slot out of the region. False for a main queue.
  public func hasLane(_ name: QueueName) -> Bool {
    guard let lane = name.lane, let pool = pools[lane], pool.isOpen,
      self[name.tenant]?.region.isEmpty ?? true
    else { return false }
    func isInside(_ slot: UInt16) -> Bool { regionsOfSlots[slot] ?? pool.region == pool.region }
    return pool.channels.slots.allSatisfy(isInside)
      || isInside(id(of: ChannelName(logOf: name)).slot)
  }

  /// The same bindings with another one for `org`, or without one.
  func setting(_ binding: RegionBinding?, for org: String) -> RingRegions {
    RingRegions(rows.filter { $0.org != org } + (binding.map { [$0] } ?? []))
  }
}

// The bindings in bytes:
//
//   varint bindings; each: counted org, region · varint prepared at · varint slots; each: u16
//   · only if some binding has substitutes: its `Relocation`
//
// As a row of the metadata: u8 format (1, or 2 with substitutes) · the above · u32 CRC-32C of all before.
extension RingRegions {
  private static let format: UInt8 = 1
  private static let formatWithSubstitutes: UInt8 = 2

  /// The bindings on their own, with a checksum.
  public var encoded: [UInt8] {
    var out = ByteWriter()
    out.append(hasSubstitutes ? Self.formatWithSubstitutes : Self.format)
    write(to: &out)
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  /// Throws when the bytes are damaged, or break a bound.
  public init(decoding bytes: [UInt8]) throws(RingCodecError) {
    self = try readChecked(bytes) { r in
      let format = try r.byte()
      let hasSubstitutes = format == Self.formatWithSubstitutes
      guard format == Self.format || hasSubstitutes else { throw RingCodecError.unknownFormat }
      return try RingRegions(
        from: &r, slotCount: SlotSpace.slotCount, hasSubstitutes: hasSubstitutes)
    }
  }

  func write(to out: inout ByteWriter) {
    let hasSubstitutes = hasSubstitutes
    out.append(varint: UInt64(rows.count))
    for binding in rows {
      out.append(countedUTF8: binding.org)
      out.append(countedUTF8: binding.region)
      out.append(varint: binding.preparedAt)
      out.append(varint: UInt64(binding.channels.slots.count))
      for slot in binding.channels.slots { out.append(bigEndian: slot) }
      if hasSubstitutes { Relocation.write(binding.relocation, to: &out) }
    }
  }

  /// Reads at least one binding; orgs and slots ascend.
  init(from r: inout ByteReader, slotCount: Int, hasSubstitutes: Bool) throws {
    var list: [RegionBinding] = []
    var left = Limits.regionSlots + Limits.pools * Limits.poolSlots
    for _ in 0..<(try r.varint(atMost: left)) {
      let org = try r.countedUTF8(atMost: Limits.nodeLabelBytes)
      let region = try r.countedUTF8(atMost: Limits.nodeLabelBytes)
      let preparedAt = try r.varint()
      var slots: [UInt16] = []
      for _ in 0..<(try r.varint(atMost: min(left, Limits.regionTenantSlots))) {
        let slot = try r.bigEndian(UInt16.self)
        guard Int(slot) < slotCount, slots.last.map({ $0 < slot }) ?? true else {
          throw RingCodecError.damaged
        }
        slots.append(slot)
      }
      left -= slots.count
      guard isOrgName(org), !slots.isEmpty,
        list.last?.org.utf8.lexicographicallyPrecedes(org.utf8) ?? true
      else { throw RingCodecError.damaged }
      let channels = ChannelSlots(Set(slots), isFinal: preparedAt == 0)
      var binding = RegionBinding(
        org: org, region: region, channels: channels, preparedAt: preparedAt)
      if hasSubstitutes {
        binding.relocation = try Relocation.read(of: slots, from: &r, slotCount: slotCount)
      }
      list.append(binding)
    }
    self.init(list)
    guard !isEmpty, bindings.isEmpty || slotCount >= SlotSpace.hashSlotCount,
      self.hasSubstitutes == hasSubstitutes
    else {
      throw RingCodecError.damaged
    }
  }
}
