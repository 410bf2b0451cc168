public import Base

/// The outcome of a publish.
public enum PublishOutcome: Sendable, Equatable {
  /// Ordered, and as durable as was asked. `duplicate`: a retry, answered as the first time.
  case accepted(sequence: UInt64, duplicate: Bool)
  /// Not in the channel, never will be. `winner`: for commits, the sequence of the commit that won.
  case refused(Fault, winner: UInt64)
  /// Answers a question (`GroupRequest.isQuestion`).
  case found(GroupAnswer)
}

/// A word of a channel's engine to a session, other than a delivery. It travels unchanged as an effect, as mail between loops and
/// as mail on a link. `Channel` is a `ChannelRef` within a node, and the channel's number on a link.
public enum SessionEvent<Channel: Sendable>: Sendable {
  /// Answers a publish. A session's answers may come in another order than its publishes: the token matches them.
  case answer(Channel, token: UInt64, mls: MLSKind, PublishOutcome)
  /// So many of the session's publishes with the token `counted` are written.
  case written(count: Int)
  /// A subscribe was refused, or took effect when `head` was the last sequence written.
  case subscribed(Channel, token: UInt64, head: UInt64, Fault?)
  /// A reader without `follow` has reached the head, or its limit.
  case readEnded(Channel)
  /// Ends the session's stream. The sender has forgotten the session already; a close that follows is harmless.
  case end(Fault)
  /// Stops, or goes on with, the reading of the session's publishes.
  case pause
  case resume

  /// Returns the event with the channel's other name; nil: the channel has no such name.
  @inlinable @inline(__always)
  public func mapChannel<Other>(_ name: (Channel) -> Other?) -> SessionEvent<Other>? {
    switch self {
    case .answer(let channel, let token, let mls, let outcome):
      name(channel).map { .answer($0, token: token, mls: mls, outcome) }
    case .written(let count): .written(count: count)
    case .subscribed(let channel, let token, let head, let fault):
      name(channel).map { .subscribed($0, token: token, head: head, fault) }
    case .readEnded(let channel): name(channel).map { .readEnded($0) }
    case .end(let fault): .end(fault)
    case .pause: .pause
    case .resume: .resume
    }
  }
}
