import Base
import Glibc
import Report
import Seeded
import Testing

@testable import Store

@Suite("Backups", .timeLimit(.minutes(10))) struct BackupTests {
  @Test("The time of the last good backup is kept; one that failed does not count")
  func age() throws {
    let scratch = try Scratch()
    let before = Int64(time(nil)) * 1_000
    var made: Int64?
    do {
      let store = try Store(path: scratch.data, options: small())
      try store.write(set(1), synced: false)
      #expect(store.lastBackup == nil)
      #expect(throws: Fault.self) { try store.checkpoint(to: scratch.path + "/no/such/folder") }
      #expect(store.lastBackup == nil)
      // A slash behind the name changes nothing.
      try store.checkpoint(to: scratch.path + "/one/")
      made = store.lastBackup
      #expect(try #require(made) >= before)
      try store.close()
    }
    let store = try Store(path: scratch.data, options: small())
    #expect(store.lastBackup == made)
    try store.close()
    let copy = try Store(path: scratch.path + "/one", options: small())
    #expect(try copy.get(.state, key: key(1)) == value(1))
    try copy.close()
  }

  @Test("A backup on another disk is as whole as one on the same")
  func otherDisk() throws {
    let scratch = try Scratch()
    let other = try Scratch(in: "/dev/shm")
    var random = SimRandom(seed: 5)
    var truth = RunTests.Truth()
    let options = RunTests.options(32 << 10)
    let store = try Store(path: scratch.data, options: options)
    for _ in 0..<800 {
      let set = RunTests.set(&random)
      try store.write(set, synced: false)
      truth.apply(set)
    }
    try store.checkpoint(to: other.path + "/copy")
    #expect(!entries(other.path + "/copy/runs").isEmpty)
    // The links that the copy was made from are gone.
    #expect(entries(scratch.data).allSatisfy { $0 != ".copy" })
    try store.close()
    let copy = try Store(path: other.path + "/copy", options: options)
    try RunTests.compare(copy, truth, &random, "the copy")
    try copy.close()
  }

  @Test("What a killed backup left is removed by the next one, and nothing else is")
  func leftOver() throws {
    let scratch = try Scratch()
    let store = try Store(path: scratch.data, options: small())
    try store.write(set(1), synced: false)
    let left = scratch.path + "/copy.unfinished-abc"
    for path in [left, left + "/db", scratch.path + "/copy.old"] {
      try #require(mkdir(path, 0o700) == 0)
    }
    for file in ["/db/000001.sst", "/.BACKUP.new"] { try writeFile(left + file, [1, 2, 3]) }
    try store.checkpoint(to: scratch.path + "/copy")
    #expect(entries(scratch.path) == ["copy", "copy.old", "data"])
    try store.close()
  }

  /// Work that only ends when it is woken, or never.
  private func watched(
    endsWhenWoken: Bool, late: @escaping @Sendable () -> Void = {}, release: Signal = Signal()
  ) -> Fault? {
    var work = WatchedWork(named: "the test's work")
    work.lookMilliseconds = 5
    work.stallMilliseconds = 200
    do throws(Fault) {
      try work.run(
        progress: { 0 }, wake: { if endsWhenWoken { release.raise() } }, late: late,
        work: { release.wait() })
      return nil
    } catch {
      return error
    }
  }

  @Test("A copy that hangs is woken") func woken() { #expect(watched(endsWhenWoken: true) == nil) }

  @Test("A copy that hangs for good is given up with its name, and cleans up should it end")
  func givenUp() {
    let cleaned = Signal()
    let release = Signal()
    let fault = watched(endsWhenWoken: false, late: { cleaned.raise() }, release: release)
    #expect(fault?.code == .deadlineExceeded && fault?.detail.contains("the test's work") == true)
    release.raise()
    #expect(cleaned.wait(milliseconds: 10_000))
  }
}
