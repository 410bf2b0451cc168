import Base
import ChannelMessages
import Codec

/// The streams of callers that have reached a lane before it knows who may call.
struct EarlyCallers {
  struct Stream {
    let id: UInt64
    let identity: QueueClient
    let open: QueueRequest
    var requests: [QueueRequest] = []
    fileprivate let since: Instant
    fileprivate var bytes = 0
  }

  static let refusal = Fault(.unavailable, "the lane has not reached the skill's main queue")

  private var streams: [UInt64: Stream] = [:]

  var isEmpty: Bool { streams.isEmpty }

  mutating func add(_ id: UInt64, _ identity: QueueClient, _ open: QueueRequest, at now: Instant) {
    streams[id] = Stream(id: id, identity: identity, open: open, since: now)
  }

  /// Ignores the requests of other streams. Throws `unavailable` beyond a stream's window.
  mutating func receive(_ request: QueueRequest, from id: UInt64) throws(Fault) {
    streams[id]?.requests.append(request)
    streams[id]?.bytes += request.encodedSize + Limits.queuePieceCost
    if streams[id]?.bytes ?? 0 > Limits.queueStreamWindow { throw Self.refusal }
  }

  /// Returns whether the stream was waiting.
  @discardableResult
  mutating func remove(_ id: UInt64) -> Bool { streams.removeValue(forKey: id) != nil }

  mutating func takeAll() -> [Stream] {
    exchange(&streams, with: [:]).values.sorted { $0.id < $1.id }
  }

  func overdue(at now: Instant) -> [UInt64] {
    streams.filter { now - $0.value.since >= .milliseconds(Limits.laneWaitMilliseconds) }.keys
      .sorted()
  }
}
