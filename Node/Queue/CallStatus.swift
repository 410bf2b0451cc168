import Base
import CallRules
import ChannelMessages

extension QueueResponse {
  /// Says how far a call has come, as a stage and in words. `workers`: the queue's healthy workers. `obstacle`: the reason
  /// for which a call that waits or uploads is not running.
  init(statusOf call: Call?, workers: UInt32, obstacle: (Call) -> Obstacle, at now: Now) {
    self.init(kind: .status, reason: "the queue does not have the call", workers: workers)
    guard let call else { return }
    let row = call.row
    attempt = row.attemptNumber
    progress = row.state == .leased ? call.progress : row.progress
    switch row.state {
    case _ where row.state == .uploading || row.isAsking:
      stage = row.isAsking ? .asking : .waiting
      reason = obstacle(call).reason(tenant: row.tenant)
    case .waiting: describeWaiting(call, obstacle(call), at: now)
    case .leased:
      stage = .running
      reason = "the worker has not finished attempt \(attempt)"
    case .done where row.outcome == .unspecified:
      stage = .succeeded
      reason = "the result is stored"
    case .done:
      stage = .failed
      code = row.code.isEmpty ? "call_failed" : row.code
      reason =
        row.outcome == .refusal ? "the worker has refused the call" : "the handler has failed"
    default:
      stage = row.state == .dead ? .deadLetter : row.code == "cancelled" ? .cancelled : .failed
      code = row.code
      reason = row.reason
    }
  }

  private mutating func describeWaiting(_ call: Call, _ obstacle: Obstacle, at now: Now) {
    stage = call.row.notBeforeUnixMs > call.time(now) ? .delayed : .waiting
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
