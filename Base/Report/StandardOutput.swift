public import Base
internal import Glibc

/// Standard output as a destination of log lines.
public enum StandardOutput {
  /// A pipe does not mix a write of this size with those of standard error (`PIPE_BUF`).
  public static let atomicBytes: Int = 4_096

  /// Blocks until the reader has taken all bytes.
  public static func append(_ bytes: [UInt8]) throws(Fault) {
    var written: Int = 0
    while written < bytes.count {
      let count: Int = bytes[written...].withUnsafeBytes {
        write(STDOUT_FILENO, $0.baseAddress, $0.count)
      }
      if count > 0 {
        written += count
      } else if errno == EAGAIN {
        var writable: pollfd = pollfd(fd: STDOUT_FILENO, events: Int16(POLLOUT), revents: 0)
        _ = poll(&writable, 1, -1)
      } else if errno != EINTR {
        let cause: String = String(cString: strerror(errno))
        throw Fault(.internal, "cannot write to standard output: \(cause)")
      }
    }
  }
}
