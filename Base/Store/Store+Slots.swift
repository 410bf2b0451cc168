public import Base

// Everything that belongs to a slot stands in ranges of keys: records under channel ids that begin with the slot's number,
// the slot's log under the number itself, and rows with a kind before such an id.

/// Where rows of a slot stand: keys `from ..< to`.
public struct SlotRange: Sendable, Equatable {
  public var table: Table
  public var from: [UInt8]
  public var to: [UInt8]

  public init(_ table: Table, from: [UInt8], to: [UInt8]) {
    self.table = table
    self.from = from
    self.to = to
  }

  /// Keys that begin with `prefix` and then an id in the slot.
  public init(_ table: Table, prefix: [UInt8] = [], slot: UInt16) {
    let count: Int = SlotSpace.slotCount
    invariant(Int(slot) < count, "slot \(slot)")
    self.table = table
    from = prefix + SlotSpace.firstKey(of: slot)
    // The bound behind the last slot is longer than any key.
    let isLast: Bool = Int(slot) == count - 1
    to = prefix + (isLast ? [UInt8](repeating: 0xff, count: 64) : SlotSpace.firstKey(of: slot + 1))
  }

  /// The slot's log.
  public init(logOf slot: UInt16) {
    table = .slots
    from = bigEndianBytes(slot)
    to = bigEndianBytes(slot) + [UInt8](repeating: 0xff, count: 9)
  }
}

/// An entry of a slot's log with the record that it names.
public struct SlotLogRow: Sendable, Equatable {
  public var index: UInt64
  /// Key of a record: channel id (16), first sequence (8).
  public var key: [UInt8]
  /// nil: the record was deleted since, or the entry tells of a whole channel's deletion.
  public var record: [UInt8]?
}

extension Store {
  /// The last index of a slot's log that is written; 0: none.
  public func slotHead(_ slot: UInt16) throws(Fault) -> UInt64 {
    let key = bigEndianBytes(slot) + bigEndianBytes(UInt64.max)
    do throws(Fault) {
      guard let row = try lastRow(.slots, atOrBefore: key, prefix: 2) else { return 0 }
      return try Store.logIndex(row.key)
    } catch {
      // The index of runs knows the last key of one that cannot be read.
      var end: [UInt8]?
      try database.eachPiece(.slots, from: bigEndianBytes(slot), to: key) { piece in
        end = piece.end
        return true
      }
      guard error.code == .damaged, let end, end.last == 0 else { throw error }
      return try Store.logIndex(end.dropLast())
    }
  }

  private static func logIndex(_ key: [UInt8]) throws(Fault) -> UInt64 {
    guard key.count == 10 else { throw Fault(.damaged, "a slot row of \(key.count) bytes") }
    return UInt64(bigEndianBytes: key[2...])
  }

  /// The entries `from ... through` of a slot's log with their records, as they are now, until about `limitBytes` (one at
  /// least). Indexes without an entry were dropped by retention. Blocks on the disk: inside `read`.
  /// - Returns: the entries, and the index that they reach: `through` when that is all.
  public func slotLog(
    _ slot: UInt16, from: UInt64, through: UInt64, limitBytes: Int
  ) throws(Fault) -> (rows: [SlotLogRow], through: UInt64) {
    invariant(from > 0 && from <= through, "log entries \(from) to \(through)")
    let end = through == .max ? nil : bigEndianBytes(slot) + bigEndianBytes(through + 1)
    var entries: [Row] = []
    // A key costs little: more of them than a page can hold are not read.
    try scan(
      .slots, from: bigEndianBytes(slot) + bigEndianBytes(from),
      to: end ?? SlotRange(logOf: slot).to, limitBytes: max(limitBytes, 1)
    ) { key, value in
      entries.append(Row(key: [UInt8](key), value: [UInt8](value)))
      return true
    }
    var rows: [SlotLogRow] = []
    var bytes = 0
    var records = RecordPrefetch(self, keys: entries.lazy.map(\.value))
    for entry in entries {
      let index = try Store.logIndex(entry.key)
      let record = try records.record(entry.value)
      rows.append(SlotLogRow(index: index, key: entry.value, record: record))
      bytes += 48 + (record?.count ?? 0)
      if bytes >= limitBytes, index < through { return (rows, index) }
    }
    // The scan may have ended at its own bound.
    var keys = 0
    for entry in entries { keys += entry.key.count + entry.value.count }
    if keys >= max(limitBytes, 1), let last = rows.last { return (rows, last.index) }
    return (rows, through)
  }

  /// Bytes of the records of entries `from ... through` of a slot's log; nil: more than `limitBytes`. Blocks on the disk:
  /// inside `read`.
  public func slotLogBytes(
    _ slot: UInt16, from: UInt64, through: UInt64, limitBytes: UInt64
  ) throws(Fault) -> UInt64? {
    invariant(from > 0 && from <= through && through < .max, "entries \(from) to \(through)")
    var keys: [[UInt8]] = []
    try scan(
      .slots, from: bigEndianBytes(slot) + bigEndianBytes(from),
      to: bigEndianBytes(slot) + bigEndianBytes(through + 1)
    ) { _, value in
      keys.append([UInt8](value))
      return true
    }
    var bytes: UInt64 = 0
    var records = RecordPrefetch(self, keys: keys)
    for key in keys {
      bytes += UInt64(try records.record(key)?.count ?? 0)
      if bytes > limitBytes { return nil }
    }
    return bytes
  }

  /// Adds the deletion of every row that these ranges have now. Blocks on the disk: inside `read`. Nobody may write into the
  /// ranges until `set` is written: rows that come meanwhile may stay.
  ///
  /// A few rows are named one by one, and a range without any costs nothing: as long as RocksDB has the deletion of a whole
  /// range in memory, it steps over each row under it in every read that comes near, whatever bounds the read has, and each
  /// such deletion makes reads of its table slower. With range deletions alone, finding the heads of empty slots took most of a
  /// node's processor time after a few thousand moves.
  /// - Returns: whether a range is deleted as a whole: then `flush` soon.
  @discardableResult
  public func delete(_ ranges: [SlotRange], into set: inout WriteSet) -> Bool {
    var isWhole = false
    for range in ranges {
      var keys: [[UInt8]] = []
      var bytes = 0
      // A range that cannot be read is deleted all the same, as a whole.
      var isFew = true
      do throws(Fault) {
        try scan(range.table, from: range.from, to: range.to) { key, value in
          bytes += key.count + value.count
          isFew = keys.count < Limits.deleteRows && bytes <= Limits.deleteBytes
          if isFew { keys.append([UInt8](key)) }
          return isFew
        }
      } catch { isFew = false }
      if isFew {
        for key in keys { set.delete(range.table, key: key) }
      } else {
        set.deleteRange(range.table, from: range.from, to: range.to)
        isWhole = true
      }
    }
    return isWhole
  }

  /// Rows of a range behind `after` (nil: from its begin), about `limitBytes` of them; empty at its end.
  public func rows(
    in range: SlotRange, after: [UInt8]? = nil, limitBytes: Int
  ) throws(Fault) -> [Row] {
    // The least key behind another is that one with a zero.
    try rows(
      range.table, from: after.map { $0 + [0] } ?? range.from, to: range.to,
      limitBytes: limitBytes)
  }
}
