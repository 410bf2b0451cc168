public import Base

/// Decides when a follower gets its next request. A request costs far more than a message in it. So of two followers only the
/// quicker one, which makes the majority, gets each change at once; the spare one gets changes in batches.
public struct FollowerPace: Sendable {
  public private(set) var lastCall = Instant.zero
  /// The smoothed time that the follower's answers take.
  private var answerNanoseconds: Int64 = 0
  /// A change waits for which this follower is the quickest way to a majority.
  public var isNeeded = false

  public init() {}

  public mutating func noteCall(at now: Instant) { lastCall = now }

  public mutating func noteAnswer(at now: Instant) {
    answerNanoseconds += ((now - lastCall).nanoseconds - answerNanoseconds) / 8
  }

  /// Estimates the nanoseconds that the next answer takes.
  public func delay(at now: Instant, isCalling: Bool) -> Int64 {
    max(answerNanoseconds, isCalling ? (now - lastCall).nanoseconds : 0)
  }

  /// The time at which a few changes are sent.
  public var batchDue: Instant {
    if isNeeded { return lastCall }
    let usual = Interval.milliseconds(Limits.spareCopyMilliseconds).nanoseconds
    let rest = min(answerNanoseconds * Limits.spareCopyAnswers, usual * Limits.spareCopyPauses)
    return lastCall + Interval(nanoseconds: max(usual, rest))
  }
}
