internal import Base
internal import CSys
internal import DiskFiles
internal import Glibc
internal import Report

/// The file of a segment. Its bytes are used again for later segments, so that a sync writes data and no metadata. For the same
/// reason, a new file is filled with zeros ahead of its entries while it is synced often.
final class SegmentFile: @unchecked Sendable {
  let path: String
  private let descriptor: Int32
  /// Bytes that the file has. The thread that appends changes it.
  private(set) var size: Int
  private struct Progress {
    /// Writes so far.
    var writes = 0
    /// Where the last of them ended, and up to where the kernel was told to begin writing.
    var end = 0
    var begun = 0
    /// The syncs since a write last made the file grow.
    var syncs: Int = 0
    var needsWriting: Bool { end - begun >= SegmentFile.stepBytes }
  }
  private let progress: Lock<Progress>
  /// How many writes the last sync has found.
  private let synced = Lock(0)

  /// Bytes by which a file grows, and after which the kernel is told to begin writing, so that a sync has little left to do.
  private static let stepBytes = 1 << 20
  /// The syncs in a step from which zeros pay. They double the bytes written, and spare each sync a commit of the file system's
  /// journal.
  private static let frequentSyncs: Int = 16

  init(_ path: String, makes: Bool) throws(Fault) {
    self.path = path
    descriptor = open(path, O_RDWR | (makes ? O_CREAT : 0) | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw systemFault("open", path) }
    var facts = stat()
    guard fstat(descriptor, &facts) == 0 else { throw systemFault("examine", path) }
    size = Int(facts.st_size)
    // Whoever had the file before may not have synced it.
    progress = Lock(Progress(writes: size > 0 ? 1 : 0))
  }

  deinit { close(descriptor) }

  /// The first bytes, fewer when the file ends.
  func head(_ count: Int) throws(Fault) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    let n = bytes.withUnsafeMutableBytes { pread(descriptor, $0.baseAddress, count, 0) }
    guard n >= 0 else { throw systemFault("read", path) }
    return Array(bytes[..<n])
  }

  /// Reads on from `from`, at least up to `to` if the file goes as far, a step at a time.
  /// - Returns: where reading ended.
  func read(into target: UnsafeMutableRawPointer, from: Int, to: Int, most: Int) throws(Fault)
    -> Int
  {
    let wanted = min(max(to, from + SegmentFile.stepBytes), size, most)
    var done = from
    while done < wanted {
      let n = pread(descriptor, target + done, wanted - done, off_t(done))
      if n < 0, errno == EINTR { continue }
      guard n >= 0 else { throw systemFault("read", path) }
      if n == 0 { break }
      done += n
    }
    return done
  }

  func write(_ bytes: UnsafeRawPointer, _ count: Int, at: Int) throws(Fault) {
    if at + count > size { reserveIfSyncsAreRare(to: at + count) }
    try grow(to: at + count)
    // Counted behind the write: a sync that ended before does not count for it.
    defer {
      progress.withLock {
        $0.writes += 1
        $0.end = at + count
      }
    }
    try put(bytes, count, at: at)
  }

  /// Whether `beginWriting` is due.
  var needsWriting: Bool { progress.withLock { $0.needsWriting } }

  /// Tells the kernel to begin writing. From any thread: the call may block.
  func beginWriting() {
    let (from, to) = progress.withLock { progress in
      // Asked twice for the same bytes: the last page would be written again and again.
      guard progress.needsWriting else { return (0, 0) }
      defer { progress.begun = progress.end }
      return (progress.begun, progress.end)
    }
    if to > from { sys_begin_writing(descriptor, Int64(from), Int64(to - from)) }
  }

  private func put(_ bytes: UnsafeRawPointer, _ count: Int, at: Int) throws(Fault) {
    var done = 0
    while done < count {
      let n = pwrite(descriptor, bytes + done, count - done, off_t(at + done))
      if n < 0, errno == EINTR { continue }
      guard n > 0 else { throw systemFault("write", path) }
      done += n
    }
  }

  /// Grows the file without writing to it. The first step, and any failure, is left to `grow`.
  private func reserveIfSyncsAreRare(to end: Int) {
    let syncs: Int = progress.withLock { exchange(&$0.syncs, with: 0) }
    guard size > 0, syncs < Self.frequentSyncs else { return }
    let next: Int = (end + Self.stepBytes - 1) / Self.stepBytes * Self.stepBytes
    if posix_fallocate(descriptor, off_t(size), off_t(next - size)) == 0 { size = next }
  }

  /// Makes sure of the space up to `end`, by writing zeros.
  func grow(to end: Int) throws(Fault) {
    if size >= end { return }
    while size < end || size % SegmentFile.stepBytes != 0 {
      let step = SegmentFile.zeros.count - size % SegmentFile.zeros.count
      try SegmentFile.zeros.withUnsafeBufferPointer { (zeros) throws(Fault) in
        try put(zeros.baseAddress!, step, at: size)
      }
      size += step
    }
  }

  /// Begins to be used for another segment.
  func begin() {
    progress.withLock { progress in
      progress.end = 0
      progress.begun = 0
    }
  }

  /// Returns once all earlier writes are on disk. False with errno set when that failed.
  func sync() -> Bool {
    // The lock is held meanwhile: another thread that asks must wait for the same pages.
    synced.withLock { synced in
      let (now, end) = progress.withLock { ($0.writes, $0.end) }
      if synced == now { return true }
      // The kernel tells a failure once, and takes the pages for written then.
      guard synced >= 0, fdatasync(descriptor) == 0 else {
        synced = -1
        return false
      }
      synced = now
      progress.withLock {
        $0.begun = min(max($0.begun, end), $0.end)
        $0.syncs += 1
      }
      return true
    }
  }

  /// The page cache makes folios as large as the writes that fill a file, and each later write and sync walks all blocks of its
  /// folio: with 1 MiB at a time, a sync took a sixth more processor time.
  private static let zeros = [UInt8](repeating: 0, count: 64 << 10)
}
