public import Base

/// Says in which slots a sign-in is answered before a quorum has stored its count of tokens.
///
/// A quorum that confirms a write proves that no other node owned the slot when that write began. So a successor can end a
/// right only later, and a replaced owner signs tokens for less than `term` after that end. A failover can lose the counts of
/// the last round trip.
public struct SignInLeases: Sendable {
  /// Shorter than the five seconds within which a revocation takes effect.
  public static let term: Interval = .seconds(3)

  private struct Lease {
    /// The log position of the last write that was more than a count.
    var changed: UInt64 = 0
    var ends: Instant = .zero
  }

  private var leases: [UInt16: Lease] = [:]

  public init() {}

  public func hold(in slots: [UInt16], at now: Instant) -> Bool {
    !slots.isEmpty && slots.allSatisfy { now < leases[$0]?.ends ?? .zero }
  }

  /// Ends the leases, because a token must not rest on a change that only this node has.
  public mutating func receiveChange(in slots: [UInt16], at position: UInt64) {
    for slot in slots { leases[slot] = Lease(changed: position) }
  }

  /// Takes note that a quorum has the log up to `position`, whose last write was submitted at `began`.
  public mutating func receiveQuorum(in slots: [UInt16], at position: UInt64, began: Instant) {
    for slot in slots {
      var lease = leases[slot] ?? Lease()
      guard position >= lease.changed else { continue }
      lease.ends = max(lease.ends, began + Self.term)
      leases[slot] = lease
    }
  }
}
