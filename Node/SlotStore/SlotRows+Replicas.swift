package import Base
import Digest
import Engine
package import Store
import Token

// Rows of slots as copies on other nodes have them.
extension SlotRows {
  /// Kinds of rows in tables `state` and `tokens` that go with a slot. Grants do not: every node has them all.
  private static let replicatedKinds: (state: [UInt8], tokens: [UInt8]) = (
    stateKinds + [StateKind.base, StateKind.producer], TokenRows.kinds
  )

  /// The slot that a row belongs to; nil: none, or it is on every node.
  @inline(__always)
  package static func slot(of table: Table, _ key: UnsafeRawBufferPointer) -> UInt16? {
    switch table {
    case .records:
      guard key.count >= 2 else { return nil }
      return unsafe SlotSpace.slot(ofKey: key)
    case .slots:
      guard key.count >= 2 else { return nil }
      return unsafe UInt16(key[0]) << 8 | UInt16(key[1])
    case .state, .tokens:
      guard key.count >= 3 else { return nil }
      let kinds = table == .state ? replicatedKinds.state : replicatedKinds.tokens
      guard unsafe kinds.contains(key[0]) else { return nil }
      return unsafe SlotSpace.slot(ofKey: key[1...])
    case .meta, .registry: return nil
    }
  }

  /// Returns the slots whose rows a write changes.
  package static func slots(of set: WriteSet) -> [UInt16] {
    var found: Set<UInt16> = []
    unsafe set.forEach { _, table, key, _ in
      if let slot = unsafe slot(of: table, key) { found.insert(slot) }
    }
    return Array(found)
  }

  /// Whether the deletion of a range stays among one kind of rows of one slot.
  package static func holds(
    _ slot: UInt16, _ table: Table, from: UnsafeRawBufferPointer, to: UnsafeRawBufferPointer
  ) -> Bool {
    let (from, to) = unsafe ([UInt8](from), [UInt8](to))
    return all(slot).contains {
      $0.table == table && $0.holds(from) && !$0.to.lexicographicallyPrecedes(to)
    }
  }

  /// Whether a row can have a key of this length.
  @inline(__always) package static func isLong(_ table: Table, _ key: UnsafeRawBufferPointer)
    -> Bool
  {
    switch table {
    case .records: key.count == 24
    case .slots: key.count == 10
    case .state: unsafe key.count >= 17 || SlotLossRow.slot(ofKey: [UInt8](key)) != nil
    case .tokens: key.count >= 9
    case .meta, .registry: false
    }
  }

  /// The slots that have any row here that a copy would have; usage apart, which every node counts. Blocks on the disk.
  static func used(in store: Store) throws(Fault) -> Set<UInt16> {
    try used(of: Array(0..<UInt16(SlotSpace.slotCount)), in: store)
  }

  /// The same, among these slots. One read passes over all empty slots up to the next used one.
  package static func used(of slots: [UInt16], in store: Store) throws(Fault) -> Set<UInt16> {
    let asked = slots.sorted()
    var found: Set<UInt16> = []
    func range(_ table: Table, _ kind: [UInt8], _ slot: UInt16) -> SlotRange {
      table == .slots ? SlotRange(logOf: slot) : SlotRange(table, prefix: kind, slot: slot)
    }
    func undecided() -> [UInt16] { asked.filter { !found.contains($0) } }
    func look(_ table: Table, _ kind: [UInt8]) throws(Fault) {
      do throws(Fault) { try skim(table, kind) } catch {
        guard error.code == .damaged else { throw error }
        // Damage in one slot must not keep the other slots from having copies.
        for slot in undecided() {
          if try hasRows(range(table, kind, slot), in: store) { found.insert(slot) }
        }
      }
    }
    func skim(_ table: Table, _ kind: [UInt8]) throws(Fault) {
      var left = undecided()[...]
      while let first = left.first, let last = left.last {
        let from = range(table, kind, first).from
        let to = range(table, kind, last).to
        guard let row = try store.rows(table, from: from, to: to, limitBytes: 1).first,
          let slot = unsafe row.key.withUnsafeBytes({ unsafe SlotRows.slot(of: table, $0) })
        else { return }
        left = left.drop { $0 < slot }
        if left.first == slot { found.insert(left.removeFirst()) }
      }
    }
    try look(.slots, [])
    try look(.records, [])
    for kind in replicatedKinds.state { try look(.state, [kind]) }
    for kind in replicatedKinds.tokens where kind != UsageRow.kind { try look(.tokens, [kind]) }
    return found
  }

  /// Whether a range has rows, damaged rows included.
  private static func hasRows(_ range: SlotRange, in store: Store) throws(Fault) -> Bool {
    do throws(Fault) { return try !store.rows(in: range, limitBytes: 1).isEmpty } catch {
      guard error.code == .damaged else { throw error }
      return true
    }
  }

  /// Tells an entry of a slot's log from another with its index, as another owner may have written. 0: there is no such entry.
  package static func mark(_ slot: UInt16, _ index: UInt64, in store: Store) throws(Fault) -> UInt64
  {
    guard index > 0,
      let entry = try store.slotLog(slot, from: index, through: index, limitBytes: 1).rows.first
    else { return 0 }
    // The key alone would not do: after a power cut an owner gives the same sequences to other messages.
    return xxh3_128(entry.key + (entry.record ?? [])).low | 1
  }

  // MARK: at the owner

  /// Operations that write the slot's log behind an index, about `limitBytes` of it. `isNear`: that is all there is now.
  package static func log(
    _ slot: UInt16, after: UInt64, limitBytes: Int, in store: Store
  ) throws(Fault) -> (rows: [UInt8], through: UInt64, isNear: Bool) {
    let head = try store.slotHead(slot)
    if head <= after { return ([], after, true) }
    let page = try store.slotLog(slot, from: after + 1, through: head, limitBytes: limitBytes)
    var set = WriteSet()
    put(
      slot,
      page.rows.map { SlotMoveCall.LogRow(index: $0.index, key: $0.key, record: $0.record) },
      into: &set)
    return (set.bytes, page.through, page.through >= head)
  }

  /// Operations that write all that there is beside the log, in pieces. The first piece also deletes log entries that retention
  /// has dropped here. `isFresh`: rows that answer retries of dropped messages, too.
  package static func state(
    _ slot: UInt16, isFresh: Bool, pieceBytes: Int, in store: Store
  ) throws(Fault) -> [[UInt8]] {
    var pieces: [[UInt8]] = []
    var set = WriteSet()
    func put(_ table: Table, _ row: Row) {
      set.put(table, key: row.key, value: row.value)
      if set.bytes.count >= pieceBytes {
        pieces.append(set.bytes)
        set = WriteSet()
      }
    }
    for range in sealed(slot) {
      for row in try store.rows(in: range, limitBytes: .max) { put(range.table, row) }
    }
    if isFresh {
      for (channel, first) in try oldest(slot, in: store) where first > 1 {
        for row in try leftovers(of: channel, before: first, in: store) { put(.state, row) }
      }
    }
    if !set.isEmpty || pieces.isEmpty { pieces.append(set.bytes) }
    return pieces
  }

  /// An operation that deletes the entries of a slot's log before the first one that there is.
  package static func floor(_ slot: UInt16, in store: Store) throws(Fault) -> [UInt8] {
    let first = try store.rows(in: SlotRange(logOf: slot), limitBytes: 1).first
    let next = try store.slotHead(slot) + 1
    var set = WriteSet()
    set.deleteRange(
      .slots, from: SlotRow.key(slot, 0), to: first?.key ?? SlotRow.key(slot, next))
    return set.bytes
  }

  // MARK: at a follower that becomes the owner

  /// Deletes records that came ahead of their channels' heads: the copy is then as it was at one moment. Blocks on the disk.
  package static func cutToHeads(_ slot: UInt16, in store: Store, into set: inout WriteSet)
    throws(Fault)
  {
    var ranges: [SlotRange] = []
    var heads: Set<ChannelID> = []
    var last: [(ChannelID, UInt64)] = []
    try eachHead(slot, in: store) { id, head in
      heads.insert(id)
      last.append((id, head.last))
      ranges.append(
        SlotRange(.records, from: RecordKey.key(id, head.last + 1), to: RecordKey.key(id, .max)))
    }
    // Channels that have no head yet have records only.
    var from = SlotRange(.records, slot: slot).from
    let end = SlotRange(.records, slot: slot).to
    while let row = try store.rows(.records, from: from, to: end, limitBytes: 1).first {
      guard let id = RecordKey.parse(row.key)?.channel else { break }
      let range = SlotRange(.records, from: RecordKey.key(id, 0), to: RecordKey.key(id, .max))
      if !heads.contains(id) { ranges.append(range) }
      from = range.to + [0]
    }
    store.delete(ranges, into: &set)
    // A message that is cut off is no duplicate when it comes again.
    for (id, last) in last {
      let prefix = StateKind.prefix(StateKind.producer, id)
      var late: [[UInt8]] = []
      try unsafe store.scan(.state, from: prefix, to: Store.after(prefix: prefix), bulk: true) {
        key, value in
        if let end = unsafe SlotRecord.lastSequence(ofProducerRow: [UInt8](value)), end > last {
          unsafe late.append([UInt8](key))
        }
        return true
      }
      for key in late { set.delete(.state, key: key) }
    }
  }

  /// In table `meta`: the row about a replica here has this, and the slot.
  package static let replicaPrefix = Array("cc".utf8)

  /// Slots of which a data directory has copies. Blocks on the disk.
  package static func replicaSlots(in store: Store) throws(Fault) -> Set<UInt16> {
    Set(
      try store.rows(.meta, prefix: replicaPrefix).filter { $0.key.count == 4 }
        .map { UInt16(bigEndianBytes: $0.key[2...]) })
  }
}
