package import Base
package import Engine
package import Store

/// Why messages of a slot may be lost.
package enum SlotLossReason: String, Sendable {
  /// The data directory was restored from a backup.
  case restored
  /// An operator has kept a backup, and dropped newer replicas.
  case rolledBack = "rolled back"
  /// An operator accepted a directory that is empty, or older than what this node had.
  case accepted
  /// An operator has the node go on without the end of its log (`archive.accept_torn_tail`).
  case tornTail = "torn tail"
  /// The slot has come from another owner by an unclean election.
  case ownerGone = "owner gone"
  /// The owner started after a crash, and could not prove from its followers that its disk has every acknowledged message.
  case unverified
  /// The slot came by the map, and what it had did not come with it.
  case notCopied = "not copied"
}

/// Rows about lost disks: where the channels of a slot go on since (`SlotLossRow`, beside the
/// slot's other rows), and in table `meta`:
///
///     lh   the highest base that this node has heard of, on any node: u64
package struct SlotLossRows {
  package let store: Store

  static let highestKey = Array("lh".utf8)
  package static let everySlot = (0..<UInt16(1 << Limits.slotBits)).map(\.self)

  /// Where channels of slots that lost messages go on.
  package func bases() throws(Fault) -> [UInt16: UInt64] {
    var bases: [UInt16: UInt64] = [:]
    for row in try store.rows(.state, prefix: [StateKind.base]) {
      guard let slot = SlotLossRow.slot(ofKey: row.key) else { continue }
      bases[slot] = try Self.read(row.value, slot).base
    }
    return bases
  }

  /// nil: nothing of the slot is known to be lost.
  package func loss(of slot: UInt16) throws(Fault) -> SlotLossRow? {
    guard let value = try store.get(.state, key: SlotLossRow.key(slot)) else { return nil }
    return try Self.read(value, slot)
  }

  private static func read(_ value: [UInt8], _ slot: UInt16) throws(Fault) -> SlotLossRow {
    guard let row = try? SlotLossRow(decoding: value) else {
      throw Fault(.damaged, "the row that says where slot \(slot) goes on cannot be read")
    }
    return row
  }

  /// The highest base known, here and on other nodes.
  package func highest() throws(Fault) -> UInt64 {
    guard let value = try store.get(.meta, key: Self.highestKey) else { return 0 }
    guard value.count == 8 else { throw Fault(.damaged, "the row of the highest base") }
    return UInt64(bigEndianBytes: value)
  }

  package static func put(highest: UInt64, into set: inout WriteSet) {
    set.put(.meta, key: highestKey, value: bigEndianBytes(highest))
  }

  /// Takes so many further bases for used, or half of those that are left.
  package func skip(_ count: UInt64, into set: inout WriteSet) throws(Fault) {
    let highest = try highest()
    let left = (Limits.maxSequence - min(highest, Limits.maxSequence)) / Limits.lossStride
    Self.put(highest: highest + min(count, left / 2) * Limits.lossStride, into: &set)
  }

  /// Puts the loss of these slots. Only `NewBase` calls it.
  package static func put(
    _ slots: [UInt16], _ why: SlotLossReason, base: UInt64, at wall: Instant,
    into set: inout WriteSet
  ) throws(Fault) {
    guard base < Limits.maxSequence else {
      throw Fault(.internal, "no sequences are left behind \(base)")
    }
    let row = SlotLossRow(base: base, wall: wall, why: why.rawValue).value
    for slot in slots { set.put(.state, key: SlotLossRow.key(slot), value: row) }
  }

  package init(store: Store) { self.store = store }
}
