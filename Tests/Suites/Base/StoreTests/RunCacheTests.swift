import Base
import Store
import Testing

@testable import Runs

@Suite("Runs in memory", .timeLimit(.minutes(5))) struct RunCacheTests {
  static let most = 64 << 10

  static func run(_ bytes: Int) throws -> Run {
    // The run has one row, without a key.
    let value = bytes - 8
    return try #require(
      Run([0, 0, 0, 0] + bigEndianBytes(UInt32(value)) + [UInt8](repeating: 7, count: value)))
  }

  static func place(_ number: Int) -> RunPlace {
    RunPlace(file: UInt64(number / 10), offset: UInt64(number % 10), bytes: 1 << 10, sum: 0)
  }

  @Test("A long scan stays within its bound and drives out nothing that is asked for again")
  func scan() throws {
    var cache = RunCache(most: RunCacheTests.most)
    for number in 0..<8 {
      cache.add(try RunCacheTests.run(1 << 10), at: RunCacheTests.place(number), isAhead: false)
      #expect(cache.find(RunCacheTests.place(number)) != nil)
    }
    for number in 100..<1_000 {
      cache.add(try RunCacheTests.run(1 << 10), at: RunCacheTests.place(number), isAhead: true)
      // The scan itself asks once.
      #expect(cache.find(RunCacheTests.place(number)) != nil)
      #expect(cache.bytes <= RunCacheTests.most / 4 + 8 << 10)
    }
    #expect((0..<8).allSatisfy { cache.holds(RunCacheTests.place($0)) })
    #expect(!cache.holds(RunCacheTests.place(100)))
    #expect(cache.holds(RunCacheTests.place(999)))
  }

  @Test("Runs in use stay within the whole bound, and those of a removed file go")
  func bounds() throws {
    var cache = RunCache(most: RunCacheTests.most)
    for number in 0..<1_000 {
      cache.add(try RunCacheTests.run(1 << 10), at: RunCacheTests.place(number), isAhead: false)
      _ = cache.find(RunCacheTests.place(number))
      #expect(cache.bytes <= RunCacheTests.most + 1 << 10)
    }
    #expect(cache.bytes > RunCacheTests.most / 4)
    for file in 0..<100 { cache.remove(file: UInt64(file)) }
    #expect(cache.bytes == 0)
    var none = RunCache(most: 0)
    none.add(try RunCacheTests.run(1 << 10), at: RunCacheTests.place(1), isAhead: false)
    #expect(none.bytes == 0)
  }

  @Test("Records that are read ahead, by several readers at once, are those that are read")
  func ahead() async throws {
    let scratch = try Scratch()
    let store = try Store(path: scratch.data, options: small { $0.logSegmentBytes = 64 << 10 })
    let channel = ChannelID(high: 1, low: 2)
    func key(_ first: UInt64) -> [UInt8] { channel.bytes + bigEndianBytes(first) }
    for first in 1...UInt64(600) {
      var set = WriteSet()
      set.put(.records, key: key(first), value: [UInt8](repeating: UInt8(first % 251), count: 900))
      try store.write(set, synced: false)
    }
    try store.flush()
    await withTaskGroup(of: Void.self) { group in
      for _ in 0..<4 {
        group.addTask {
          var next: UInt64 = 1
          while next <= 600 {
            guard let rows = try? store.records(of: channel, from: next, limitBytes: 20_000),
              let last = rows.last
            else {
              Issue.record("no record \(next)")
              return
            }
            store.readAhead(of: channel, behind: last.key, bytes: 20_000)
            for row in rows {
              #expect(
                row.key == key(next)
                  && row.value == [UInt8](repeating: UInt8(next % 251), count: 900))
              next += 1
            }
          }
        }
      }
    }
    try store.close()
  }
}

@Suite("Keys that are nearly the same", .timeLimit(.minutes(5))) struct NearKeysTests {
  @Test("Keys are told apart by their length, and behind their first bytes")
  func order() throws {
    let scratch = try Scratch()
    let store = try Store(path: scratch.data, options: small())
    var keys: [[UInt8]] = []
    for length in [1, 2, 8, 9, 23, 24, 25, 26, 40] {
      keys.append([UInt8](repeating: 0, count: length))
      keys.append([UInt8](repeating: 0, count: length - 1) + [1])
      keys.append([UInt8](repeating: 255, count: length))
    }
    for round in 0..<3 {
      for key in keys.shuffled() {
        var set = WriteSet()
        set.put(.tokens, key: key, value: key + [UInt8(round)])
        try store.write(set, synced: false)
      }
      let rows = try store.rows(.tokens)
      #expect(rows.map(\.key) == Set(keys).sorted { $0.lexicographicallyPrecedes($1) })
      #expect(rows.allSatisfy { $0.value == $0.key + [UInt8(round)] })
    }
    var set = WriteSet()
    set.deleteRange(.tokens, from: [0], to: [1])
    set.put(.tokens, key: [0, 0], value: [9])
    try store.write(set, synced: false)
    #expect(try store.get(.tokens, key: [0, 0]) == [9])
    #expect(try store.get(.tokens, key: [0]) == nil)
    #expect(try store.rows(.tokens).first?.key == [0, 0])
    try store.close()
  }
}
