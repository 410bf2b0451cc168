package import Base
import CallRules
import ChannelMessages

/// A skill's rate and a handler's pause, at one worker.
///
/// The queue holds to both when it grants leases. But a stall on the way can deliver those leases late, and all at once. The
/// worker returns such leases unopened, which costs no attempt.
package struct StartLimits {
  /// The time by which starts may move together. A queue catches up on a little more than one tick, and networks have jitter.
  package static let tolerance: Interval = .milliseconds(250)

  /// The time between two starts; nil: the skill has no rate.
  private var gap: Interval?
  /// The theoretical time of the next start, as in the generic cell rate algorithm.
  private var dueAt: Instant = .zero
  /// The pause that the queue has yet to confirm, and the first renewal behind its THROTTLE on the present stream.
  private var pause: (end: Instant, stamp: UInt64?)?

  package var hasRate: Bool { gap != nil }

  mutating func configure(rate: Double) {
    let next: Interval? =
      Limits.queueRates.contains(rate) ? Interval(nanoseconds: Int64(1e9 / rate)) : nil
    if exchange(&gap, with: next) != next { dueAt = .zero }
  }

  /// Returns whether a handler may start, and counts that start.
  mutating func admitStart(at now: Instant) -> Bool {
    if let pause, now < pause.end { return false }
    guard let gap else { return true }
    // A return costs the queue a whole gap, so a low rate forgives more.
    let tolerance: Interval = max(Self.tolerance, Interval(nanoseconds: gap.nanoseconds / 4))
    guard now + tolerance >= dueAt else { return false }
    dueAt = max(dueAt, now) + gap
    return true
  }

  mutating func beginPause(until end: Instant) { pause = (max(pause?.end ?? end, end), nil) }

  /// Returns the THROTTLE that the present stream has yet to carry. `stamp`: below that of the next renewal.
  mutating func takeThrottle(after stamp: UInt64, at now: Instant) -> QueueRequest? {
    guard let end = pause?.end, pause?.stamp == nil, now < end else { return nil }
    pause?.stamp = stamp + 1
    let milliseconds: Int64 = ((end - now).nanoseconds + 999_999) / 1_000_000
    return QueueRequest(kind: .throttle, milliseconds: UInt64(milliseconds))
  }

  /// From here on the queue decides, as an operator can end the pause.
  mutating func noteConfirmed(_ stamp: UInt64) {
    if let sent = pause?.stamp, sent <= stamp { pause = nil }
  }

  mutating func endStream() { pause?.stamp = nil }
  mutating func endPause() { pause = nil }
}
