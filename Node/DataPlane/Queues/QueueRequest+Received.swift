import CallRules
import ChannelMessages
import NodeCore
import Queue

extension QueueRequest {
  /// Throws `bad_request`.
  static func received(_ bytes: UnsafeRawBufferPointer) throws(Fault) -> QueueRequest {
    guard let request = try? unsafe QueueRequest(decoding: bytes) else {
      throw Fault(.badRequest, "not a QueueRequest")
    }
    return request
  }

  /// Reads a stream's first message. Throws `bad_request`.
  static func opening(_ bytes: UnsafeRawBufferPointer, mayFollow: Bool = false) throws(Fault) -> (
    QueueName, QueueRequest
  ) {
    let open = try unsafe received(bytes)
    guard open.kind == .open else { throw Fault(.badRequest, "the first request must be OPEN") }
    guard mayFollow || open.follower.isEmpty else {
      throw Fault(.badRequest, "only a node may follow a queue")
    }
    guard let name = QueueName(queueOrLane: open.queue),
      name.lane == nil || QueueFeatures(of: open).hasLanes
    else { throw QueueName.fault(open.queue) }
    return (name, open)
  }
}
