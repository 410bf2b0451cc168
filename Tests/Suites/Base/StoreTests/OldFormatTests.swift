import Base
import Glibc
import Report
import Seeded
import Testing

@testable import Store

@Suite("Data format 1", .timeLimit(.minutes(10))) struct OldFormatTests {
  /// A directory as programs of format 1 left it: all rows in RocksDB, and marks with its sequence.
  static func make(_ path: String, _ truth: RunTests.Truth, format: UInt32 = 1) throws {
    let directory = try DataDirectory(path, create: true)
    let database = try Database(
      directory.database, small(), readOnly: false, names: Table.allCases.map(Database.familyName))
    let batch = FlushBatch(database)
    batch.put(database.family(.meta), Store.formatKey, bigEndianBytes(format))
    for (table, rows) in truth.tables {
      for (key, value) in rows { batch.put(database.family(table), key, value) }
    }
    try batch.write(synced: true)
    let mark = HeadMark(
      sequence: database.sequence, boot: BootID.current(), device: directory.device)
    _ = try MarkFile(directory.headMark, mark)
    _ = try MarkFile(directory.syncMark, mark)
    database.shut()
    directory.release()
  }

  static func truth(_ random: inout SimRandom, _ count: Int) -> RunTests.Truth {
    var truth = RunTests.Truth()
    for _ in 0..<count { truth.apply(RunTests.set(&random)) }
    return truth
  }

  @Test("It opens whole, goes on in format 2, and stays beside as a backup in format 1")
  func migration() throws {
    let scratch = try Scratch()
    var random = SimRandom(seed: 11)
    var truth = OldFormatTests.truth(&random, 600)
    let old = truth
    try OldFormatTests.make(scratch.data, truth)
    let notes = Lock<[String]>([])
    var options = RunTests.options(32 << 10)
    options.onNote = { line in notes.withLock { $0.append(line) } }
    var store = try Store(path: scratch.data, options: options)
    #expect(store.openingNotes.isEmpty)
    #expect(notes.withLock { $0.count == 1 && $0[0].contains("/format-1 is a backup in format 1") })
    for round in 0..<12 {
      try RunTests.compare(store, truth, &random, "round \(round)")
      for _ in 0..<80 {
        let set = RunTests.set(&random)
        try store.write(set, synced: false)
        truth.apply(set)
      }
      guard round % 4 == 1 else { continue }
      try store.close()
      store = try Store(path: scratch.data, options: options)
    }
    try store.close()
    #expect(notes.withLock { $0.count } == 1)
    // The backup is what an older program reads: rows and format in RocksDB, with marks that fit.
    let kept = scratch.data + "/format-1"
    #expect(entries(kept) == ["BACKUP", "HEADMARK", "LOCK", "SYNCMARK", "db"])
    do {
      let database = try Database.look(kept + "/db", small())
      #expect(try database.value(.meta, key: Store.formatKey) == bigEndianBytes(UInt32(1)))
      // An older program opens no column family that it does not know.
      #expect(!database.hasRuns)
    }
    let back = try Store(path: kept, options: options)
    try RunTests.compare(back, old, &random, "the backup")
    try back.close()
  }

  @Test("A first start that is killed at any moment leaves a directory that opens whole")
  func killed() throws {
    let scratch = try Scratch()
    var random = SimRandom(seed: 12)
    let truth = OldFormatTests.truth(&random, 300)
    try OldFormatTests.make(scratch.data, truth)
    // What a kill between two steps of the first start leaves.
    do {
      let directory = try DataDirectory(scratch.data, create: false)
      try copyLiveTree(scratch.data, scratch.path + "/opened")
      try OldFormat(directory, small()).keep()
      try copyLiveTree(scratch.data, scratch.path + "/kept")
      try #require(mkdir(scratch.path + "/kept/format-1.unfinished-x", 0o700) == 0)
      let database = try Database.open(scratch.data + "/db", small(), directWrites: false)
      try copyLiveTree(scratch.data, scratch.path + "/indexed")
      database.shut()
      directory.release()
    }
    for step in ["/opened", "/kept", "/indexed"] {
      let store = try Store(path: scratch.path + step, options: small())
      try RunTests.compare(store, truth, &random, step)
      let kept = entries(scratch.path + step).filter { $0.hasPrefix("format-1") }
      #expect(kept.filter { !$0.contains("unfinished") } == ["format-1"])
      try store.close()
    }
  }
}
