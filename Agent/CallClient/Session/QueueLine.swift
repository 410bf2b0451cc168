import AgentBase
import Base
import ChannelMessages
import Codec

/// One attempt at a queue: an attachment of the session, or a stream of its own to a node that has no sessions.
protocol QueueLine: AnyObject {
  var node: any NodeAccess { get }
  func send(_ requests: [QueueRequest])
  /// Drops the pieces of a lease's result that have not left.
  func withdraw(lease: UInt64)
  /// Another node may serve this queue better.
  func noteFault()
  /// The user hears nothing more.
  func cancel()
}

/// A stream that asks a session for a line, and gets the line's responses.
protocol LineUser: RpcReceiver {
  /// False: the user has closed, has a line, or has gone to another session.
  func awaitsLine(of session: ClusterSession) -> Bool
  /// Calls wait for the line, so it comes before those of idle skills.
  var isUrgent: Bool { get }
  /// The longest pause between the session's heartbeats.
  var heartbeat: Interval { get }
  func receive(_ line: any QueueLine)
  /// The whole session has failed, and any line with it. The user gets a new line by itself.
  func receiveOutage(_ error: AgentError, isFinal: Bool)
  /// The session has closed without any failure. The user gets a new line by itself.
  func receiveMove()
  func receiveNodeSilence(_ isSilent: Bool)
}

/// A `QueueService/Attach` stream, for a node of version 0.3.0 or earlier.
final class SingleLine: QueueLine {
  let node: any NodeAccess
  private let stream: any RpcStream

  init(to node: any NodeAccess, for user: any RpcReceiver) {
    self.node = node
    stream = node.open(QueueService.attach.path, user)
  }

  func send(_ requests: [QueueRequest]) {
    for request in requests { stream.send(request.framed()) }
  }
  /// The transport has all pieces already.
  func withdraw(lease: UInt64) {}
  func noteFault() { node.noteFault(isSilent: false) }
  func cancel() { stream.cancel() }
}
