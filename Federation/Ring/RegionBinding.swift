public import Base

/// A tenant whose accounts and channels lie in a few slots, and the region that holds these slots.
public struct RegionBinding: Hashable, Sendable {
  public let org: String
  /// Empty: unbound. The slots stay the tenant's, as the ids of its channels name them.
  public internal(set) var region: String
  /// The slots as they were before any relocation. The hash slot of the tenant's accounts is one of them.
  public let channels: ChannelSlots
  /// The map's revision at which a first binding began that is not finished; 0: `channels` is final.
  public let preparedAt: UInt64
  /// nil: the tenant lives in its hash slots, as versions before 0.5 have it.
  public internal(set) var relocation: Relocation?

  /// Whether plans keep the slots in `region`.
  public var isBound: Bool { channels.isFinal && !region.isEmpty }
  public var isRelocating: Bool { relocation.map { $0.phase != .done } ?? false }
  /// Version 0.2.0 lets an operator bind a pool like a tenant. Its lanes keep their ids.
  var lacksSubstitutes: Bool { isBound && relocation == nil && !LanePool.isReserved(org) }

  /// The slots from which the tenant is served, ascending.
  public var slots: [UInt16] { channels.slots.map(servingSlot(for:)).sorted() }

  /// The slots that plans keep in the region while the tenant is bound.
  var pinnedSlots: [UInt16] {
    guard let relocation else { return channels.slots }
    return channels.slots.filter { relocation.pinsHashSlots || SlotSpace.isPrivate($0) }
      + relocation.substitutes.values.sorted()
  }

  /// Returns the slot that has the tenant's valid rows of one of `channels`.
  public func servingSlot(for slot: UInt16) -> UInt16 {
    guard let relocation, relocation.hasMoved else { return slot }
    return relocation.substitutes[slot] ?? slot
  }

  /// Returns the id under which the channel is stored whose name hashes to `hashed`. Stored data depends on this function.
  public func locate(_ hashed: ChannelID) -> ChannelID {
    let placed = channels.place(hashed)
    let slot = servingSlot(for: placed.slot)
    return slot == placed.slot ? placed : placed.moved(to: slot)
  }

  /// Whether a channel with an id in this slot may be used. A session keeps an id that an earlier map has given.
  func admits(_ slot: UInt16) -> Bool {
    guard let relocation, relocation.phase != .copying else { return channels.contains(slot) }
    return SlotSpace.isPrivate(slot)
  }

  /// Whether the tenant's rows in this slot are an unfinished copy, or wait to be erased.
  public func hasSpareRows(in slot: UInt16) -> Bool {
    guard let relocation, relocation.phase != .done else { return false }
    return relocation.hasMoved
      ? relocation.substitutes[slot] != nil : SlotSpace.isPrivate(slot) && !channels.contains(slot)
  }
}

extension ChannelID {
  /// Returns the id that the channel has in a substitute of its slot.
  public func moved(to substitute: UInt16) -> ChannelID {
    ChannelID(high: SlotSpace.move(high, to: substitute), low: low)
  }
}
