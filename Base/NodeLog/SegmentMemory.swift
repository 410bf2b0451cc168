internal import Base
internal import Glibc
internal import Report

/// Zeroed memory of a segment. Blocks of the usual size are used again: fresh pages cost more than all else of a write where a
/// hypervisor must back them first.
final class SegmentMemory: @unchecked Sendable {
  let base: UnsafeMutableRawPointer
  let capacity: Int
  private let pool: SegmentPool

  init(_ base: UnsafeMutableRawPointer, _ capacity: Int, _ pool: SegmentPool) {
    self.base = base
    self.capacity = capacity
    self.pool = pool
  }

  deinit { pool.giveBack(base, capacity) }
}

/// Free blocks of memory for segments.
final class SegmentPool: Sendable {
  private struct Block: @unchecked Sendable {
    var base: UnsafeMutableRawPointer
  }
  private let usual: Int
  private let free = Lock<[Block]>([])
  private static let most = 2
  private static let smallPagesBytes = 2 << 20

  init(usual: Int) { self.usual = usual }

  deinit { removeAll() }

  func removeAll() {
    for block in free.withLock({ exchange(&$0, with: []) }) { munmap(block.base, usual) }
  }

  func take(atLeast bytes: Int) -> SegmentMemory {
    let capacity = max(usual, (bytes + 4095) & ~4095)
    if capacity == usual, let block = free.withLock({ $0.popLast() }) {
      return SegmentMemory(block.base, usual, self)
    }
    let base = mmap(nil, capacity, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard let base, base != MAP_FAILED else {
      invariantFailure("no memory for \(capacity) bytes of the log")
    }
    // Huge pages spare a busy node most page faults. A node that writes little never comes as far as the first of them.
    if capacity > SegmentPool.smallPagesBytes {
      _ = madvise(
        base + SegmentPool.smallPagesBytes, capacity - SegmentPool.smallPagesBytes, MADV_HUGEPAGE)
    }
    return SegmentMemory(base, capacity, self)
  }

  fileprivate func giveBack(_ base: UnsafeMutableRawPointer, _ capacity: Int) {
    let isRetained =
      capacity == usual
      && free.withLock { free in
        if free.count == SegmentPool.most { return false }
        free.append(Block(base: base))
        return true
      }
    if !isRetained { munmap(base, capacity) }
  }
}
