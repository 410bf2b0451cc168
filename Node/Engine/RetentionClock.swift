import Base

/// Judges the age of records, so that a wall clock that is set forward expires none early.
///
/// After such a step, either the old clock or the new one is wrong, so the old one counts. Once the retention's age has passed on
/// the monotonic clock, every record from before the step is old by both.
struct RetentionClock {
  /// Nanoseconds by which the two clocks may drift apart before it counts as a step.
  private static let tolerance: Int64 = 1_000_000_000

  /// The wall clock minus the monotonic clock, as last observed.
  private var lead: Int64?
  /// The sum of the steps forward that have not been taken back, and the time of the last one.
  private var stepped: Int64 = 0
  private var steppedAt = Instant.zero

  mutating func observe(_ now: Now) {
    let next = (now.wall - now.monotonic).nanoseconds
    let step = next &- (exchange(&lead, with: next) ?? next)
    guard step.magnitude > Self.tolerance else { return }
    stepped = max(0, stepped &+ step)
    if step > 0 { steppedAt = now.monotonic }
  }

  /// The time of day for records that are kept for `age`. `observe` must have seen `now`.
  func wall(for age: Interval, at now: Now) -> Instant {
    Instant(nanoseconds: now.wall.nanoseconds &- (now.monotonic - steppedAt < age ? stepped : 0))
  }

  func wallForWelcomes(at now: Now) -> Instant {
    wall(for: .seconds(Limits.welcomeRetentionSeconds), at: now)
  }
}
