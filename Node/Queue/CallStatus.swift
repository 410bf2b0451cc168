import Base
import CallRules
import ChannelMessages

extension QueueCall {
  /// `time`: the present, in the terms of the row.
  func stage(at time: Int64) -> QueueStage {
    switch state {
    case .uploading: .waiting
    case .waiting: isAsking ? .asking : notBeforeUnixMs > time ? .delayed : .waiting
    case .leased: .running
    case .done: outcome == .unspecified ? .succeeded : .failed
    case .dead: .deadLetter
    default: code == "cancelled" ? .cancelled : .failed
    }
  }

  /// The error code of a call that has ended; empty: it has succeeded.
  var endCode: String {
    state == .done && outcome != .unspecified && code.isEmpty ? "call_failed" : code
  }
}

extension QueueResponse {
  /// Says how far a call has come, as a stage and in words. `workers`: the queue's healthy workers. `obstacle`: the reason
  /// for which a call that waits or uploads is not running.
  init(statusOf call: Call?, workers: UInt32, obstacle: (Call) -> Obstacle, at now: Now) {
    self.init(kind: .status, reason: "the queue does not have the call", workers: workers)
    guard let call else { return }
    let row = call.row
    stage = row.stage(at: call.time(now))
    attempt = row.attemptNumber
    progress = row.state == .leased ? call.progress : row.progress
    state(laterDigest: row.laterDigest)
    switch row.state {
    case _ where row.state == .uploading || row.isAsking:
      reason = obstacle(call).reason(tenant: row.tenant)
    case .waiting: describeWaiting(call, obstacle(call))
    case .leased: reason = "the worker has not finished attempt \(attempt)"
    case .done where row.outcome == .unspecified: reason = "the result is stored"
    case .done:
      code = row.endCode
      reason =
        row.outcome == .refusal ? "the worker has refused the call" : "the handler has failed"
    default:
      code = row.code
      reason = row.reason
    }
  }

  private mutating func describeWaiting(_ call: Call, _ obstacle: Obstacle) {
    let past =
      if attempt == 0 {
        "no worker has taken the call"
      } else if call.row.isJustAnswered {
        call.row.reason
      } else {
        "attempt \(attempt) has ended without a result (\(call.row.reason))"
      }
    reason = "\(past), and \(obstacle.reason(tenant: call.row.tenant))"
  }
}
