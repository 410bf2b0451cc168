import Base
import Glibc
import Report
import Testing

@testable import Store

/// Replaces `pread` under a real database, and injects EIO, short reads and wrong bytes, each transient and lasting. The comment
/// of `Cursor` says which faults of RocksDB these tests cover.
@Suite("Injected read faults in RocksDB", .timeLimit(.minutes(5)))
struct ReadFaultTests {
  /// Without a block cache every read goes to the file.
  private static func open(_ path: String) throws -> Database {
    try Database.open(path, small { $0.blockCacheBytes = 0 }, directWrites: false)
  }

  private static func rowKey(_ n: Int) -> [UInt8] { key(1) + key(1) + key(n) }

  private static func row(_ n: Int, version: UInt8 = 0, bytes: Int = 2_000) -> Row {
    Row(key: rowKey(n), value: key(n) + [UInt8](repeating: version, count: bytes))
  }

  private static func writeTable(
    _ database: Database, _ table: Table, _ rows: [Row], deleting ranges: [Range<Int>] = []
  ) throws {
    let batch = FlushBatch(database)
    let family = database.family(table)
    for row in rows { batch.put(family, row.key, row.value) }
    for range in ranges {
      batch.deleteRange(family, rowKey(range.lowerBound), rowKey(range.upperBound))
    }
    try batch.write(synced: false)
    try database.flush(table)
  }

  /// Writes three files into the last level, and two above them with newer rows and deleted ranges.
  /// - Returns: the live rows.
  private static func fill(_ database: Database, _ table: Table) throws -> [Row] {
    for first in [0, 16, 32] {
      try writeTable(database, table, (first..<first + 16).map { row($0) })
      database.compact(table, from: rowKey(first), to: rowKey(first + 15))
    }
    let deleted = [6..<11, 22..<26, 40..<43]
    try writeTable(database, table, stride(from: 0, to: 48, by: 3).map { row($0, version: 1) })
    try writeTable(database, table, [], deleting: deleted)
    try #require(database.files().count == 5)
    let live = (0..<48).filter { n in !deleted.contains { $0.contains(n) } }
    return live.map { row($0, version: $0 % 3 == 0 ? 1 : 0) }
  }

  private enum Reading: CaseIterable {
    case forwards, backwards, bulk, onePrefix
  }

  /// Expects all rows, or the first of them and then a fault that names the file.
  /// - Returns: whether the scan reached its end.
  private static func scan(
    _ database: Database, _ table: Table, _ reading: Reading, expecting rows: [Row]
  ) -> Bool {
    let cursor = Cursor(
      database, database.family(table), named: table, lower: rowKey(0), upper: rowKey(.max),
      bulk: reading == .bulk, onePrefix: reading == .onePrefix)
    let expected = reading == .backwards ? rows.reversed() : rows
    var found: [Row] = []
    var isComplete = true
    if reading == .backwards { cursor.seekToLast() } else { cursor.seek(rowKey(0)) }
    do throws(Fault) {
      while try cursor.hasRow() {
        found.append(Row(key: [UInt8](cursor.key), value: [UInt8](cursor.value)))
        if reading == .backwards { cursor.previous() } else { cursor.next() }
      }
    } catch {
      #expect(error.code == .damaged && Store.damagedFile(error) != nil, "\(error)")
      isComplete = false
    }
    let isRight = isComplete ? found == expected : expected.starts(with: found)
    #expect(isRight, "\(reading): \(found.count) of \(rows.count) rows, no error: \(isComplete)")
    return isComplete
  }

  @Test("A scan omits no row in silence", arguments: ReadFault.all, [Table.state, .records])
  func scans(fault: ReadFault, table: Table) throws {
    let scratch = try Scratch()
    let database = try Self.open(scratch.data)
    let rows = try Self.fill(database, table)
    for reading in Reading.allCases {
      var refusals = 0
      for read in 0... {
        let isInjected = fault.inject(in: scratch.data, at: read) {
          if !Self.scan(database, table, reading, expecting: rows) { refusals += 1 }
        }
        if !isInjected { break }
      }
      #expect(refusals >= 4, "\(reading)")
    }
  }

  @Test("A lookup returns no older value", arguments: ReadFault.all, [Table.state, .records])
  func lookups(fault: ReadFault, table: Table) throws {
    let scratch = try Scratch()
    let database = try Self.open(scratch.data)
    for row in try Self.fill(database, table) {
      _ = fault.inject(in: scratch.data, at: 0) {
        #expect(throws: RocksError.self) { try database.value(table, key: row.key) }
      }
    }
  }

  /// The case of RocksDB's fix 11782: the first block of a file that is not the first of its level. RocksDB sleeps for a
  /// second after a failed compaction, so the other reads are not tried.
  @Test("A compaction that cannot read a file loses and revives no row", arguments: ReadFault.all)
  func compactions(fault: ReadFault) throws {
    let scratch = try Scratch()
    let database = try Self.open(scratch.data)
    let rows = try Self.fill(database, .records)
    let names = database.files().map(\.name).sorted()
    let isInjected = fault.inject(in: scratch.data + "/" + names[1], at: 0) {
      database.compact(.records, from: nil, to: nil)
    }
    #expect(isInjected)
    #expect(database.files().map(\.name).sorted() == names)
    #expect(throws: RocksError.self) { try Self.writeTable(database, .records, [rows[0]]) }
    #expect(Self.scan(database, .records, .forwards, expecting: rows))
    database.shut()
    let reopened = try Self.open(scratch.data)
    reopened.compact(.records, from: nil, to: nil)
    #expect(reopened.files().count == 1)
    #expect(Self.scan(reopened, .records, .forwards, expecting: rows))
  }

  @Test("A step after a failed seek reports the fault", arguments: [false, true])
  func stepAfterFailure(isReverse: Bool) throws {
    let scratch = try Scratch()
    let database = try Self.open(scratch.data)
    _ = try Self.fill(database, .state)
    let cursor = Cursor(
      database, database.family(.state), named: .state, lower: [], upper: nil, bulk: false,
      onePrefix: false)
    _ = ReadFault(kind: .error, isLasting: false).inject(in: scratch.data, at: 0) {
      cursor.seek(Self.rowKey(1))
    }
    if isReverse { cursor.previous() } else { cursor.next() }
    #expect(throws: Fault.self) { try cursor.hasRow() }
  }

  @Test("A bulk scan of a file that was truncated while open names the file")
  func truncated() throws {
    let scratch = try Scratch()
    let database = try Self.open(scratch.data)
    let rows = (0..<60).map { Self.row($0) }
    try Self.writeTable(database, .state, rows)
    let file = try #require(database.files().first)
    for size in stride(from: 100_001, to: 0, by: -10_000) {
      try #require(truncate(scratch.data + "/" + file.name, size) == 0)
      #expect(!Self.scan(database, .state, .bulk, expecting: rows), "\(size) bytes")
    }
  }
}
