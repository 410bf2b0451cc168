import ChannelMessages
import DataPlane
import NodeCore

/// Sends the responses of one queue to its clients' streams, in order for each client.
///
/// A confirmation that no program waits for leaves with the client's next response, which saves a packet and a wake-up on both
/// sides. Without such a response it leaves after `longestDelay`.
final class ResponseSender {
  /// A response with a piece of this size is large.
  static let largeBytes: Int = 16 << 10
  private static let longestDelay = Interval.milliseconds(5)

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private var delayed: [UInt64: [QueueResponse]] = [:]
  private var timer: TimerID?

  init(on shard: Shard) { self.shard = shard }

  func send(_ response: QueueResponse, to client: UInt64) {
    flush(client)
    pass(response, to: client)
  }

  func sendSoon(_ response: QueueResponse, to client: UInt64) {
    delayed[client, default: []].append(response)
    guard timer == nil else { return }
    timer = shard.loop.schedule(after: Self.longestDelay) { [self] in
      timer = nil
      flushAll()
    }
  }

  func flush(_ client: UInt64) {
    for response in delayed.removeValue(forKey: client) ?? [] { pass(response, to: client) }
  }

  func flushAll() { for client in delayed.keys.sorted() { flush(client) } }

  private func pass(_ response: QueueResponse, to client: UInt64) {
    shard.queueStreams.send(.response(client, response), to: QueueStreams.loop(of: client))
  }
}
