public import Base

/// Says in which slots a sign-in is answered before a quorum has stored its count of tokens.
///
/// A follower votes for a failover only after two thirds of the failover's timeout without a word of the owner. So a slot has
/// no other owner for that long after the start of a write that a quorum confirms. Should an operator force one, the lease
/// still ends within the five seconds that a revocation may take. A failover can lose the counts of one term.
public struct SignInLeases: Sendable {
  public static let longestTerm: Interval = .seconds(3)

  private struct Lease {
    /// The log position of the last write that was more than a count.
    var changed: UInt64 = 0
    var began: Now?
  }

  private let term: Interval
  private var leases: [UInt16: Lease] = [:]

  public init(failoverAfter: Interval) {
    term = min(Interval(nanoseconds: failoverAfter.nanoseconds / 3 * 2), Self.longestTerm)
  }

  /// Checks the wall clock too, because the monotonic clock does not advance while the machine is suspended. Read `now`
  /// from the clock: an event loop's cached time is out of date after a stall.
  public func hold(in slots: [UInt16], at now: Now) -> Bool {
    !slots.isEmpty
      && slots.allSatisfy { slot in
        guard let began = leases[slot]?.began else { return false }
        return now.monotonic - began.monotonic < term && now.wall - began.wall < term
      }
  }

  /// Ends the leases, because a token must not rest on a change that only this node has.
  public mutating func receiveChange(in slots: [UInt16], at position: UInt64) {
    for slot in slots { leases[slot] = Lease(changed: position) }
  }

  /// Takes note that a quorum has the log up to `position`, whose last write was submitted at `began`.
  public mutating func receiveQuorum(in slots: [UInt16], at position: UInt64, began: Now) {
    for slot in slots where position >= leases[slot]?.changed ?? 0 {
      leases[slot, default: Lease()].began = began
    }
  }
}
