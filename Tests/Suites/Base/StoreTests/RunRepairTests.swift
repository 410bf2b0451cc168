import Base
import Store
import Testing

@Suite("Repair of damaged runs", .timeLimit(.minutes(5))) struct RunRepairTests {
  private let name = "00000001.run"
  private let rows = (0..<150).map {
    Row(key: key(1) + key(1) + key($0), value: value($0, bytes: 1_000))
  }

  /// Opens a store whose one file has three runs, and a flipped bit. A negative `byte` counts from the end.
  private func damaged(_ path: String, at byte: Int, isCached: Bool = false) throws -> Store {
    let store = try Store(path: path, options: small())
    var set = WriteSet()
    for row in rows { set.put(.records, key: row.key, value: row.value) }
    try store.write(set, synced: false)
    try store.flush()
    if isCached { _ = try store.rows(.records) }
    var bytes = try readFile("\(path)/runs/\(name)")
    bytes[byte < 0 ? bytes.count + byte : byte] ^= 4
    try writeFile("\(path)/runs/\(name)", bytes)
    return store
  }

  @Test("Only the rows that were written match the checksum, and they replace the file for good")
  func exact() throws {
    let scratch = try Scratch()
    let store = try damaged(scratch.data, at: 80_000)
    #expect(throws: Fault.self) { try store.rows(.records) }
    #expect(store.damagedRunFiles == [name])
    let run = try #require(try store.salvage(name).first)
    let good = rows.filter { run.fits([$0]) }
    var changed = good
    changed[3].value[0] ^= 1
    for bad in [[], changed, Array(good.dropLast()), good.reversed(), rows] {
      #expect(run.restored(from: bad) == nil)
    }
    #expect(throws: Fault.self) { try store.replace([(run, rows)]) }
    #expect(run.restored(from: good) == good)
    #expect(try store.replace([(run, good)]).count == 1)
    let left = entries(scratch.data + "/runs")
    #expect(store.damagedRunFiles.isEmpty && !left.contains(name))
    try copyLiveTree(scratch.data, scratch.path + "/killed")
    let again = try Store(path: scratch.path + "/killed", options: small())
    #expect(try again.rows(.records) == rows)
  }

  @Test("A file with a damaged list of runs needs no other copy", arguments: [-1, -12, -40])
  func list(byte: Int) throws {
    let scratch = try Scratch()
    let store = try damaged(scratch.data, at: byte)
    #expect(store.files.compactMap { store.damage(in: $0)?.name } == [name])
    #expect(try store.salvage(name).isEmpty)
    #expect(store.files.allSatisfy { store.damage(in: $0) == nil })
    #expect(try store.rows(.records) == rows)
  }

  @Test("A damaged run that is still in the cache needs no other copy") func cached() throws {
    let scratch = try Scratch()
    let store = try damaged(scratch.data, at: 80_000, isCached: true)
    #expect(store.files.compactMap { store.damage(in: $0)?.name } == [name])
    #expect(try store.salvage(name).isEmpty)
    #expect(!entries(scratch.data + "/runs").contains(name))
    #expect(try store.rows(.records) == rows)
  }

  @Test("Rows that are deleted during a repair stay deleted", arguments: [false, true])
  func deleted(isSettled: Bool) throws {
    let scratch = try Scratch()
    let store = try damaged(scratch.data, at: 100)
    let run = try #require(try store.salvage(name).first)
    var set = WriteSet()
    set.deleteRange(.records, from: rows[0].key, to: rows[10].key)
    try store.write(set, synced: false)
    if isSettled { try store.flush() }
    #expect(try store.replace([(run, rows.filter { run.fits([$0]) })]).isEmpty == isSettled)
    for rest in try store.salvage(name) {
      _ = try store.replace([(rest, rows.filter { rest.fits([$0]) })])
    }
    try store.flush()
    #expect(try store.rows(.records) == Array(rows[10...]))
  }
}
