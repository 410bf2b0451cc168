internal import Base
internal import Digest

/// Why a tenant is not bound, or a plan not applied.
public enum RegionError: Error, Equatable, Sendable {
  /// No node is in this region; `known` are the regions of the nodes.
  case unknownRegion(String, known: [String])
  /// The region's nodes drain, or have no weight.
  case noTakers(region: String)
  /// A slot that the tenant needs is kept in another region. `channel` lies there; nil: the tenant's accounts do.
  case contested(slot: UInt16, channel: String?, by: String, region: String)
  /// The tenant's channels lie in more slots than one tenant may have.
  case tooManyChannels
  /// All bindings together would have too many slots.
  case full(left: Int)
  /// The tenant's slots were chosen at its first binding.
  case slotsAreFinal(count: Int)
  /// Another first binding of the tenant is under way, or this one was taken back.
  case otherAttempt
  /// A binding applies a plan, and must not take an operator's staged change along.
  case staged
  /// The tenant's name has the form under which pools are stored.
  case reservedName
}

// A first binding has two steps, as it changes the ids of channels that do not exist yet. `prepare` closes all slots to the
// tenant in which it has nothing. Once every node goes by that map, the tenant's channels can be counted for good, and `bind`
// makes the slots final.
extension RingLedger {
  /// Begins a first binding. `used`: the slots in which the tenant has channels, each with the name of one.
  public mutating func prepare(
    _ org: String, region: String, used: [UInt16: String], slots count: Int?
  ) throws(RegionError) {
    if LanePool.isReserved(org) { throw .reservedName }
    if current.regions[org] != nil { throw .otherAttempt }
    // A binding that would be refused interrupts nobody.
    _ = try slots(for: org, region: region, used: used, count: count)
    let channels = ChannelSlots(Set(used.keys).union([accountSlot(org)]), isFinal: false)
    set(
      RegionBinding(org: org, region: region, channels: channels, preparedAt: current.revision + 1),
      for: org)
  }

  /// Takes back the first binding that was prepared at this revision, if it is still unfinished.
  public mutating func cancel(_ org: String, preparedAt: UInt64) {
    if preparedAt > 0, current.regions[org]?.preparedAt == preparedAt { set(nil, for: org) }
  }

  /// Finishes a first binding, and stages the plan that moves the slots. `used`: as all nodes have said since `prepare`.
  public mutating func bind(
    _ org: String, preparedAt: UInt64, used: [UInt16: String], slots count: Int?
  ) throws(RegionError) {
    guard let prepared = current.regions[org], preparedAt > 0, prepared.preparedAt == preparedAt
    else { throw .otherAttempt }
    // Nodes have served these slots meanwhile.
    var used = used
    for slot in prepared.channels.slots where used[slot] == nil { used[slot] = "" }
    let slots = try slots(for: org, region: prepared.region, used: used, count: count)
    let channels = ChannelSlots(slots, isFinal: true)
    set(
      RegionBinding(org: org, region: prepared.region, channels: channels, preparedAt: 0), for: org)
    addSubstitutes(for: org, pinsHashSlots: false)
    stageCurrentNodes()
  }

  /// Gives a tenant whose slots are final another region, or with an empty one frees its slots; stages the plan that moves them.
  /// Stages nothing when the tenant has this region already.
  public mutating func rebind(_ org: String, region: String, slots count: Int? = nil)
    throws(RegionError)
  {
    guard var binding = current.regions[org], binding.channels.isFinal else { throw .otherAttempt }
    let slots = binding.channels.slots
    if let count, count != slots.count { throw .slotsAreFinal(count: slots.count) }
    if staged != nil { throw .staged }
    if binding.region == region { return }
    if !region.isEmpty {
      try check(region)
      if binding.isBound || !allowsSubstitutes {
        try checkFree(binding.pinnedSlots, for: org, region: region, names: [:])
      }
    }
    let wasBound = binding.isBound
    binding.region = region
    if !wasBound { binding.relocation?.pinsHashSlots = false }
    set(binding, for: org)
    addSubstitutes(for: org, pinsHashSlots: wasBound)
    stageCurrentNodes()
  }

  /// Throws unless nodes of this region take slots.
  public func check(_ region: String) throws(RegionError) {
    let nodes = current.nodes.filter { $0.state != .gone && !$0.region.isEmpty }
    guard nodes.contains(where: { $0.region == region }) else {
      throw .unknownRegion(region, known: Set(nodes.map(\.region)).sorted())
    }
    guard nodes.contains(where: { $0.region == region && $0.acceptsSlots }) else {
      throw .noTakers(region: region)
    }
  }

  /// The slot of the accounts and the used ones, then new private slots up to `count`. While an older node runs, the
  /// following hash slots that no other binding and no pool has take their place.
  private func slots(for org: String, region: String, used: [UInt16: String], count: Int?)
    throws(RegionError) -> Set<UInt16>
  {
    if staged != nil { throw .staged }
    try check(region)
    var slots = Set(used.keys).union([accountSlot(org)])
    if slots.count > Limits.regionTenantSlots { throw .tooManyChannels }
    if !allowsSubstitutes { try checkFree(slots.sorted(), for: org, region: region, names: used) }
    let others = current.regions.rows.filter { $0.org != org }.flatMap(\.channels.slots)
    let pooled: Int = current.regions.slotsOnlyOfPools.count
    let wanted = max(slots.count, min(count ?? Limits.regionDefaultSlots, Limits.regionTenantSlots))
    let left = Limits.regionSlots - (others.count - pooled)
    if wanted > left { throw .full(left: left) }
    if layoutVersion >= .privateSlots {
      return slots.union(current.nextSlot..<current.nextSlot + UInt16(wanted - slots.count))
    }
    let taken = Set(others)
    var next = accountSlot(org)
    while slots.count < wanted {
      next = UInt16((Int(next) + 1) % current.hashSlotCount)
      if !taken.contains(next) { slots.insert(next) }
    }
    return slots
  }

  /// Only hash slots that are kept in a region can be contested, and version 0.5 keeps no further ones there.
  private func checkFree(
    _ slots: [UInt16], for org: String, region: String, names: [UInt16: String]
  ) throws(RegionError) {
    for other in current.regions.bindings
    where other.isBound && other.org != org && other.region != region {
      guard let slot = slots.first(where: Set(other.pinnedSlots).contains) else { continue }
      throw .contested(
        slot: slot, channel: slot == accountSlot(org) ? nil : names[slot] ?? "", by: other.org,
        region: other.region)
    }
  }

  private func accountSlot(_ org: String) -> UInt16 { current.slot(of: TenantID(org: org)) }

  mutating func set(_ binding: RegionBinding?, for org: String) {
    invariant(current.slotBits == Limits.slotBits, "a binding in 2^\(current.slotBits) slots")
    var next = current
    next.regions = current.regions.setting(binding, for: org)
    next.grow(to: next.regions.slotCount)
    next.revision += 1
    receive(next)
  }

  mutating func stageCurrentNodes() {
    var next = RingLedger(current: current, staged: current.nodes, history: history)
    next.lowestVersion = lowestVersion
    next.allowsPrivateSlots = allowsPrivateSlots
    next.postponeFirstPools()
    self = next
  }
}
