public import Base

/// How far the sessions of one loop have come in a group's archive. Finds the messages that never arrived, as their owner died
/// before it had sent them, or its link dropped them.
///
/// A gap therefore closes with the group's next message, and one before a loop's first message of the group goes unnoticed.
/// The archive does not name a message's stream, so a member may get a message of its own from the gap. After a gap in a
/// group with MLS, slim-bindings 1.4.1 can hand the app bytes that are not the plaintext.
public struct SlimPosition: Sendable {
  /// Messages that sessions have missed.
  public struct Gap: Equatable, Sendable {
    public var first: UInt64
    /// The sessions that were subscribed both before and after the gap.
    public var sessions: [SessionID]
  }

  private var next: UInt64 = 0
  private var members: [SessionID] = []

  public init() {}

  /// Notes messages that are about to go to these sessions, and returns the gap in front of them.
  public mutating func receive(_ sequence: UInt64, count: Int, for present: [SessionID]) -> Gap? {
    var gap: Gap?
    if sequence > next, !members.isEmpty {
      gap = Gap(first: next, sessions: present.filter(Set(members).contains))
    }
    // The last messages of an earlier owner may arrive behind the first of the next one.
    next = max(next, sequence &+ UInt64(count))
    members = present
    return gap
  }
}
