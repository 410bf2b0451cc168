import Base
import Report
import Testing

@testable import Store

@Suite("Memory and disk that the store gives back", .timeLimit(.minutes(10)))
struct ReclaimTests {
  private final class Capture: Sendable {
    let freed: Signal
    init(_ freed: Signal) { self.freed = freed }
    deinit { freed.raise() }
  }

  private func record(_ number: Int) -> [UInt8] { key(1) + key(1) + key(number) }

  private func store(_ sizes: [Int], at path: String) throws -> Store {
    let store = try Store(path: path, options: small())
    var set = WriteSet()
    for (number, size) in sizes.enumerated() {
      set.put(.records, key: record(number), value: [UInt8](repeating: 7, count: size))
    }
    try store.write(set, synced: false)
    try store.flush()
    return store
  }

  @Test("A finished job releases what it has captured")
  func closures() {
    let queue = WorkQueue(named: "test", threads: 1)
    defer { queue.stop() }
    let freed = Signal()
    queue.add { [capture = Capture(freed)] in withExtendedLifetime(capture) {} }
    #expect(freed.wait(milliseconds: 20_000))
  }

  @Test("The files of deleted records go without a further write")
  func deleted() throws {
    let scratch = try Scratch()
    let store = try store([300_000, 300_000], at: scratch.data)
    var set = WriteSet()
    set.deleteRange(.records, from: record(0), to: record(2))
    try store.write(set, synced: false)
    #expect(store.logFlusher.runBytes > 600_000)
    store.reclaimDeleted(leastBytes: 500_000)
    #expect(eventually { store.logFlusher.runBytes == 0 })
    try store.close()
  }

  @Test("A small record is read without the large one behind it")
  func smallRecord() throws {
    let scratch = try Scratch()
    let store = try store([100, 400_000], at: scratch.data)
    #expect(try store.lastRow(.records, atOrBefore: record(0), prefix: 16)?.value.count == 100)
    #expect(store.figures().cacheBytes < 100_000)
    try store.close()
  }
}
