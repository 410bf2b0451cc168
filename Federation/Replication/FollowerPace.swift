public import Base

/// Decides when a follower gets its next request. A request costs far more than a message in it. So of two followers only the
/// quicker one, which makes the quorum, gets each change at once; the spare one gets changes in batches.
public struct FollowerPace: Sendable {
  public private(set) var lastCall = Instant.zero
  /// The smoothed time that the follower's answers take.
  private var answerNanoseconds: Int64 = 0
  /// A change waits for which this follower is the quickest way to a quorum.
  public var isNeeded = false

  public init() {}

  public mutating func noteCall(at now: Instant) { lastCall = now }

  public mutating func noteAnswer(after time: Interval) {
    answerNanoseconds += (time.nanoseconds - answerNanoseconds) / 8
  }

  /// Estimates the nanoseconds that the next answer takes. `called`: the start of the oldest call in flight.
  public func delay(at now: Instant, called: Instant?) -> Int64 {
    max(answerNanoseconds, called.map { (now - $0).nanoseconds } ?? 0)
  }

  /// The time at which changes follow a request that is in flight. Batches grow with the load: while answers are quick, changes
  /// gather until the next one; over a slow disk or a long distance the window is spread over the time of an answer.
  public func pipelineDue(bytes: Int) -> Instant {
    if bytes >= Limits.replicaPipelineBytes { return lastCall }
    let share = answerNanoseconds / Int64(Limits.replicaWindow)
    return max(
      batchDue,
      lastCall + Interval(nanoseconds: max(share, Limits.replicaPipelineMicroseconds * 1_000)))
  }

  /// The time at which a few changes are sent.
  public var batchDue: Instant {
    if isNeeded { return lastCall }
    let usual = Interval.milliseconds(Limits.spareReplicaMilliseconds).nanoseconds
    let rest = min(
      answerNanoseconds * Limits.spareReplicaAnswers, usual * Limits.spareReplicaPauses)
    return lastCall + Interval(nanoseconds: max(usual, rest))
  }
}

extension Limits {
  /// Bytes of changes that are worth a request of their own behind one in flight. Fewer wait for `replicaPipelineMicroseconds`.
  public static let replicaPipelineBytes = 128 << 10
  public static let replicaPipelineMicroseconds: Int64 = 2_000
}
