internal import Glibc
internal import Report

/// Reads lines from a pipe, terminal or file on a thread of its own, until its end.
///
/// `receive` gets each line without its end, on that thread; it may take its time, and nothing is read meanwhile. `end` comes
/// once, with the reason if it is not the plain end. The descriptor stays open.
public func readLines(
  from descriptor: Int32, named name: String, longest: Int,
  _ receive: @escaping @Sendable ([UInt8]) -> Void, end: @escaping @Sendable (String?) -> Void
) {
  WorkerThread.detach(named: name) {
    var line: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 64 << 10)
    while true {
      let count = buffer.withUnsafeMutableBytes { readSome(descriptor, $0) }
      if count <= 0 {
        // The last line may have no end.
        if !line.isEmpty { receive(line) }
        return end(count == 0 ? nil : "reading: \(reason(errno))")
      }
      var rest = buffer[..<count]
      while let at = rest.firstIndex(of: UInt8(ascii: "\n")) {
        line += rest[..<at]
        receive(line)
        line = []
        rest = rest[(at + 1)...]
      }
      line += rest
      if line.count > longest { return end("a line of more than \(longest) bytes") }
    }
  }
}

/// Waits where the other side has made the pipe non-blocking.
private func readSome(_ descriptor: Int32, _ buffer: UnsafeMutableRawBufferPointer) -> Int {
  while true {
    let count = read(descriptor, buffer.baseAddress, buffer.count)
    if count >= 0 { return count }
    guard waitFor(descriptor, POLLIN) else { return -1 }
  }
}

/// After a call has failed: waits until it can be tried again. False: it cannot.
func waitFor(_ descriptor: Int32, _ event: Int32) -> Bool {
  if errno == EINTR { return true }
  guard errno == EAGAIN else { return false }
  var one = pollfd(fd: descriptor, events: Int16(event), revents: 0)
  return poll(&one, 1, -1) >= 0 || errno == EINTR
}

func reason(_ number: Int32) -> String { String(cString: strerror(number)) }
