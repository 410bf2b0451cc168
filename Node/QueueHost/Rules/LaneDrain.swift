import NodeCore
import Queue

/// Decides what becomes of a lane that the ring no longer allows. Whatever the reason, the lane is erased only when it has
/// no open calls and no dead letters.
struct LaneDrain {
  enum Step {
    case serve
    /// The clients are dismissed. The lane stays until its dead letters are retried, purged or expired.
    case keepDeadLetters
    case erase
  }

  /// The time that callers get to fetch results, and answers to requests that were on their way.
  private static let linger = Interval.milliseconds(Int64(Limits.queueCallerLeaseMilliseconds))

  private var openAt: Instant

  init(at now: Instant) { openAt = now }

  mutating func noteUse(at now: Instant) { openAt = now }

  /// Called at each tick.
  mutating func step(_ facts: QueueFacts, hasClients: Bool, at now: Instant) -> Step {
    if facts.waiting + facts.running > 0 { noteUse(at: now) }
    if now - openAt <= Self.linger, hasClients || facts.hasCallsOfClients { return .serve }
    return facts.dead > 0 ? .keepDeadLetters : .erase
  }
}

extension QueueFacts {
  /// Whether a caller or a worker may come back for a call. Nobody does for a dead letter.
  var hasCallsOfClients: Bool { waiting + running + finished > 0 }
}
