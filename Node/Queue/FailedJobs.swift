import Base
import CallRules
import ChannelMessages

// A job that has failed keeps its request for as long as its error, so that an operator can retry it.
//
// A job that was cancelled, incomplete or damaged keeps no request. Compaction moves a kept request in the field
// `retained`, which version 0.3.0 ignores.

extension Call {
  /// Adds what a retry needs to the row with which this open call fails. `isRetryable` false: nobody wants it to run again.
  func noteFailure(in ended: inout QueueCall, isRetryable: Bool, at now: Now) {
    ended.retainsRequest =
      isRetryable && row.keyed && row.state != .uploading && ended.state != .dead
    guard ended.keepsInput else { return }
    ended.failedUnixMs = time(now)
    if row.timeoutMs == 0 { ended.timeoutMs = row.untilUnixMs - row.createdUnixMs }
    if row.state == .leased { ended.workerVersion = holderVersion }
  }

  /// Returns the call as it waits again, with all attempts. A saved state stays, and so does an open question.
  func retried(under config: QueueConfig, at now: Now) -> QueueCall {
    if row.isAsking { return row }
    var next = row
    var budget = row.budget(under: config)
    budget.refill(to: config.maxAttempts)
    next.store(budget)
    next.reason = "an operator has retried the \(row.state == .dead ? "dead letter" : "call")"
    if row.state == .waiting { return next }
    if row.state == .done { next.abandonUnsavedOutput() }
    next.state = .waiting
    next.revivals &+= 1
    // The state has had its last turn. A second one would hide that turn while it is open.
    next.requiresLastTurn = false
    // Its caller has had its answer.
    next.caller = 0
    next.parent = 0
    next.code = ""
    next.workerVersion = ""
    next.outcome = .unspecified
    next.retainsRequest = false
    next.notBeforeUnixMs = 0
    next.dropPartialResult()
    next.progress = []
    next.untilUnixMs = time(now) + max(row.timeoutMs, Limits.queueRetrySeconds * 1_000)
    if next.isAsking {
      // The last turn has cancelled the child whose question this is.
      next.notBeforeUnixMs = next.questionLapses ? time(now) : next.untilUnixMs
      next.reason = QueueCall.askedReason
    }
    return next
  }
}
