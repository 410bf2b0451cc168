import Base
import Testing

@testable import Queue

@Suite("A queue's cache under a shortage of memory")
struct EntryCacheTests {
  @Test("Only large entries go that are committed, and that nobody waits for")
  func spare() {
    var cache = EntryCache<UInt64>()
    for (sequence, bytes) in [(1, 5_000), (2, 5_000), (3, 100), (4, 5_000)] as [(UInt64, Int)] {
      cache.add(sequence, bytes: bytes, of: sequence, at: .zero)
      if sequence != 2 { cache.markSpare(sequence, bytes: bytes) }
    }
    cache.evictSpare(committed: 4)
    #expect((1...4).compactMap { cache[$0] } == [2, 3, 4])
    cache.add(1, bytes: 5_000, of: 1, at: .zero)
    cache.evictSpare(committed: 5)
    #expect((1...4).compactMap { cache[$0] } == [1, 2, 3])
  }
}
