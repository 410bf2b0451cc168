import Base
import CRocksReads
import Glibc
import Report
import Testing

@testable import Store

/// Damage beside deleted ranges: RocksDB's iterators forget it there.
///
/// Under an open store, every row is readable or its corrupt file is reported.
@Suite("Reads that fail beside deleted ranges", .timeLimit(.minutes(10)))
struct LostReadsTests {
  @Test("Every read of a block comes by us") func standsIn() {
    #expect(rocks_reads_stand_in() == 1)
  }

  /// Tenants with keys, usage and channels, half of them deleted by ranges, as versions before this one did it.
  struct Accounts {
    static let count = 120
    var truth: [Table: [Row]] = [:]

    static func id(_ n: Int) -> UInt64 { UInt64(n) &* 0x9e37_79b9_7f4a_7c15 }
    static func prefix(_ kind: UInt8, _ n: Int) -> [UInt8] { [kind] + bigEndianBytes(id(n)) }
    static let kinds = Array("ktu".utf8)

    static func rows(of n: Int) -> [(Table, Row)] {
      var rows: [(Table, Row)] = []
      for kind in kinds {
        for index in 0..<(kind == kinds[0] ? 5 : 1) {
          let key = prefix(kind, n) + bigEndianBytes(UInt64(index))
          rows.append((.tokens, Row(key: key, value: value(n + index, bytes: 90))))
        }
      }
      let channel = bigEndianBytes(id(n)) + bigEndianBytes(UInt64(n))
      for first in 1...6 {
        let key = channel + bigEndianBytes(UInt64(first))
        rows.append((.records, Row(key: key, value: value(n + first, bytes: 400))))
      }
      rows.append((.state, Row(key: Array("h".utf8) + channel, value: value(n, bytes: 60))))
      return rows
    }

    /// Every third tenant is deleted; those are older than half of the others.
    static func isDeleted(_ n: Int) -> Bool { n % 3 == 0 }

    init(_ store: Store) throws {
      for part in 0..<3 {
        var set = WriteSet()
        for n in 0..<Accounts.count where Accounts.isDeleted(n) ? part == 0 : n % 3 == part {
          for (table, row) in Accounts.rows(of: n) {
            set.put(table, key: row.key, value: row.value)
            if !Accounts.isDeleted(n) { truth[table, default: []].append(row) }
          }
        }
        if part == 2 {
          for n in 0..<Accounts.count where Accounts.isDeleted(n) { Accounts.delete(n, &set) }
        }
        try store.write(set, synced: false)
        try store.flush()
      }
      for table in truth.keys {
        truth[table]!.sort { $0.key.lexicographicallyPrecedes($1.key) }
      }
    }

    static func delete(_ n: Int, _ set: inout WriteSet) {
      for kind in kinds {
        let from = prefix(kind, n)
        set.deleteRange(.tokens, from: from, to: Store.after(prefix: from)!)
      }
      let channel = bigEndianBytes(id(n)) + bigEndianBytes(UInt64(n))
      set.deleteRange(.records, from: channel, to: Store.after(prefix: channel)!)
      set.delete(.state, key: Array("h".utf8) + channel)
    }
  }

  /// Reads tables in every way: right, or refused by the name of a file. The number of refusals.
  private func read(
    _ store: Store, _ accounts: Accounts, _ what: String,
    _ tables: [Table] = [.tokens, .records, .state]
  ) -> Int {
    var refused = 0
    func look(_ how: String, _ expected: [Row], _ body: () throws(Fault) -> [Row]) {
      do throws(Fault) {
        let found = try body()
        let isRight = found == expected
        #expect(isRight, "\(what), \(how): \(found.count) of \(expected.count) rows")
      } catch {
        refused += 1
        #expect(
          error.code == .damaged && Store.damagedFile(error)?.hasSuffix(".sst") == true,
          "\(what), \(how): \(error)")
      }
    }
    for table in tables {
      let truth = accounts.truth[table]!
      look("\(table)", truth) { () throws(Fault) in try store.rows(table) }
      look("\(table) backwards", truth.reversed()) { () throws(Fault) in
        try store.rows(table, reverse: true)
      }
      look("\(table) in one go", truth) { () throws(Fault) in
        var rows: [Row] = []
        try store.scan(table, bulk: true) { key, value in
          rows.append(Row(key: [UInt8](key), value: [UInt8](value)))
          return true
        }
        return rows
      }
    }
    for n in stride(from: 0, to: Accounts.count, by: 11) where tables.contains(.tokens) {
      let prefix = Accounts.prefix(Accounts.kinds[0], n)
      let truth = accounts.truth[.tokens]!.filter { $0.key.starts(with: prefix) }
      look("tenant \(n)", truth) { () throws(Fault) in try store.rows(.tokens, prefix: prefix) }
      look("last key of \(n)", truth.suffix(1)) { () throws(Fault) in
        try store.lastRow(.tokens, atOrBefore: prefix + bigEndianBytes(UInt64.max), prefix: 9)
          .map { [$0] } ?? []
      }
    }
    return refused
  }

  private func overwrite(_ path: String, _ at: Int, _ bytes: [UInt8]) throws {
    let file = open(path, O_WRONLY | O_CLOEXEC)
    try #require(file >= 0)
    defer { close(file) }
    try #require(pwrite(file, bytes, bytes.count, off_t(at)) == bytes.count)
  }

  @Test("500 damaged places under an open store: every row is there, or the file is named")
  func places() throws {
    let scratch = try Scratch()
    // The store keeps no blocks in memory: each read goes to the file.
    let store = try Store(path: scratch.data, options: small { $0.blockCacheBytes = 0 })
    let accounts = try Accounts(store)
    #expect(read(store, accounts, "whole") == 0)
    let files = try store.database.files().filter { accounts.truth[$0.table] != nil }.map {
      name, table in
      (name, table, try readFile(scratch.data + "/db/" + name))
    }
    let bytes = files.reduce(0) { $0 + $1.2.count }
    var refusing = 0
    let places = 500
    for place in 0..<places {
      // Spread over all of them, by the golden ratio.
      let part = (Double(place) * 0.618_033_988_75).truncatingRemainder(dividingBy: 1)
      var at = Int(Double(bytes) * part)
      let file = try #require(
        files.first { file in
          if at < file.2.count { return true }
          at -= file.2.count
          return false
        })
      let (name, table, whole) = file
      at = min(at, whole.count - 3)
      let path = scratch.data + "/db/" + name
      try overwrite(path, at, whole[at..<at + 3].map { $0 ^ 0x5a })
      if read(store, accounts, "byte \(at) of \(name)", [table]) > 0 { refusing += 1 }
      try overwrite(path, at, Array(whole[at..<at + 3]))
    }
    #expect(refusing > places / 4 && refusing < places, "\(refusing) places were noticed")
    #expect(read(store, accounts, "mended") == 0)
    try store.close()
  }

  @Test("Each file that is damaged anywhere is found by the check of files, and no other")
  func files() throws {
    let scratch = try Scratch()
    let store = try Store(path: scratch.data, options: small())
    _ = try Accounts(store)
    func check() -> [DamagedFile] {
      var found: [DamagedFile] = []
      store.checkFiles(found: { found.append($0) }, goesOn: { true })
      return found
    }
    #expect(check() == [])
    for name in entries(scratch.data + "/db") where name.hasSuffix(".sst") {
      let path = scratch.data + "/db/" + name
      let whole = try readFile(path)
      for part in 0..<8 {
        let at = whole.count * part / 8 + 1
        try overwrite(path, at, [whole[at] ^ 0x10])
        let found = check()
        #expect(found.map(\.name) == [name], "byte \(at) of \(whole.count) in \(name): \(found)")
        try overwrite(path, at, [whole[at]])
      }
    }
    #expect(check() == [])
    try store.close()
  }
}
