import Base
import ChannelMessages
import Queue

/// A client's stream: ordered in both directions, and either end may hear of its break first.
final class SimStream {
  enum Input {
    indirect case request(QueueRequest)
    /// A PING of the client's session.
    case heartbeat(stamp: UInt64)
  }

  let id: UInt64
  let client: QueueClient
  var inputs = Fifo<Input>()
  var responses = Fifo<QueueResponse>()
  var isBroken = false
  var stalledUntil = Instant.zero
  /// The error with which the queue has closed the stream.
  var refusal: Fault?

  init(id: UInt64, client: QueueClient) {
    self.client = client
    self.id = id
  }
}
