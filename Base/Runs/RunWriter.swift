public import Base
internal import Digest
internal import DiskFiles
internal import Glibc

/// Writes a file of runs, once, from its begin to its end.
///
/// Behind the runs stands their list: table u8, length of the first key u16, it, length of the last key u16, it, offset u64,
/// bytes u32, sum u64 each; then bytes of the list u64, its sum u64, and the magic u64. Big-endian.
public final class RunWriter {
  static let magic: UInt64 = 0x5048_5255_4e53_0001  // PHRUNS, version 1
  static let endBytes = 24
  static let blockBytes = 4096
  private static let flushBytes = 1 << 20

  /// O_DIRECT, which the C header hides behind _GNU_SOURCE; the value differs between architectures.
  public static var direct: Int32 {
    #if arch(arm64)
      0o200000
    #else
      0o40000
    #endif
  }

  public let file: UInt64
  private let path: String
  private let descriptor: Int32
  private let isDirect: Bool
  private var buffer: UnsafeMutableRawBufferPointer
  /// Bytes in the buffer, and bytes of the file before them.
  private var held = 0
  private var written = 0
  public private(set) var entries: [RunEntry] = []

  // The run that is being written.
  private var table = Table.records
  private var start = 0
  private var shared = 0
  private var first: [UInt8] = []
  private var last: [UInt8] = []
  private var isOpen = false

  /// `isDirect`: the file system can write past the page cache, where a copy would push out what is read.
  public init(_ path: String, file: UInt64, isDirect: Bool) throws(Fault) {
    self.path = path
    self.file = file
    self.isDirect = isDirect
    let flags = O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | (isDirect ? RunWriter.direct : 0)
    descriptor = open(path, flags, 0o600)
    guard descriptor >= 0 else { throw systemFault("create", path) }
    buffer = .allocate(byteCount: 2 * RunWriter.flushBytes, alignment: RunWriter.blockBytes)
  }

  deinit {
    close(descriptor)
    buffer.deallocate()
  }

  /// Bytes of the file so far.
  public var bytes: Int { written + held }

  /// Adds a row behind the last one. `shared`: how many first bytes all keys of its group have in common.
  /// - Parameter cut: bytes at which a run ends.
  public func add(
    _ table: Table, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, shared: Int,
    cut: Int
  ) throws(Fault) {
    if isOpen {
      // A large row begins a run, so that the small rows before it are read without it.
      let isSame =
        table == self.table && shared == self.shared && bytes - start < cut && value.count < cut
        && first.withUnsafeBytes { memcmp($0.baseAddress!, key.baseAddress!, shared) == 0 }
      if !isSame { endRun() }
    }
    try makeSpace(for: 2 + shared + Run.rowHeadBytes + key.count + value.count)
    if !isOpen {
      isOpen = true
      self.table = table
      self.shared = shared
      start = bytes
      first = [UInt8](key)
      put(UInt16(shared))
      put(UnsafeRawBufferPointer(rebasing: key[..<shared]))
    }
    put(UInt16(key.count - shared))
    put(UInt32(value.count))
    put(UnsafeRawBufferPointer(rebasing: key[shared...]))
    put(value)
    last.removeAll(keepingCapacity: true)
    last.append(contentsOf: key)
  }

  /// Adds a row behind the last one.
  public func add(_ table: Table, _ row: Row, shared: Int, cut: Int) throws(Fault) {
    try row.key.withUnsafeBytes { key in
      row.value.withUnsafeBytes { value in
        Result { () throws(Fault) in try add(table, key, value, shared: shared, cut: cut) }
      }
    }.get()
  }

  /// Adds a row of another run.
  public func add(_ table: Table, _ run: Run, _ row: Int, cut: Int) throws(Fault) {
    try run.withRow(row) { (shared, rest, value) throws(Fault) in
      let key = [UInt8](shared) + rest
      var failure: Fault?
      key.withUnsafeBytes { key in
        do throws(Fault) { try add(table, key, value, shared: shared.count, cut: cut) } catch {
          failure = error
        }
      }
      if let failure { throw failure }
    }
  }

  /// Ends the run that is being written: the next row begins another.
  public func endRun() {
    guard isOpen else { return }
    isOpen = false
    let bytes = bytes - start
    let run = UnsafeRawBufferPointer(rebasing: buffer[(start - written)..<held])
    let place = RunPlace(
      file: file, offset: UInt64(start), bytes: UInt32(bytes), sum: xxh3_128(run).low)
    entries.append(RunEntry(table: table, first: first, last: last, place: place))
  }

  private func put<T: FixedWidthInteger>(_ value: T) {
    buffer.storeBytes(of: value.bigEndian, toByteOffset: held, as: T.self)
    held += MemoryLayout<T>.size
  }

  private func put(_ bytes: UnsafeRawBufferPointer) {
    guard let from = bytes.baseAddress else { return }
    (buffer.baseAddress! + held).copyMemory(from: from, byteCount: bytes.count)
    held += bytes.count
  }

  /// Writes what stands before the open run, as its sum is still to be made; grows the buffer when that is not enough.
  private func makeSpace(for bytes: Int) throws(Fault) {
    if held >= RunWriter.flushBytes {
      let ready = isOpen ? start - written : held
      try flush(ready / RunWriter.blockBytes * RunWriter.blockBytes)
    }
    guard held + bytes > buffer.count else { return }
    let wanted = max(buffer.count * 2, held + bytes)
    let more = UnsafeMutableRawBufferPointer.allocate(
      byteCount: (wanted + RunWriter.blockBytes) / RunWriter.blockBytes * RunWriter.blockBytes,
      alignment: RunWriter.blockBytes)
    more.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[..<held]))
    buffer.deallocate()
    buffer = more
  }

  private func flush(_ count: Int) throws(Fault) {
    guard count > 0 else { return }
    var done = 0
    while done < count {
      let n = pwrite(descriptor, buffer.baseAddress! + done, count - done, off_t(written + done))
      if n < 0, errno == EINTR { continue }
      guard n > 0 else { throw systemFault("write", path) }
      done += n
    }
    memmove(buffer.baseAddress!, buffer.baseAddress! + count, held - count)
    held -= count
    written += count
  }

  /// Writes the list and syncs the file. Its name is on disk once its directory is synced, too.
  /// - Returns: the runs, and the bytes of the file.
  public func finish() throws(Fault) -> (entries: [RunEntry], size: Int) {
    endRun()
    var list: [UInt8] = []
    for entry in entries {
      list.append(entry.table.rawValue)
      for key in [entry.first, entry.last] { list += bigEndianBytes(UInt16(key.count)) + key }
      list += bigEndianBytes(entry.place.offset) + bigEndianBytes(entry.place.bytes)
      list += bigEndianBytes(entry.place.sum)
    }
    let end =
      bigEndianBytes(UInt64(list.count)) + bigEndianBytes(xxh3_128(list).low)
      + bigEndianBytes(RunWriter.magic)
    try makeSpace(for: list.count + end.count + RunWriter.blockBytes)
    list.withUnsafeBytes { put($0) }
    end.withUnsafeBytes { put($0) }
    let size = bytes
    // Past the page cache only whole blocks can be written.
    let filler =
      isDirect ? (RunWriter.blockBytes - held % RunWriter.blockBytes) % RunWriter.blockBytes : 0
    memset(buffer.baseAddress! + held, 0, filler)
    held += filler
    try flush(held)
    guard ftruncate(descriptor, off_t(size)) == 0 else { throw systemFault("write", path) }
    guard fdatasync(descriptor) == 0 else { throw systemFault("sync", path) }
    return (entries, size)
  }
}
