internal import CNgtcp2
internal import Glibc

/// The allocator of ngtcp2. A connection has pools of 64 objects and, while idle, uses the first few. Pages of a new pool go back
/// to the kernel, so they are resident only once they are written.
enum QuicMemory {
  /// Above the 8 KiB chunks for reordered data, which are short-lived.
  private static let poolBytes = 9 << 10

  // SAFETY: never changed or freed.
  nonisolated(unsafe) static let allocator: UnsafePointer<ngtcp2_mem> = {
    let made = UnsafeMutablePointer<ngtcp2_mem>.allocate(capacity: 1)
    made.initialize(to: ngtcp2_mem_default().pointee)
    made.pointee.malloc = { count, _ in QuicMemory.allocate(count) }
    return UnsafePointer(made)
  }()

  private static func allocate(_ count: Int) -> UnsafeMutableRawPointer? {
    guard let block = malloc(count) else { return nil }
    guard count >= poolBytes else { return block }
    let page = Int(getpagesize())
    let start = (Int(bitPattern: block) / page + 1) * page
    let end = (Int(bitPattern: block) + count) / page * page
    if start < end {
      madvise(UnsafeMutableRawPointer(bitPattern: start), end - start, MADV_DONTNEED)
    }
    return block
  }
}
