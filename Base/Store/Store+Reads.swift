public import Base
internal import CRocksDB
internal import CRocksReads
internal import NodeLog
internal import Runs

extension Store {
  /// The value under a key, nil when there is none.
  public func get(_ table: Table, key: [UInt8]) throws(Fault) -> [UInt8]? {
    let isPacked = key.withUnsafeBytes { Packing.shared(table, $0) != nil }
    while true {
      // The log first: a row that is settled meanwhile is then found twice, not nowhere.
      let unflushed = log.unflushed
      for segment in unflushed.segments {
        switch segment.look(table, key) {
        case .value(let value): return value
        case .deleted: return nil
        case .nothing: break
        }
      }
      do throws(RocksError) {
        if let value = try database.value(table, key: key) { return value }
      } catch {
        throw error.fault(in: table)
      }
      if !isPacked { return nil }
      if let value = try packedValue(table, key) { return value }
      // A newer row may have left a run after RocksDB was looked at, and before the run was.
      if log.isCurrent(unflushed) { return nil }
    }
  }

  /// The value under a key if the log still has it in memory. Never blocks on the disk.
  public func recent(_ table: Table, key: [UInt8]) -> [UInt8]? {
    for segment in log.unflushed.segments {
      switch segment.look(table, key) {
      case .value(let value): return value
      case .deleted: return nil
      case .nothing: break
      }
    }
    return nil
  }

  /// The value of a row in a run.
  private func packedValue(_ table: Table, _ key: [UInt8]) throws(Fault) -> [UInt8]? {
    var value: [UInt8]?
    var tries = 0
    while true {
      do throws(Fault) {
        try database.eachPiece(table, from: key, to: key + [0]) { (piece) throws(Fault) in
          let run = try runs.run(piece.place)
          let at = run.first(atOrAfter: key)
          if at < run.count, !piece.isDeleted(at), run.key(at) == key {
            value = run.withValue(at) { [UInt8]($0) }
          }
          return false
        }
        return value
      } catch {
        // The row moved to another file meanwhile.
        guard error.code == .notFound, tries < Store.mostMoves else { throw error }
        tries += 1
      }
    }
  }

  /// Calls `body` with every row of `from ..< to` in key order (`reverse`: from the last down) until it
  /// returns false or keys and values passed `limitBytes` (at least one row is given). `to` nil: the end
  /// of the table. The pointers die with each call. `bulk`: for long scans, leaves the caches
  /// alone. A damaged block ends the scan with a fault, after the rows before it; also one that holds deleted
  /// rows only.
  public func scan(
    _ table: Table, from: [UInt8] = [], to: [UInt8]? = nil, limitBytes: Int = .max,
    reverse: Bool = false, bulk: Bool = false,
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
  ) throws(Fault) {
    var from = from
    var to = to
    var bytes = 0
    // The last row that was given.
    var last: [UInt8]?
    var tries = 0
    var goesOn = true
    while goesOn {
      do throws(Fault) {
        var rows = try LayeredScan(
          self, table, from: from, to: to, isReverse: reverse, bulk: bulk)
        while goesOn {
          let hasRow = try rows.next { key, value in
            tries = 0
            bytes += key.count + value.count
            last = [UInt8](key)
            goesOn = body(key, value) && bytes < limitBytes
          }
          if !hasRow { return }
        }
        return
      } catch {
        // A file whose rows moved to another one meanwhile: they are found there.
        guard error.code == .notFound, tries < Store.mostMoves else { throw error }
        tries += 1
        guard let last else { continue }
        if reverse { to = last } else { from = last + [0] }
      }
    }
  }

  /// How often the file of a scan's next rows may have gone before the scan fails.
  private static let mostMoves = 16

  /// As `scan`, copied.
  public func rows(
    _ table: Table, from: [UInt8] = [], to: [UInt8]? = nil, limitBytes: Int = .max,
    reverse: Bool = false
  ) throws(Fault) -> [Row] {
    var rows: [Row] = []
    try scan(table, from: from, to: to, limitBytes: limitBytes, reverse: reverse) { key, value in
      rows.append(Row(key: [UInt8](key), value: [UInt8](value)))
      return true
    }
    return rows
  }

  /// Every row whose key begins with `prefix`.
  public func rows(
    _ table: Table, prefix: [UInt8], limitBytes: Int = .max
  ) throws(Fault) -> [Row] {
    try rows(table, from: prefix, to: Store.after(prefix: prefix), limitBytes: limitBytes)
  }

  /// The last row at or before `key` whose key has the first `prefix` bytes of `key`.
  public func lastRow(
    _ table: Table, atOrBefore key: [UInt8], prefix: Int
  ) throws(Fault) -> Row? {
    invariant(prefix >= 0 && prefix <= key.count, "prefix of \(prefix) in a key of \(key.count)")
    var found: Row?
    try scan(table, from: Array(key[..<prefix]), to: key + [0], reverse: true) { key, value in
      found = Row(key: [UInt8](key), value: [UInt8](value))
      return false
    }
    return found
  }

  /// Rows of table `records` of one channel, from the record that holds sequence `from` (or, when `from`
  /// is behind the last record, that one), about `limitBytes` of them; empty when there are none.
  public func records(
    of channel: ChannelID, from: UInt64, limitBytes: Int
  ) throws(Fault) -> [Row] {
    let wanted = channel.bytes + bigEndianBytes(from)
    let end = channel.bytes + bigEndianBytes(UInt64.max)
    // A record stands under its first sequence, and a cursor mostly asks for just that. Going forwards
    // touches no block of the neighbours, so that their damage is not ours.
    let rows = try rows(.records, from: wanted, to: end, limitBytes: limitBytes)
    if from <= 1 || rows.first?.key == wanted { return rows }
    // Else the record holding `from` is before it.
    guard let holder = try lastRow(.records, atOrBefore: wanted, prefix: 16) else { return rows }
    let size = holder.key.count + holder.value.count
    if size >= limitBytes { return [holder] }
    var left = limitBytes - size
    return [holder]
      + rows.prefix { row in
        defer { left -= row.key.count + row.value.count }
        return left > 0
      }
  }

  /// Reads the records of a channel behind a key into memory, about so many bytes, for a reader who is about to want them.
  /// Unsettled records are in memory already.
  public func readAhead(of channel: ChannelID, behind key: [UInt8], bytes: Int) {
    let end = channel.bytes + bigEndianBytes(UInt64.max)
    let pieces = Cursor(pieces: database, .records)
    var left = bytes
    do throws(Fault) {
      try pieces.seekPiece(RunPiece.key(.records, key + [0]))
      while left > 0, try pieces.hasRow() {
        let piece = try RunPiece(key: pieces.key, value: pieces.value)
        guard piece.low.lexicographicallyPrecedes(end) else { return }
        if key.lexicographicallyPrecedes(piece.end) {
          runs.readAhead(piece.place)
          left -= Int(piece.place.bytes)
        }
        pieces.next()
      }
    } catch {
      // Damage is told to the reader who meets it.
      return
    }
  }

  /// The least key above every key that begins with `prefix`; nil when there is none.
  public static func after(prefix: [UInt8]) -> [UInt8]? {
    var key = prefix
    while let last = key.popLast() {
      if last < 0xff {
        key.append(last + 1)
        return key
      }
    }
    return nil
  }
}

extension Database {
  func value(_ table: Table, key: [UInt8]) throws(RocksError) -> [UInt8]? {
    try look(table, key: key) { [UInt8]($0) }
  }

  /// Bytes of a value.
  func size(_ table: Table, key: [UInt8]) throws(RocksError) -> Int? {
    try look(table, key: key) { $0.count }
  }

  private func look<T>(
    _ table: Table, key: [UInt8], _ body: (UnsafeRawBufferPointer) -> T
  ) throws(RocksError) -> T? {
    guard has(table) else { return nil }
    let options = rocksdb_readoptions_create()!
    let failed = rocks_reads_failed()!
    let failedBefore = failed.pointee
    defer {
      rocksdb_readoptions_destroy(options)
      // Told by the error; a scan around this is not concerned.
      failed.pointee = failedBefore
    }
    let found = try checked { error in
      key.withUnsafeBytes {
        rocksdb_get_pinned_cf(handle, options, family(table), $0.chars, $0.count, error)
      }
    }
    guard let found else { return nil }
    defer { rocksdb_pinnableslice_destroy(found) }
    var count = 0
    let bytes = rocksdb_pinnableslice_value(found, &count)
    return body(UnsafeRawBufferPointer(start: bytes, count: count))
  }
}
