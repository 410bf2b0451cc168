internal import Base
internal import NodeLog
internal import Runs

/// The rows of a table in order, from where they stand: segments of the log that are not settled, RocksDB, and runs.
///
/// The newest of rows with one key counts, and a deletion hides what is older. Rows that are written during the scan may be in
/// it; a row that is in it is not older than one that was written before it and missing.
struct LayeredScan: ~Copyable {
  let table: Table
  let isReverse: Bool
  /// The newest first.
  private var logs: [LogRows]
  private var rows: Cursor
  private var runs: RunRows?
  /// Where the last row was found.
  private var last: Source?

  init(
    _ store: Store, _ table: Table, from: [UInt8], to: [UInt8]?, isReverse: Bool, bulk: Bool
  ) throws(Fault) {
    self.table = table
    self.isReverse = isReverse
    // The log first: a row that is settled meanwhile is then found twice, not nowhere.
    var unflushed = store.log.unflushed
    rows = LayeredScan.rows(store, table, from, to, isReverse, bulk)
    runs = try LayeredScan.runs(store, table, from, to, isReverse, bulk)
    while !store.log.isCurrent(unflushed) {
      unflushed = store.log.unflushed
      rows = LayeredScan.rows(store, table, from, to, isReverse, bulk)
      runs = try LayeredScan.runs(store, table, from, to, isReverse, bulk)
    }
    logs = unflushed.segments.map { LogRows($0, table, from: from, to: to, isReverse: isReverse) }
  }

  private static func rows(
    _ store: Store, _ table: Table, _ from: [UInt8], _ to: [UInt8]?, _ isReverse: Bool, _ bulk: Bool
  ) -> Cursor {
    // Within one channel the prefix filter spares files that do not hold it.
    let onePrefix =
      !isReverse && table == .records && from.count >= 16
      && (to.map { to in to.count >= 16 && to[..<16] == from[..<16] } ?? false)
    let database = store.database
    let rows = Cursor(
      database, database.family(table), named: table, lower: from, upper: to, bulk: bulk,
      onePrefix: onePrefix)
    if isReverse { rows.seekToLast() } else { rows.seek(from) }
    return rows
  }

  private static func runs(
    _ store: Store, _ table: Table, _ from: [UInt8], _ to: [UInt8]?, _ isReverse: Bool, _ bulk: Bool
  ) throws(Fault) -> RunRows? {
    guard Packing.concerns(table, from: from, to: to) else { return nil }
    return try RunRows(
      store.database, store.runs, table, from: from, to: to, isReverse: isReverse, bulk: bulk)
  }

  private enum Source {
    case log(Int)
    case rows
    case runs
  }

  /// Calls `body` with the next row that there is; false at the end. Reads nothing behind that row.
  mutating func next(
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void
  ) throws(Fault) -> Bool {
    while true {
      try leaveLast()
      let hasRow = try rows.hasRow()
      var best: Source?
      var key = UnsafeRawBufferPointer(start: nil, count: 0)
      func isBetter(_ other: UnsafeRawBufferPointer) -> Bool {
        if best == nil { return true }
        let order = compareKeys(other, key)
        return isReverse ? order > 0 : order < 0
      }
      for index in logs.indices {
        guard let other = logs[index].current?.key else { continue }
        if isBetter(other) {
          best = .log(index)
          key = other
        }
      }
      if hasRow {
        let other = rows.key
        if isBetter(other) {
          best = .rows
          key = other
        }
      }
      if let runs, runs.isValid, runs.withKey({ isBetter($0) }) { best = .runs }
      if case .runs? = best, let runs, !runs.isRead {
        try runs.read()
        continue
      }
      last = best
      let isPresent: Bool
      switch best {
      case nil: return false
      case .log(let index):
        let operation = logs[index].current!
        isPresent = operation.kind == .put && !isDeleted(key, before: index)
        if isPresent { body(key, operation.value) }
      case .rows:
        isPresent = !isDeleted(key, before: logs.count)
        if isPresent { body(key, rows.value) }
      case .runs:
        let runs = runs!
        isPresent = runs.withKey { key in
          if isDeleted(key, before: logs.count) { return false }
          runs.withValue { body(key, $0) }
          return true
        }
      }
      if isPresent { return true }
    }
  }

  /// Goes on behind the row that was found last, and behind older ones with its key.
  private mutating func leaveLast() throws(Fault) {
    guard let last else { return }
    switch last {
    case .log(let index):
      let key = logs[index].current!.key
      if try rows.hasRow(), compareKeys(rows.key, key) == 0 { step() }
      try runs?.skip(key)
      // The segment keeps the key's bytes.
      for other in logs.indices
      where logs[other].current.map({ compareKeys($0.key, key) == 0 }) == true {
        logs[other].advance()
      }
    case .rows:
      try runs?.skip(rows.key)
      step()
    case .runs: try runs!.advance()
    }
    self.last = nil
  }

  private func step() { if isReverse { rows.previous() } else { rows.next() } }

  /// Whether a newer segment than the one with this index deletes a range that holds the key.
  private func isDeleted(_ key: UnsafeRawBufferPointer, before index: Int) -> Bool {
    for newer in 0..<index where logs[newer].deleted.holds(key) { return true }
    return false
  }
}

/// The rows of one segment within bounds, read in growing parts: an early end costs little.
private struct LogRows {
  private let segment: LogSegment
  private let table: Table
  private var from: [UInt8]
  private var to: [UInt8]?
  private let isReverse: Bool
  private var part = LogSegment.Part()
  private var at = 0
  private var count = 16

  init(_ segment: LogSegment, _ table: Table, from: [UInt8], to: [UInt8]?, isReverse: Bool) {
    self.segment = segment
    self.table = table
    self.from = from
    self.to = to
    self.isReverse = isReverse
    fill()
  }

  var deleted: KeyRanges { part.deleted }
  var current: LogOperation? { at < part.operations.count ? part.operations[at] : nil }

  private mutating func fill() {
    part = segment.part(table, from: from, to: to, count: count, isReverse: isReverse)
    at = 0
    count *= 8
  }

  mutating func advance() {
    let last = part.operations[at]
    at += 1
    guard at == part.operations.count, !part.isEnd else { return }
    if isReverse { to = [UInt8](last.key) } else { from = [UInt8](last.key) + [0] }
    fill()
  }
}

/// The rows of runs within bounds. A class, as a scan keeps it beside things that change.
///
/// A run is read only once one of its rows may be the next: until then the bounds of its piece stand for it. So a damaged run
/// hides no row before it.
private final class RunRows {
  private let files: RunFiles
  private let pieces: Cursor
  private let from: [UInt8]
  private let to: [UInt8]?
  private let isReverse: Bool
  private let bulk: Bool
  /// The piece that the next row is in; nil: there is no more.
  private var piece: RunPiece?
  private var run: Run?
  /// Rows of the run that are within the piece and the bounds.
  private var rows = 0..<0
  private var at = 0
  /// The key of the next row. Before the run is read: no row is before this key (backwards: at or behind it).
  private var key: [UInt8] = []

  init(
    _ database: Database, _ files: RunFiles, _ table: Table, from: [UInt8], to: [UInt8]?,
    isReverse: Bool, bulk: Bool
  ) throws(Fault) {
    self.files = files
    self.from = from
    self.to = to
    self.isReverse = isReverse
    self.bulk = bulk
    pieces = Cursor(pieces: database, table, bulk: bulk)
    if !isReverse {
      try pieces.seekPiece(RunPiece.key(table, from))
    } else if let to {
      pieces.seekBackwards(RunPiece.key(table, to))
    } else {
      pieces.seekToLast()
    }
    try findPiece()
  }

  var isValid: Bool { piece != nil }
  /// Whether `withKey` gives a row's key, and `withValue` its value.
  var isRead: Bool { run != nil }

  func withKey<R>(_ body: (UnsafeRawBufferPointer) -> R) -> R { key.withUnsafeBytes(body) }

  func withValue<R>(_ body: (UnsafeRawBufferPointer) -> R) -> R { run!.withValue(at, body) }

  /// Finds the piece from here on that may have rows within the bounds.
  private func findPiece() throws(Fault) {
    piece = nil
    run = nil
    while try pieces.hasRow() {
      let piece = try RunPiece(key: pieces.key, value: pieces.value)
      if let to, !isReverse, !piece.low.lexicographicallyPrecedes(to) { return }
      if isReverse, !from.lexicographicallyPrecedes(piece.end) { return }
      let low = piece.low.lexicographicallyPrecedes(from) ? from : piece.low
      var end = piece.end
      if let to, to.lexicographicallyPrecedes(end) { end = to }
      if low.lexicographicallyPrecedes(end) {
        self.piece = piece
        key = isReverse ? end : low
        return
      }
      step()
    }
  }

  private func step() { if isReverse { pieces.previous() } else { pieces.next() } }

  /// Reads the run, and goes on to the next piece when no row of it is left.
  func read() throws(Fault) {
    guard let piece else { return }
    let found = try files.run(piece.place, keep: !bulk)
    var low = key
    var end = key
    if isReverse {
      low = piece.low.lexicographicallyPrecedes(from) ? from : piece.low
    } else {
      end = to.map { $0.lexicographicallyPrecedes(piece.end) ? $0 : piece.end } ?? piece.end
    }
    let first = found.first(atOrAfter: low)
    rows = first..<max(first, found.first(atOrAfter: end))
    run = found
    at = isReverse ? rows.upperBound - 1 : rows.lowerBound
    try findRow()
  }

  /// Goes on behind the row that was read.
  func advance() throws(Fault) {
    at += isReverse ? -1 : 1
    try findRow()
  }

  private func findRow() throws(Fault) {
    guard let run, let piece else { return }
    while rows.contains(at) {
      if !piece.isDeleted(at) { return run.read(at, key: &key) }
      at += isReverse ? -1 : 1
    }
    step()
    try findPiece()
  }

  /// Passes over the row with a key that was found elsewhere, if there is one.
  func skip(_ other: UnsafeRawBufferPointer) throws(Fault) {
    guard isValid, withKey({ compareKeys($0, other) == 0 }) else { return }
    if isRead { return try advance() }
    // Backwards all rows are before the key.
    if !isReverse { key.append(0) }
  }
}
