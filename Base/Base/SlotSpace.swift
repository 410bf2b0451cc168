/// Divides the high halves of channel ids among the slots, in ascending order. Stored data depends on this division.
///
/// A *hash slot*, 0 to 4,095, has the ids that begin with its 12 bits. A *private slot*, from 4,096, has those that begin with 48
/// one bits and then its index. No name hashes to such an id, so a private slot holds only what the ring's map places there.
///
/// The rows of private slots therefore form ranges of keys behind those of slot 4,095.
public enum SlotSpace {
  @inlinable public static var hashSlotCount: Int { 1 << 12 }
  /// Every slot's number is below this bound.
  @inlinable public static var slotCount: Int { 2 * hashSlotCount }
  @inlinable static var privateStart: UInt64 { 0xffff_ffff_ffff_0000 }
  /// The bits that tell the ids of one slot apart.
  @inlinable static var hashShift: UInt64 { 52 }
  @inlinable static var privateShift: UInt64 { 4 }

  @inlinable public static func isPrivate(_ slot: UInt16) -> Bool { Int(slot) >= hashSlotCount }

  @inlinable public static func slot(of high: UInt64) -> UInt16 {
    if high < privateStart { return UInt16(truncatingIfNeeded: high >> hashShift) }
    return UInt16(hashSlotCount) + UInt16(truncatingIfNeeded: high) >> privateShift
  }

  /// Returns the high half for a name's hash. XXH64 can be inverted, so a name could be made up to reach a private slot.
  public static func high(ofHash hash: UInt64) -> UInt64 {
    hash < privateStart ? hash : hash - 1 << 16
  }

  /// Returns the high half in `slot` that shares the most bits with `high`.
  public static func move(_ high: UInt64, to slot: UInt16) -> UInt64 {
    guard isPrivate(slot) else {
      return Self.high(ofHash: UInt64(slot) << hashShift | high & (1 << hashShift - 1))
    }
    let index: UInt64 = UInt64(Int(slot) - hashSlotCount)
    return privateStart | index << privateShift | high & (1 << privateShift - 1)
  }

  /// Returns the bytes that sort before all ids of the slot, and behind those of lower slots.
  public static func firstKey(of slot: UInt16) -> [UInt8] {
    Array(bigEndianBytes(move(0, to: slot)).prefix(isPrivate(slot) ? 8 : 2))
  }

  /// Returns the slot of bytes that begin with an id, or with a `firstKey`.
  @inlinable public static func slot(ofKey key: some Sequence<UInt8>) -> UInt16 {
    var high: UInt64 = 0
    var shift: UInt64 = 64
    for byte in key {
      shift -= 8
      high |= UInt64(byte) << shift
      if shift == 0 { break }
    }
    return slot(of: high)
  }
}
