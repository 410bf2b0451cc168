internal import Glibc
internal import Report

/// Why output did not arrive.
public enum OutputFailure: Equatable, Sendable {
  /// Its reader has ended, as `head` does when it has enough.
  case readerGone
  /// The reason in words: the disk is full, the output is closed.
  case lost(String)
}

/// Where output goes and confirmations come from: the process's descriptors, or a test's record.
public protocol Terminal: Sendable {
  var isOutputTerminal: Bool { get }
  var isErrorTerminal: Bool { get }
  var isInputTerminal: Bool { get }
  /// False when nobody reads any more.
  func write(output: String) -> Bool
  /// The same with the reason; nil when all of it was written.
  func put(output: String) -> OutputFailure?
  /// The same for output that may not be text.
  func put(bytes: [UInt8]) -> OutputFailure?
  /// Waits until a file has what was written; some disks tell only then that they are full.
  func syncOutput() -> OutputFailure?
  func write(error: String)
  /// False when nobody can have read it.
  func put(error: String) -> Bool
  /// One line without its end; nil at the end of the input.
  func readLine() -> String?
}

extension Terminal {
  public func put(output: String) -> OutputFailure? { write(output: output) ? nil : .readerGone }
  public func put(bytes: [UInt8]) -> OutputFailure? {
    put(output: String(decoding: bytes, as: UTF8.self))
  }
  public func syncOutput() -> OutputFailure? { nil }
  public func put(error: String) -> Bool {
    write(error: error)
    return true
  }
}

/// stdin, stdout and stderr of the process.
public struct ProcessTerminal: Terminal {
  public init() {
    // A reader that went away (`posthouse channel tail c | head`) is no reason to die by a signal.
    _ = signal(SIGPIPE, SIG_IGN)
    // Or else the next file that is opened has the number of a closed one, and gets the output.
    keepStandardStreamNumbers()
  }
  public var isOutputTerminal: Bool { isatty(1) == 1 }
  public var isErrorTerminal: Bool { isatty(2) == 1 }
  public var isInputTerminal: Bool { isatty(0) == 1 }
  public func write(output: String) -> Bool { send(1, output) == nil }
  public func put(output: String) -> OutputFailure? { send(1, output) }
  public func put(bytes: [UInt8]) -> OutputFailure? { send(1, bytes) }
  public func write(error: String) { _ = send(2, error) }
  public func put(error: String) -> Bool { send(2, error) == nil }
  public func syncOutput() -> OutputFailure? {
    var facts = stat()
    guard unsafe fstat(1, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG, fsync(1) != 0 else {
      return nil
    }
    return [ENOSPC, EDQUOT, EIO].contains(errno) ? failure(errno) : nil
  }
  public func readLine() -> String? { Swift.readLine() }

  private func failure(_ code: Int32) -> OutputFailure {
    switch code {
    case EPIPE: .readerGone
    case EBADF: .lost("it is closed")
    default: .lost(unsafe String(cString: strerror(code)))
    }
  }

  private func send(_ descriptor: Int32, _ text: String) -> OutputFailure? {
    send(descriptor, Array(text.utf8))
  }

  private func send(_ descriptor: Int32, _ bytes: [UInt8]) -> OutputFailure? {
    var done = 0
    while done < bytes.count {
      let n = unsafe bytes.withUnsafeBytes {
        unsafe Glibc.write(descriptor, $0.baseAddress! + done, $0.count - done)
      }
      if n > 0 {
        done += n
      } else if errno == EAGAIN {
        // Somebody has set the terminal or pipe so.
        var ready = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        _ = unsafe poll(&ready, 1, -1)
      } else if errno != EINTR {
        return failure(errno)
      }
    }
    return nil
  }
}
