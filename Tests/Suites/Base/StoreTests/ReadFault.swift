import Glibc
import Report

/// A fault of the disk under RocksDB: one read of a table file fails in the system call.
struct ReadFault: Sendable {
  enum Kind: CaseIterable {
    /// The read fails with EIO.
    case error
    /// The file seems to end within the read.
    case short
    /// The read succeeds with a wrong byte.
    case flipped
  }

  let kind: Kind
  /// Whether later reads of the same place fail too.
  let isLasting: Bool

  static let all = Kind.allCases.flatMap { kind in
    [false, true].map { ReadFault(kind: kind, isLasting: $0) }
  }

  /// Runs `body` and fails its read number `read` (from 0, on any thread) of the table files whose paths begin with `prefix`.
  /// - Returns: false if there were fewer reads.
  func inject(in prefix: String, at read: Int, _ body: () throws -> Void) rethrows -> Bool {
    injections.withLock { $0[prefix] = Injection(fault: self, readsToPass: read) }
    defer { injections.withLock { $0[prefix] = nil } }
    try body()
    return injections.withLock { $0[prefix]?.place != nil }
  }
}

private struct Injection {
  let fault: ReadFault
  var readsToPass: Int
  /// The bad byte, once a read has failed.
  var place: (file: String, offset: Int)?
  var isOver = false

  /// The position of the bad byte within this read, if the read is to fail.
  mutating func badByte(_ file: String, _ range: Range<Int>) -> Int? {
    if readsToPass == 0 { place = (file, range.lowerBound + min(range.count / 4, 100)) }
    readsToPass -= 1
    guard !isOver, let place, place.file == file, range.contains(place.offset) else { return nil }
    let position = place.offset - range.lowerBound
    // RocksDB asks for the rest of a short read, and believes only an empty answer.
    isOver = !fault.isLasting && (fault.kind != .short || position == 0)
    return position
  }
}

/// By path prefix, so that tests can run side by side.
private let injections = Lock([String: Injection]())

private func path(of file: Int32) -> String {
  var bytes = [UInt8](repeating: 0, count: Int(PATH_MAX))
  let count = readlink("/proc/self/fd/\(file)", &bytes, bytes.count)
  return String(decoding: bytes.prefix(max(count, 0)), as: UTF8.self)
}

/// glibc's `pread` by its second name.
private let systemRead = unsafeBitCast(
  dlsym(nil, "pread64"),
  to: (@convention(c) (Int32, UnsafeMutableRawPointer?, Int, Int) -> Int).self)

/// Replaces `pread` in the test program, and thereby in RocksDB. Reads without an injected fault pass through.
@_cdecl("pread")
public func readWithFaults(
  _ file: Int32, _ bytes: UnsafeMutableRawPointer?, _ count: Int, _ offset: Int
) -> Int {
  let hit = injections.withLock { injections -> (ReadFault.Kind, Int)? in
    if injections.isEmpty { return nil }
    let path = path(of: file)
    guard path.hasSuffix(".sst"), let prefix = injections.keys.first(where: path.hasPrefix),
      let position = injections[prefix]!.badByte(path, offset..<offset + count)
    else { return nil }
    return (injections[prefix]!.fault.kind, position)
  }
  switch hit {
  case nil:
    return systemRead(file, bytes, count, offset)
  case (.error, _)?:
    errno = EIO
    return -1
  case (.short, let position)?:
    return systemRead(file, bytes, position, offset)
  case (.flipped, let position)?:
    let done = systemRead(file, bytes, count, offset)
    if position < done { bytes?.assumingMemoryBound(to: UInt8.self)[position] ^= 0x5a }
    return done
  }
}
