import NodeCore

/// Decides when slots in use begin to move. After a new layout the nodes claim and vouch for thousands of copies, and a
/// hand-over in that crowd would keep its publishers waiting. So these slots wait until the cluster's loop is calm.
struct UsedSlotPace {
  /// The time of the last layout; nil: this run has seen no other than its first.
  private var layoutAt: Instant?
  private var lateAt = Instant.zero

  static let calm = Interval.milliseconds(Limits.moveCalmMilliseconds)
  /// Vouches leave with the next tick of the copies.
  static let least = Interval.milliseconds(Limits.replicationTickMilliseconds + 100)
  static let most = Interval.seconds(Limits.moveCalmWaitSeconds)

  func allowsOne(at now: Instant) -> Bool {
    guard let layoutAt, now - layoutAt < Self.most else { return true }
    return now - layoutAt >= Self.least && now - lateAt >= Self.calm
  }

  mutating func noteLayout(at now: Instant) { layoutAt = now }

  mutating func receiveTick(lateBy delay: Interval, at now: Instant) {
    if delay > .milliseconds(Limits.moveLateMilliseconds) { lateAt = now }
  }
}
