internal import Glibc

/// The terminal at which a person has started this process. Reading never blocks, so a prompt can be cancelled.
package final class Keyboard: Sendable {
  /// The kernel drops the rest of a line of this length.
  package static let lineBytes: Int = 4095

  private let descriptor: Int32

  /// Fails without a terminal, and in a background job, which reading would stop.
  package init?() {
    let opened: Int32 =
      isatty(STDIN_FILENO) == 1
      ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0) : open("/dev/tty", O_RDONLY | O_CLOEXEC)
    guard opened >= 0 else { return nil }
    guard [getpgrp(), -1].contains(tcgetpgrp(opened)) else {
      close(opened)
      return nil
    }
    descriptor = opened
  }

  deinit { close(descriptor) }

  /// Drops the keys that were typed ahead.
  package func discardInput() { tcflush(descriptor, TCIFLUSH) }

  /// Returns a line without its end, or nil after Ctrl-D. Throws if the task is cancelled.
  package func readLine() async throws -> [UInt8]? {
    var line: [UInt8] = []
    while line.count < Self.lineBytes {
      try await Task.sleep(for: .milliseconds(50))
      var ready: pollfd = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
      guard poll(&ready, 1, 0) > 0 else { continue }
      guard let chunk = readChunk(from: descriptor), !chunk.isEmpty else { return nil }
      line += chunk
      if let end = line.firstIndex(where: "\r\n".utf8.contains) { return Array(line[..<end]) }
    }
    return line
  }
}
