internal import Glibc

/// An entry's place in the chain.
public struct AuditLink: Sendable, Equatable {
  public var sequence: UInt64
  /// 64 hexadecimal digits.
  public var hash: String

  /// The predecessor of the first entry.
  public static let genesis: AuditLink = AuditLink(
    sequence: 0, hash: String(repeating: "0", count: 64))
}

/// The end of the chain, in a file beside the log that rotation leaves alone: `audit.head` for `audit.log`.
///
/// The file has one line of a fixed length, which is overwritten in place, so that it can change on a full disk.
public struct AuditHead: Equatable {
  private static let bytes: Int = 128

  public var last: AuditLink = .genesis
  /// The entries that the disk has refused. The next process reports them as lost.
  var unwritten: Int = 0

  /// Returns nil if the file is missing or damaged.
  public static func read(ofLog log: String) -> AuditHead? {
    let descriptor: Int32 = open(path(ofLog: log), O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    return read(descriptor)
  }

  /// Runs `change` under a lock between processes. If the file cannot be opened, `change` still runs, with an empty head.
  static func update(ofLog log: String, _ change: (inout AuditHead) -> Void) {
    let descriptor: Int32 = open(path(ofLog: log), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
    var head: AuditHead = AuditHead()
    guard descriptor >= 0 else { return change(&head) }
    defer { close(descriptor) }
    while flock(descriptor, LOCK_EX) != 0, errno == EINTR {}
    defer { _ = flock(descriptor, LOCK_UN) }
    let stored: AuditHead? = read(descriptor)
    head = stored ?? head
    change(&head)
    if head == stored { return }
    let text: String = "\(head.last.sequence) \(head.last.hash) \(head.unwritten)"
    let line: String = text + String(repeating: " ", count: bytes - 1 - text.utf8.count) + "\n"
    if pwrite(descriptor, line, bytes, 0) == bytes, head != AuditHead() {
      _ = fdatasync(descriptor)
    }
  }

  private static func path(ofLog log: String) -> String {
    (log.hasSuffix(".log") ? String(log.dropLast(4)) : log) + ".head"
  }

  private static func read(_ descriptor: Int32) -> AuditHead? {
    var line: [UInt8] = [UInt8](repeating: 0, count: bytes)
    guard pread(descriptor, &line, bytes, 0) == bytes else { return nil }
    let words: [Substring] = String(decoding: line.dropLast(), as: UTF8.self).split(separator: " ")
    guard words.count == 3, let sequence = UInt64(words[0]), AuditLine.isHash(words[1].utf8),
      let unwritten = UInt32(words[2])
    else { return nil }
    return AuditHead(
      last: AuditLink(sequence: sequence, hash: String(words[1])), unwritten: Int(unwritten))
  }
}

/// The end of one file of the log.
struct AuditTail {
  /// nil: the file's last bytes have no entry.
  private(set) var last: AuditLink?
  /// The length of an unfinished last line.
  private(set) var tornBytes: Int = 0

  /// Returns nil if the file is missing or empty.
  init?(of path: String) {
    let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    let size: Int = Int(lseek(descriptor, 0, SEEK_END))
    guard size > 0 else { return nil }
    var length: Int = 0
    while last == nil, length < min(size, 2 * AuditLine.mostBytes) {
      length = min(size, max(4 * length, 2 << 10))
      var bytes: [UInt8] = [UInt8](repeating: 0, count: length)
      guard pread(descriptor, &bytes, length, off_t(size - length)) == length else { return nil }
      let lines: [ArraySlice<UInt8>] = bytes.split(
        separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      tornBytes = lines.last?.count ?? 0
      last = lines.reversed().lazy.compactMap { AuditLine(Array($0))?.link }.first
    }
  }
}
