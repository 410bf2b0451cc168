internal import Base
internal import CRocksDB
internal import DiskFiles
internal import NodeLog
internal import Runs

/// Moves the rows of one segment to where they stay: runs for the rows that come in great numbers, RocksDB for the others.
///
/// A put goes into a run only when nothing with its key is anywhere yet, and no piece holds keys on both sides of it. Then
/// pieces never overlap, and a key never stands in two places.
final class FlushPass {
  /// The changes of the pass, once they are on disk.
  struct Result {
    var use: [UInt64: RunUse]
    /// Files that hold nothing any more.
    var dead: [UInt64]
    /// Tables for which RocksDB has the deletion of a whole range in memory, where it makes reads slow.
    var ranged: Set<Table>
  }

  private let database: Database
  private let files: RunFiles
  private let batch: FlushBatch
  private var changes: RunChanges
  private let makeWriter: () throws(Fault) -> RunWriter
  private var writer: RunWriter?
  private let packs: Bool
  private var ranged: Set<Table> = []

  /// Puts that may become a run: they follow each other, and no piece is between them.
  private var group: [LogOperation] = []
  private var groupBytes = 0
  private var groupShared = 0
  /// Pieces before its last row.
  private var groupPassed = 0

  private static let batchBytes = 4 << 20

  /// - Parameter packs: whether rows may go into runs at all.
  init(
    _ database: Database, _ files: RunFiles, _ use: [UInt64: RunUse], packs: Bool,
    makeWriter: @escaping () throws(Fault) -> RunWriter
  ) {
    self.database = database
    self.files = files
    self.packs = packs
    self.makeWriter = makeWriter
    batch = FlushBatch(database)
    changes = RunChanges(use)
  }

  func run(_ segment: LogSegment) throws(Fault) -> Result {
    for table in Table.allCases {
      for range in segment.deletedRanges(table) { try delete(table, range.from, range.to) }
      try flush(table, segment)
    }
    if let writer {
      let file = writer.file
      let (entries, size) = try writer.finish()
      try syncDirectory(files.directory)
      changes.begin(file, total: entries.reduce(0) { $0 + Int($1.place.bytes) }, size: size)
      for entry in entries { changes.add(RunPiece(entry)) }
    }
    let dead = changes.move(to: batch, database)
    batch.put(database.family(.meta), FlushedPoint.key, FlushedPoint.value(segment.end))
    try write(synced: true)
    return Result(use: changes.use, dead: dead, ranged: ranged)
  }

  /// RocksDB failed to write: it takes nothing more until it is opened anew.
  private(set) var hasBrokenDatabase = false

  private func write(synced: Bool = false) throws(Fault) {
    do throws(RocksError) { try batch.write(synced: synced) } catch {
      hasBrokenDatabase = true
      throw error.fault
    }
  }

  /// Readers find all rows of the segment in the log until its last row is settled: a part may be written early.
  private func writeWhenLarge() throws(Fault) {
    if batch.bytes >= FlushPass.batchBytes { try write() }
  }

  // MARK: ranges

  private func delete(_ table: Table, _ from: [UInt8], _ to: [UInt8]) throws(Fault) {
    let family = database.family(table)
    var keys: [[UInt8]] = []
    var isFew = true
    // A range that cannot be read is deleted all the same, as a whole.
    do throws(Fault) {
      let cursor = Cursor(
        database, family, named: table, lower: from, upper: to, bulk: false, onePrefix: false)
      cursor.seek(from)
      while isFew, try cursor.hasRow() {
        keys.append([UInt8](cursor.key))
        isFew = keys.count <= Limits.deleteRows
        cursor.next()
      }
    } catch { isFew = false }
    if isFew {
      for key in keys { batch.delete(family, key) }
    } else {
      batch.deleteRange(family, from, to)
      ranged.insert(table)
    }
    if Packing.concerns(table, from: from, to: to) {
      try database.eachPiece(table, from: from, to: to) { (piece) throws(Fault) in
        try changes.change(piece) { (piece) throws(Fault) in
          try piece.without(from: from, to: to, files)
        }
        return true
      }
    }
    try writeWhenLarge()
  }

  // MARK: rows

  private func flush(_ table: Table, _ segment: LogSegment) throws(Fault) {
    let family = database.family(table)
    var plain = PlainRows(database, table)
    var pieces = PieceWalk(database, table)
    try segment.forEachRow(table) { (operation) throws(Fault) in
      let key = operation.key
      guard let shared = Packing.shared(table, key) else {
        if operation.kind == .put {
          batch.put(family, key, operation.value)
        } else {
          batch.delete(family, key)
        }
        return try writeWhenLarge()
      }
      let isPlain = plain.has(key)
      let isInPiece = try pieces.holds(key) { (piece, keys) throws(Fault) in
        try changes.change(piece) { (piece) throws(Fault) in try piece.without(keys, files) }
      }
      guard operation.kind == .put else {
        if isPlain { batch.delete(family, key) }
        return try writeWhenLarge()
      }
      if isPlain || isInPiece || !packs {
        batch.put(family, key, operation.value)
        return try writeWhenLarge()
      }
      if let last = group.last,
        shared != groupShared || pieces.passed != groupPassed
          || !last.key.prefix(shared).elementsEqual(key.prefix(shared))
      {
        try endGroup(table)
      }
      group.append(operation)
      groupShared = shared
      groupPassed = pieces.passed
      groupBytes += key.count + operation.value.count
    }
    try pieces.finish { (piece, keys) throws(Fault) in
      try changes.change(piece) { (piece) throws(Fault) in try piece.without(keys, files) }
    }
    try endGroup(table)
  }

  private func endGroup(_ table: Table) throws(Fault) {
    if groupBytes < Packing.leastBytes {
      let family = database.family(table)
      for operation in group { batch.put(family, operation.key, operation.value) }
      try writeWhenLarge()
    } else {
      if writer == nil { writer = try makeWriter() }
      for operation in group {
        try writer?.add(
          table, operation.key, operation.value, shared: groupShared, cut: Packing.cut(table))
      }
      writer?.endRun()
    }
    group.removeAll(keepingCapacity: true)
    groupBytes = 0
  }
}

/// Tells whether keys have a row in a table's own column family. The keys come in order.
private struct PlainRows: ~Copyable {
  private let cursor: Cursor
  private var hasBegun = false
  /// The first row at or behind the last key; nil: there is none.
  private var next: [UInt8]?

  init(_ database: Database, _ table: Table) {
    cursor = Cursor(
      database, database.family(table), named: table, lower: [], upper: nil, bulk: false,
      onePrefix: false)
  }

  /// True also where the rows cannot be read: a write to the family is then right in any case.
  mutating func has(_ key: UnsafeRawBufferPointer) -> Bool {
    func order() -> Int { next.map { $0.withUnsafeBytes { compareKeys($0, key) } } ?? 1 }
    var tries = 0
    while !hasBegun || order() < 0 {
      // A neighbour is found by a step or two, others by seeking.
      if hasBegun, tries < 4 { cursor.next() } else { cursor.seek([UInt8](key)) }
      hasBegun = true
      tries += 1
      do throws(Fault) {
        next = try cursor.hasRow() ? [UInt8](cursor.key) : nil
      } catch {
        hasBegun = false
        return true
      }
    }
    return order() == 0
  }
}

/// Tells which keys are in pieces. The keys come in order.
private struct PieceWalk: ~Copyable {
  private let cursor: Cursor
  private let table: Table
  private var hasBegun = false
  /// The first piece that ends behind the last key.
  private var next: RunPiece?
  /// Keys that it holds.
  private var keys: [[UInt8]] = []
  /// Pieces that were left behind so far.
  private(set) var passed = 0

  init(_ database: Database, _ table: Table) {
    cursor = Cursor(pieces: database, table)
    self.table = table
  }

  /// `leave`: called with each piece that held keys, once all of them are known.
  mutating func holds(
    _ key: UnsafeRawBufferPointer, leave: (RunPiece, [[UInt8]]) throws(Fault) -> Void
  ) throws(Fault) -> Bool {
    func isBehind() -> Bool {
      next.map { $0.end.withUnsafeBytes { compareKeys($0, key) <= 0 } } ?? false
    }
    var tries = 0
    while !hasBegun || isBehind() {
      try finish(leave)
      // Behind the piece that seeking finds is the right one at the latest.
      if hasBegun, tries != 4 {
        cursor.next()
      } else {
        try cursor.seekPiece(RunPiece.key(table, [UInt8](key)))
      }
      hasBegun = true
      tries += 1
      passed += 1
      next = try cursor.hasRow() ? RunPiece(key: cursor.key, value: cursor.value) : nil
    }
    guard let next, next.holds(key) else { return false }
    keys.append([UInt8](key))
    return true
  }

  mutating func finish(_ leave: (RunPiece, [[UInt8]]) throws(Fault) -> Void) throws(Fault) {
    guard let next, !keys.isEmpty else { return }
    try leave(next, keys)
    keys = []
  }
}
