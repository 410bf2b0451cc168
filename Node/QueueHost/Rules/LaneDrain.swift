import NodeCore
import Queue

/// Decides when a lane that the ring no longer allows has finished with its clients.
struct LaneDrain {
  /// The time that running calls get once their tenant is bound to a region. Otherwise they may run to their end.
  private static let boundTimeout = Interval.seconds(60)
  /// The time that callers get to fetch results, and answers to requests that were on their way.
  private static let linger = Interval.milliseconds(Int64(Limits.queueCallerLeaseMilliseconds))

  private var openAt: Instant
  private var unboundAt: Instant

  init(at now: Instant) {
    openAt = now
    unboundAt = now
  }

  mutating func noteUse(at now: Instant) { openAt = now }

  /// Called at each tick.
  mutating func isOver(_ facts: QueueFacts, hasClients: Bool, isBound: Bool, at now: Instant)
    -> Bool
  {
    if facts.waiting + facts.running > 0 { noteUse(at: now) }
    if !isBound { unboundAt = now }
    if now - unboundAt > Self.boundTimeout || now - openAt > Self.linger { return true }
    return !hasClients && !facts.hasCallsOfClients
  }
}

extension QueueFacts {
  /// Whether a caller or a worker may come back for a call. Nobody does for a dead letter.
  var hasCallsOfClients: Bool { waiting + running + finished > 0 }
}
