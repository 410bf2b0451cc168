import Base
import CallRules
import ChannelMessages

// A job that has failed keeps its request for as long as its error, so that an operator can retry it.

extension QueueCall {
  var keepsInput: Bool { state.isOpen || state == .dead || retainsRequest }
}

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

  /// Returns the call as it waits again, with all attempts.
  func retried(under config: QueueConfig, at now: Now) -> QueueCall {
    var next = row
    var budget = row.budget(under: config)
    budget.refill(to: config.maxAttempts)
    next.store(budget)
    next.reason = "an operator has retried the \(row.state == .dead ? "dead letter" : "call")"
    if row.state == .waiting { return next }
    next.state = .waiting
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
    return next
  }
}

/// The requests of retried jobs, which are written to the log once more. An owner of version 0.3.0 drops a request at the entry
/// with which its job fails, and would find the retried job damaged.
struct RewrittenRequests {
  private var calls = Fifo<Call>()
  /// The next piece of the first call.
  private var index = 0
  private var bytesLeft = Limits.queueCallWindow

  var isEmpty: Bool { calls.isEmpty }

  mutating func add(_ call: Call) { calls.append(call) }
  mutating func tick() { bytesLeft = Limits.queueCallWindow }

  /// The piece to write; nil: none in this tick.
  mutating func next() -> (call: Call, index: Int)? {
    while bytesLeft > 0, let call = calls.first {
      if !call.row.retainsRequest, index < call.input.count { return (call, index) }
      calls.pop()
      index = 0
    }
    return nil
  }

  mutating func noteWritten(_ piece: QueuePiece) {
    index += 1
    bytesLeft -= piece.cost
  }
}
