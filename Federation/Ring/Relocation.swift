internal import Base

/// The move of a bound tenant's rows out of its hash slots, which other names share.
/// Each gets a private slot as its *substitute*.
///
/// Only `frozen` can be taken back. The hash slots have the valid rows up to that phase, and the substitutes after it.
///
/// While the tenant is frozen, its streams close with `unavailable` and its API calls wait. If a node fails then, the tenant
/// is served as before and the copy begins again, so only a metadata store that is down prolongs the freeze. A channel that
/// was deleted before the binding, and is opened again afterwards, may begin at sequence 1.
public struct Relocation: Hashable, Sendable {
  public enum Phase: UInt8, Sendable {
    /// The tenant is served from its hash slots, while its records are copied.
    case copying = 1
    /// The tenant's rows in its hash slots do not change, and the remaining rows are copied.
    case frozen
    /// The tenant is served from the substitutes, while its rows in the hash slots are deleted.
    case erasing
    case done
  }

  /// The substitute of each of the tenant's hash slots. Stored data depends on it.
  public let substitutes: [UInt16: UInt16]
  public internal(set) var phase: Phase
  /// The map's revision at which the phase began. It tells one freeze from the next.
  public internal(set) var since: UInt64
  /// An earlier version has kept the hash slots in the tenant's region. They stay there until the tenant's rows are erased.
  public internal(set) var pinsHashSlots: Bool

  /// Whether the substitutes have the valid rows.
  public var hasMoved: Bool { phase == .erasing || phase == .done }
}

// In bytes: u8 phase · u8 1 if it pins the hash slots · varint since · for each hash slot, ascending: u16 substitute.
// A binding without a relocation has the one byte 0.
extension Relocation {
  static func write(_ relocation: Relocation?, to out: inout ByteWriter) {
    guard let relocation else { return out.append(0) }
    out.put(relocation.phase.rawValue, UInt8(relocation.pinsHashSlots ? 1 : 0))
    out.append(varint: relocation.since)
    for (_, substitute) in relocation.substitutes.sorted(by: { $0.key < $1.key }) {
      out.append(bigEndian: substitute)
    }
  }

  static func read(of slots: [UInt16], from r: inout ByteReader, slotCount: Int) throws
    -> Relocation?
  {
    let first = try r.byte()
    if first == 0 { return nil }
    let pins = try r.byte()
    guard let phase = Phase(rawValue: first), pins <= 1 else { throw RingCodecError.damaged }
    let since = try r.varint()
    var substitutes: [UInt16: UInt16] = [:]
    var taken = Set(slots)
    for slot in slots where !SlotSpace.isPrivate(slot) {
      let substitute = try r.bigEndian(UInt16.self)
      guard SlotSpace.isPrivate(substitute), Int(substitute) < slotCount,
        taken.insert(substitute).inserted
      else { throw RingCodecError.damaged }
      substitutes[slot] = substitute
    }
    return Relocation(
      substitutes: substitutes, phase: phase, since: since, pinsHashSlots: pins == 1)
  }
}
