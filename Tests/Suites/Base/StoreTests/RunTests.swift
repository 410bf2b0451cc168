import Base
import Glibc
import Report
import Seeded
import Testing

@testable import Store

/// Rows on their way from the log to runs and RocksDB, against a plain dictionary.
@Suite("Rows that move", .timeLimit(.minutes(10))) struct RunTests {
  /// What a store should hold.
  struct Truth {
    var tables: [Table: [[UInt8]: [UInt8]]] = [:]

    func rows(_ table: Table, _ from: [UInt8], _ to: [UInt8]?) -> [Row] {
      (tables[table] ?? [:]).filter { key, _ in
        !key.lexicographicallyPrecedes(from) && to.map { key.lexicographicallyPrecedes($0) } ?? true
      }.map { Row(key: $0.key, value: $0.value) }.sorted {
        $0.key.lexicographicallyPrecedes($1.key)
      }
    }

    mutating func apply(_ set: WriteSet) {
      set.forEach { op, table, key, value in
        let key = [UInt8](key)
        let value = [UInt8](value)
        switch op {
        case 1: tables[table, default: [:]][key] = value
        case 2: tables[table]?[key] = nil
        default: for row in rows(table, key, value) { tables[table]?[row.key] = nil }
        }
      }
    }
  }

  /// Keys as the engine makes them: few channels, slots and producers.
  static func key(_ table: Table, _ random: inout SimRandom) -> [UInt8] {
    let group = bigEndianBytes(UInt64(random.below(3)))
    let number = bigEndianBytes(UInt64(random.below(400)))
    return switch table {
    case .records: group + group + number
    case .slots: Array(group.suffix(2)) + number
    case .state:
      (random.below(3) == 0 ? Array("h".utf8) : Array("p".utf8)) + group + group + group + number
    default: number
    }
  }

  static func set(_ random: inout SimRandom) -> WriteSet {
    var set = WriteSet()
    for _ in 0...random.below(8) {
      let table = [Table.records, .records, .slots, .state, .tokens][random.below(5)]
      let key = key(table, &random)
      switch random.below(40) {
      case 0..<30:
        set.put(table, key: key, value: value(random.below(1_000), bytes: random.below(300)))
      case 30..<38: set.delete(table, key: key)
      default:
        let other = self.key(table, &random)
        set.deleteRange(table, from: min(key, other), to: max(key, other))
      }
    }
    return set
  }

  static func min(_ a: [UInt8], _ b: [UInt8]) -> [UInt8] { a.lexicographicallyPrecedes(b) ? a : b }
  static func max(_ a: [UInt8], _ b: [UInt8]) -> [UInt8] { a.lexicographicallyPrecedes(b) ? b : a }

  static func compare(_ store: Store, _ truth: Truth, _ random: inout SimRandom, _ what: String)
    throws
  {
    for table in [Table.records, .slots, .state, .tokens] {
      let all = truth.rows(table, [], nil)
      #expect(try store.rows(table) == all, "\(what): \(table)")
      #expect(try store.rows(table, reverse: true) == all.reversed(), "\(what): \(table) backwards")
      for _ in 0..<6 {
        let a = key(table, &random)
        let b = key(table, &random)
        let from = min(a, b)
        let to = max(a, b)
        let part = truth.rows(table, from, to)
        #expect(
          try store.rows(table, from: from, to: to) == part, "\(what): \(table) \(from) to \(to)")
        #expect(
          try store.rows(table, from: from, to: to, reverse: true) == part.reversed(),
          "\(what): \(table) \(to) to \(from)")
        #expect(try store.get(table, key: a) == truth.tables[table]?[a], "\(what): \(table) \(a)")
      }
    }
  }

  static func options(_ segment: Int) -> StoreOptions {
    small {
      $0.logSegmentBytes = segment
      $0.onFatal = { line in Issue.record("fatal: \(line)") }
    }
  }

  @Test(
    "Random writes read the same from the log, from runs and after every start", arguments: 1...6)
  func model(seed: Int) throws {
    let scratch = try Scratch()
    var random = SimRandom(seed: UInt64(seed))
    var truth = Truth()
    let options = RunTests.options(seed % 2 == 0 ? 32 << 10 : 8 << 10)
    var store = try Store(path: scratch.data, options: options)
    for round in 0..<60 {
      for _ in 0..<40 {
        let set = RunTests.set(&random)
        try store.write(set, synced: false)
        truth.apply(set)
      }
      let what = "seed \(seed), round \(round)"
      try RunTests.compare(store, truth, &random, what)
      switch random.below(8) {
      case 0: try store.flush()
      case 1:
        try store.close()
        store = try Store(path: scratch.data, options: options)
      case 2:
        let copy = scratch.path + "/killed"
        try copyLiveTree(scratch.data, copy)
        let killed = try Store(path: copy, options: options)
        try RunTests.compare(killed, truth, &random, what + ", killed")
        try killed.close()
        removeTree(copy)
      case 3: store.compact(.records)
      case 4:
        let copy = scratch.path + "/copy"
        try store.checkpoint(to: copy)
        let opened = try Store(path: copy, options: options)
        try RunTests.compare(opened, truth, &random, what + ", copied")
        try opened.close()
        removeTree(copy)
      default: continue
      }
      try RunTests.compare(store, truth, &random, what + ", then")
    }
    #expect(entries(scratch.data + "/runs").count > 0)
    try store.close()
  }
}
