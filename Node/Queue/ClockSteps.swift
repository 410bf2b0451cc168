import Base
import ChannelMessages

/// Corrects the times in the log after the wall clock has stepped forward.
///
/// A running engine times calls by the monotonic clock, but the next engine has only the log and the wall clock. A step back
/// needs no correction, as it ends no call early.
struct ClockSteps {
  /// Milliseconds by which the two clocks may drift apart before it counts as a step.
  private static let tolerance: Int64 = 1_000
  /// The wall clock's least lead over the monotonic clock since the last step forward.
  private var offset: Int64

  init(at now: Now) { offset = now.clockOffset }

  /// Returns true once for each step.
  mutating func hasSteppedForward(at now: Now) -> Bool {
    offset = min(offset, now.clockOffset)
    guard now.clockOffset - offset > Self.tolerance else { return false }
    offset = now.clockOffset
    return true
  }
}

extension Call {
  /// Returns the corrected row, which the engine must write at once.
  func restamp(at now: Now) -> QueueCall {
    let step = now.unixMilliseconds - time(now)
    var next = row
    next.createdUnixMs += step
    next.untilUnixMs += step
    if row.notBeforeUnixMs != 0 { next.notBeforeUnixMs += step }
    if row.failedUnixMs != 0 { next.failedUnixMs += step }
    clockOffset = now.clockOffset
    return next
  }
}
