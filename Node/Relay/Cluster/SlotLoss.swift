import Base
import Engine
import Loop
import Report
import Ring
import Store

/// Why messages of a slot may be lost.
enum SlotLossReason: String, Sendable {
  /// The data directory was put back from a backup.
  case restored
  /// An operator accepted a directory that is empty, or older than what this node had.
  case accepted
  /// An operator has the node go on without the end of its log (`archive.accept_torn_tail`).
  case tornTail = "torn tail"
  /// An operator gave the slot's last owner up.
  case ownerGone = "owner gone"
  /// The slot came by the map, and what it had did not come with it.
  case notCopied = "not copied"
}

/// Rows about lost disks: where the channels of a slot go on since (`SlotLossRow`, beside the
/// slot's other rows), and in table `meta`:
///
///     lh   the highest base that this node has heard of, on any node: u64
struct SlotLossRows {
  let store: Store

  static let highestKey = Array("lh".utf8)
  static let everySlot = (0..<UInt16(1 << Limits.slotBits)).map(\.self)

  /// Where channels of slots that lost messages go on.
  func bases() throws(Fault) -> [UInt16: UInt64] {
    var bases: [UInt16: UInt64] = [:]
    for row in try store.rows(.state, prefix: [StateKind.base]) {
      guard let slot = SlotLossRow.slot(ofKey: row.key) else { continue }
      bases[slot] = try Self.read(row.value, slot).base
    }
    return bases
  }

  /// nil: nothing of the slot is known to be lost.
  func loss(of slot: UInt16) throws(Fault) -> SlotLossRow? {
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
  func highest() throws(Fault) -> UInt64 {
    guard let value = try store.get(.meta, key: Self.highestKey) else { return 0 }
    guard value.count == 8 else { throw Fault(.damaged, "the row of the highest base") }
    return UInt64(bigEndianBytes: value)
  }

  static func put(highest: UInt64, into set: inout WriteSet) {
    set.put(.meta, key: highestKey, value: bigEndianBytes(highest))
  }

  /// Puts the loss of these slots, at a base above every one that is known. `steps`: so many multiples behind the highest.
  /// - Returns: the base.
  func put(
    _ slots: [UInt16], _ why: SlotLossReason, steps: UInt64 = 1, at wall: Instant,
    into set: inout WriteSet
  ) throws(Fault) -> UInt64 {
    let highest = try highest()
    let (stride, last) = (Limits.lossStride, Limits.maxSequence - Limits.lossStride)
    guard highest < last else { throw Fault(.internal, "no sequences are left behind \(highest)") }
    let base = highest + min(max(steps, 1), (last - highest) / stride) * stride
    let row = SlotLossRow(base: base, wall: wall, why: why.rawValue).value
    for slot in slots { set.put(.state, key: SlotLossRow.key(slot), value: row) }
    Self.put(highest: base, into: &set)
    return base
  }
}

extension NodeHost {
  /// Messages of these slots may be lost with a disk: this is kept, and their channels go on at the next multiple of
  /// `Limits.lossStride`, so that no sequence ever means two messages; readers hear of it. Before the slots are served. Waits
  /// for the disk: on no loop but the cluster's.
  func receiveLoss(of slots: [UInt16], why: SlotLossReason) throws(Fault) {
    if slots.isEmpty { return }
    var set = WriteSet()
    let base = try putLoss(of: slots, why, into: &set)
    try store.write(set, synced: true)
    passLoss(of: slots, why, base: base)
  }

  /// Puts the loss with what else is to be written.
  /// - Returns: where the slots' channels go on; for `passLoss`, once it is written.
  func putLoss(
    of slots: [UInt16], _ why: SlotLossReason, into set: inout WriteSet
  ) throws(Fault) -> UInt64 {
    let base = try SlotLossRows(store: store).put(slots, why, at: Timestamp.now(), into: &set)
    highestBase.change { $0 = max($0, base) }
    return base
  }

  /// The highest base that another node knows of. Waits for the disk.
  /// - Returns: the highest that was known here.
  @discardableResult
  func note(highest: UInt64) throws(Fault) -> UInt64 {
    let known = highestBase.value
    if highest <= known { return known }
    guard highest < Limits.maxSequence else { throw Fault(.badRequest, "base \(highest)") }
    var set = WriteSet()
    SlotLossRows.put(highest: highest, into: &set)
    try store.write(set, synced: true)
    highestBase.change { $0 = max($0, highest) }
    return known
  }

  /// The rows are written: tells the engines.
  func passLoss(of slots: [UInt16], _ why: SlotLossReason, base: UInt64) {
    log.warn(
      "messages of some slots may be lost: their channels go on behind all that they had",
      ["slots": .of(slots.count), "why": .of(why.rawValue), "from_sequence": .of(base)])
    for shard in shards {
      let own = slots.filter { Int($0) % shardCount == shard.index }
      if own.isEmpty { continue }
      shard.loop.post {
        for slot in own { shard.engine.receiveLoss(slot: slot, base: base) }
      }
    }
  }
}

extension ClusterHost {
  /// Slots that a map gives to this node since an operator gave their last owner up: they begin without what that one had.
  /// Their loss is kept together with the map. Throws when it cannot be: the slots would then reuse sequences.
  func inheritLoss(
    _ map: RingMap, into set: inout WriteSet
  ) throws(Fault) -> (slots: [UInt16], base: UInt64)? {
    let before = self.map.value
    guard before.version > 0, before.slotCount == map.slotCount else { return nil }
    let slots = (0..<UInt16(clamping: map.slotCount)).filter { slot in
      let last = before.owner(of: slot)
      return map.owner(of: slot) == own && last != own && last != .none
        && map.node(last).map { $0.state == .gone } ?? true
    }
    if slots.isEmpty { return nil }
    return (slots, try node.putLoss(of: slots, .ownerGone, into: &set))
  }
}
