package import Base

/// How an attempt has ended without a result.
package enum LeaseEnd: Equatable, Sendable {
  /// No handler has seen the request.
  case unopened
  /// The worker has stopped in good order, as in a deployment.
  case interrupted
  /// The worker has asked for another attempt. `pause` nil: the backoff.
  case retry(pause: Interval?, counts: Bool)
  /// The worker has stopped renewing. The call may have crashed it.
  case vanished
  /// The caller has lost the queue that had the call.
  case queueLost(mayHaveStarted: Bool)
}

/// The fate of a call whose attempt has ended without a result.
package enum NextStep: Equatable, Sendable {
  case wait(Interval)
  case deadLetter
  /// The call may have run, and must not run again.
  case lost
}

/// The attempts that one call has had, and may have. The budget is stored with the call, and moves with it between queues.
package struct AttemptBudget: Equatable, Sendable {
  /// A start can lower the limit. Only an operator's retry raises it.
  package private(set) var limit: UInt32
  /// The starts that count against the limit, with a running one. Never above `starts`.
  package private(set) var counted: UInt32
  /// How often a handler may have started: the number of the latest attempt.
  package private(set) var starts: UInt32
  /// An interrupted attempt does not count, but a limit of 1 promises that no work is repeated.
  package private(set) var wasInterrupted: Bool

  package init(
    limit: UInt32 = .max, counted: UInt32 = 0, starts: UInt32 = 0, wasInterrupted: Bool = false
  ) {
    self.limit = limit
    // The bound keeps a peer's numbers from overflowing.
    self.starts = min(starts, 1 << 30)
    self.counted = min(counted, self.starts)
    self.wasInterrupted = wasInterrupted
  }

  /// Whether a limit, the call's own or a worker's, allows another start. No other code compares attempts with a limit.
  package func allowsStart(within attempts: UInt32) -> Bool {
    max(counted, wasInterrupted ? 1 : 0) < attempts
  }

  /// Whether the running attempt is the last one.
  package var isSpent: Bool { !allowsStart(within: limit) }

  package func lowered(to attempts: UInt32) -> AttemptBudget {
    var budget = self
    budget.limit = min(limit, attempts)
    return budget
  }

  /// Returns the budget during the next attempt.
  package func started() -> AttemptBudget {
    AttemptBudget(
      limit: limit, counted: counted + 1, starts: starts + 1, wasInterrupted: wasInterrupted)
  }

  /// Ends the running attempt. `attempts`: the limit of the worker that had it, which binds the call if a handler has started.
  package mutating func end(_ how: LeaseEnd, onWorkerWith attempts: UInt32 = .max) -> NextStep {
    invariant(counted > 0, "an attempt ends although none runs")
    if how != .unopened, how != .queueLost(mayHaveStarted: false) { limit = min(limit, attempts) }
    switch how {
    case .unopened, .queueLost(mayHaveStarted: false):
      counted -= 1
      starts -= 1
      return .wait(.seconds(0))
    case .interrupted:
      counted -= 1
      wasInterrupted = true
      return isSpent ? .deadLetter : .wait(.seconds(0))
    case .retry(let pause, counts: false):
      counted -= 1
      return .wait(pause ?? backoff)
    case .retry(let pause, counts: true): return isSpent ? .deadLetter : .wait(pause ?? backoff)
    case .vanished: return isSpent ? .deadLetter : .wait(backoff)
    case .queueLost(mayHaveStarted: true): return isSpent ? .lost : .wait(.seconds(0))
    }
  }

  /// Gives the call all attempts again, for an operator's retry.
  package mutating func refill(to attempts: UInt32) {
    self = AttemptBudget(limit: attempts, starts: starts)
  }

  private var backoff: Interval {
    let bounds = Limits.queueBackoffMilliseconds
    return .milliseconds(min(bounds.lowerBound << min(starts - 1, 16), bounds.upperBound))
  }
}
