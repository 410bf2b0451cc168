/// The slots that hold all channels of one tenant, in place of the whole ring.
///
/// A channel whose name hashes into one of these slots keeps its id, so the set can cover the channels that a tenant has.
public struct ChannelSlots: Hashable, Sendable {
  /// Ascending, distinct, at least one.
  public let slots: [UInt16]
  /// False: slots may still be added. Until then channels outside the set have no id, and must be refused.
  public let isFinal: Bool

  public init(_ slots: Set<UInt16>, isFinal: Bool) {
    invariant(!slots.isEmpty, "a tenant's channels without a slot")
    self.slots = slots.sorted()
    self.isFinal = isFinal
  }

  /// Whether channels in this slot may be used. An id in another slot was made before the set was final.
  public func contains(_ slot: UInt16) -> Bool {
    let at = slots.indices.partitionPoint { slots[$0] >= slot }
    return at < slots.count && slots[at] == slot
  }

  /// The id of the channel whose name hashes to `hashed`: only the slot's bits differ. Stored data depends on this function.
  public func place(_ hashed: ChannelID) -> ChannelID {
    guard isFinal, !contains(hashed.slot) else { return hashed }
    let slot = slots[Int(hashed.low % UInt64(slots.count))]
    return ChannelID(high: SlotSpace.move(hashed.high, to: slot), low: hashed.low)
  }

  /// The refusal of a channel outside the set.
  public static let refusal = Fault(
    .unavailable, "the channel's tenant is being bound to a region: try again")
}
