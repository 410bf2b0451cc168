import Base
import ChannelMessages
import Codec

/// Callers' requests that wait for a read, or for credit. The stream's later requests wait behind them, to keep the order.
struct HeldRequests {
  private final class Stream {
    var requests = Fifo<(request: QueueRequest, bytes: Int)>()
    var bytes = 0
    /// The stream has ended. Its requests still count, as a caller may leave right after it has cancelled a job.
    var hasEnded = false
  }

  /// Bytes of one stream's requests; more: `unavailable`, and the caller repeats them on its next stream.
  private static let streamBytes = 4 * Limits.queueStreamWindow
  /// The memory of a decoded request without its contents.
  private static let requestBytes: Int = 640

  /// No stream is empty.
  private var streams: [UInt64: Stream] = [:]
  /// Each stream is in one of the two.
  private var runnable = Fifo<UInt64>()
  private var blocked: [UInt64] = []
  private(set) var bytes = 0

  var isEmpty: Bool { streams.isEmpty }
  var isRunnable: Bool { !runnable.isEmpty }

  func contains(_ id: UInt64) -> Bool { streams[id] != nil }
  func hasEnded(_ id: UInt64) -> Bool { streams[id]?.hasEnded == true }

  mutating func add(_ request: QueueRequest, from id: UInt64) throws(Fault) {
    let stream = streams[id] ?? Stream()
    if streams.updateValue(stream, forKey: id) == nil { runnable.append(id) }
    let size = Self.requestBytes + request.encodedSize
    stream.requests.append((request, size))
    stream.bytes += size
    bytes += size
    if stream.bytes > Self.streamBytes {
      throw Fault(.unavailable, "too many requests of the caller wait for the disk")
    }
  }

  /// Returns whether the stream has requests left.
  mutating func noteEnd(of id: UInt64) -> Bool {
    unblock(id)
    streams[id]?.hasEnded = true
    return contains(id)
  }

  mutating func remove(_ id: UInt64) {
    unblock(id)
    bytes -= streams.removeValue(forKey: id)?.bytes ?? 0
  }

  mutating func noteRead() { for id in exchange(&blocked, with: []) { runnable.append(id) } }

  mutating func unblock(_ id: UInt64) {
    guard !blocked.isEmpty, contains(id), let at = blocked.firstIndex(of: id) else { return }
    runnable.append(blocked.remove(at: at))
  }

  /// The streams take turns. The caller answers with `block` or `finishFirst`.
  mutating func next() -> (id: UInt64, request: QueueRequest)? {
    while let id = runnable.pop() {
      if let first = streams[id]?.requests.first { return (id, first.request) }
    }
    return nil
  }

  mutating func block(_ id: UInt64) { blocked.append(id) }

  /// Returns whether that was the last request of a stream that has ended.
  mutating func finishFirst(of id: UInt64) -> Bool {
    guard let stream = streams[id], let first = stream.requests.pop() else { return false }
    stream.bytes -= first.bytes
    bytes -= first.bytes
    if stream.requests.isEmpty { streams[id] = nil } else { runnable.append(id) }
    return stream.requests.isEmpty && stream.hasEnded
  }
}
