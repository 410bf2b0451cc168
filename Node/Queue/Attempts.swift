import Base
import CallRules
import ChannelMessages

extension LeaseEnd {
  /// The words for an end whose worker gives none.
  var reason: String {
    switch self {
    case .unopened: "the worker has not begun the call"
    case .interrupted: "the worker has stopped in mid-call"
    case .retry: "the worker has asked for a retry"
    case .vanished: "the worker's lease has expired"
    case .queueLost: "the call has moved from another queue"
    }
  }
}

// A call's row stores its `AttemptBudget`.
extension QueueCall {
  /// How often a handler may have started.
  var starts: UInt32 { attempts &+ uncounted }

  /// A row of version 0.3.0 has no limit of its own, and does not say why a start is uncounted.
  func budget(under config: QueueConfig) -> AttemptBudget {
    let hasLimit = attemptLimit != 0
    return AttemptBudget(
      limit: hasLimit ? attemptLimit : config.maxAttempts, counted: attempts, starts: starts,
      wasInterrupted: hasLimit ? interrupted : uncounted > 0 && config.maxAttempts > 1)
  }

  mutating func store(_ budget: AttemptBudget) {
    attemptLimit = budget.limit
    attempts = budget.counted
    uncounted = budget.starts - budget.counted
    interrupted = budget.wasInterrupted
  }

  private var holderLimit: UInt32 { workerLimit == 0 ? .max : workerLimit }

  /// The budget during the attempt that runs, or else during the next one.
  func attempt(under config: QueueConfig) -> AttemptBudget {
    state == .leased ? latestAttempt(under: config) : budget(under: config).started()
  }

  /// The budget during the attempt that runs, or that has given the result.
  func latestAttempt(under config: QueueConfig) -> AttemptBudget {
    budget(under: config).lowered(to: holderLimit)
  }

  mutating func beginAttempt(on worker: WorkerTerms, under config: QueueConfig) {
    store(budget(under: config).started())
    state = .leased
    workerLimit = worker.attempts < attemptLimit ? worker.attempts : 0
  }

  /// Returns the leased call as it waits for its next attempt; nil: it has no attempt left.
  func waitingAgain(after end: LeaseEnd, _ reason: String, _ config: QueueConfig, time: Int64)
    -> QueueCall?
  {
    invariant(state == .leased, "a lease ends in state \(state)")
    let end = unbegun ? .unopened : end
    // The starts after answers do not lengthen the backoff.
    let resumed: UInt32 = min(answers, uncounted)
    var row = self
    row.uncounted -= resumed
    var budget = row.budget(under: config)
    guard case .wait(let pause) = budget.end(end, onWorkerWith: holderLimit) else { return nil }
    row.store(budget)
    row.uncounted += resumed
    row.state = .waiting
    row.unbegun = false
    if pause > .seconds(0) { row.notBeforeUnixMs = time + pause.nanoseconds / 1_000_000 }
    if end == .vanished { row.losses += 1 }
    if end != .unopened { row.reason = reason }
    return row
  }
}
