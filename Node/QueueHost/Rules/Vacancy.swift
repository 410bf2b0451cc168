import Base

/// Decides for how long a queue without clients stays in memory.
struct Vacancy {
  /// The ticks of an empty queue in this time cost about as much as its load.
  static let shortestStay: Interval = .milliseconds(1_500)
  /// With calls: a second more for each 5,000, so that repeated visits spend at most about 1 % of the time on loads.
  private static let stayMilliseconds: ClosedRange<Int64> = 10_000...600_000
  private static let callsPerMillisecond: Int = 5
  /// Divides the stay while the tenant's memory is short.
  private static let haste: Int64 = 10

  /// Whether a client or an operator has used the queue since its load.
  private(set) var wasVisited: Bool = false
  private var since: Instant?

  mutating func noteVisit() {
    wasVisited = true
    since = nil
  }

  /// Called at each tick without clients.
  mutating func noteVacant(at now: Instant) { since = since ?? now }

  /// When the queue is unloaded. `isCrowded`: the loop has many queues in memory.
  func end(calls: Int, nextTimer: Instant?, memory: MemoryLevel, isCrowded: Bool, at now: Instant)
    -> Instant
  {
    var stay: Interval = Self.stay(calls: calls)
    if memory != .enough { stay.nanoseconds /= Self.haste }
    // The timer would load the queue again.
    if let nextTimer, nextTimer < now + stay { return max(nextTimer, now) + stay }
    if !wasVisited, isCrowded || memory != .enough { return now }
    return (since ?? now) + stay
  }

  private static func stay(calls: Int) -> Interval {
    if calls == 0 { return shortestStay }
    let time: Int64 = stayMilliseconds.lowerBound + Int64(calls / callsPerMillisecond)
    return .milliseconds(min(time, stayMilliseconds.upperBound))
  }
}
