internal import Glibc
internal import Report

/// Writes lines to a pipe on a thread of its own, in order: nobody waits for a slow reader.
public final class LineWriter: Sendable {
  private struct State {
    var lines: [[UInt8]] = []
    var bytes = 0
    var isEnding = false
    /// The reader is gone, or was too slow.
    var isBroken = false
  }
  private let state = Lock(State())
  private let news = Signal()
  private let done = Signal()
  private let most: Int

  /// `most`: bytes that may wait for the reader; more: it counts as gone. `closes`: the descriptor is closed after the last line.
  public init(to descriptor: Int32, named name: String, most: Int, closes: Bool = false) {
    self.most = most
    WorkerThread.detach(named: name) { [self] in
      while let line = next() {
        if !writeAll(line, to: descriptor) { state.withLock { $0.isBroken = true } }
      }
      if closes { close(descriptor) }
      done.raise()
    }
  }

  /// Bytes that wait for the reader, without the line that is being written.
  public var waitingBytes: Int { state.withLock { $0.bytes } }

  /// Adds the line's end. False when nobody reads any more.
  @discardableResult public func write(_ line: [UInt8]) -> Bool {
    let isTaken = state.withLock { state -> Bool in
      if state.bytes + line.count > most { state.isBroken = true }
      if state.isBroken || state.isEnding { return false }
      state.lines.append(line + [UInt8(ascii: "\n")])
      state.bytes += line.count + 1
      return true
    }
    if isTaken { news.raise() }
    return isTaken
  }

  /// Takes no more lines. Waits for those that are written, as long as `milliseconds`.
  public func finish(milliseconds: Int) {
    state.withLock { $0.isEnding = true }
    news.raise()
    if done.wait(milliseconds: milliseconds) { done.raise() }
  }

  /// Waits for a line; nil: there will be none.
  private func next() -> [UInt8]? {
    while true {
      let (line, isOver) = state.withLock { state -> ([UInt8]?, Bool) in
        if state.isBroken || state.lines.isEmpty { return (nil, state.isBroken || state.isEnding) }
        let line = state.lines.removeFirst()
        state.bytes -= line.count
        return (line, false)
      }
      if line != nil || isOver { return line }
      news.wait()
    }
  }
}

private func writeAll(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
  var rest = bytes[...]
  while !rest.isEmpty {
    let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
    if count > 0 {
      rest = rest.dropFirst(count)
    } else if !waitFor(descriptor, POLLOUT) {
      return false
    }
  }
  return true
}
