public import Base
public import Engine

/// An order to the node that has the sessions. Effects are carried out in order.
public enum FarEffect: Sendable {
  case mail(NodeID, LinkMail)
  // For sessions of this loop, in the words of an engine of this node.
  /// One effect for all sessions that get the message.
  case deliver([SessionID], ChannelRef, Delivery, from: NodeID)
  case event(SessionID, SessionEvent<ChannelRef>)
  /// Drops the credit that the session owed that node.
  case forgive(SessionID, NodeID)
  /// Asks for a newer map than this revision, and then for `receiveOwner` of that channel.
  case wantMap(after: UInt64, ChannelRef)
  /// Publishes without a session: nobody waits for them. A peer that sends such breaks the rules,
  /// harmlessly.
  case stray(NodeID)
  /// Call `payCredit` within `Limits.farCreditMilliseconds`.
  case creditDue
}
