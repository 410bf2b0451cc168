import Base
import CallRules
import ChannelMessages

extension QueueResponse {
  /// Says how far a call has come, as a stage and in words. `workers`: the queue's healthy workers. `obstacle`: the
  /// rule's answer for a waiting call.
  init(statusOf call: Call?, workers: UInt32, obstacle: Obstacle?, at now: Now) {
    self.init(kind: .status, reason: "the queue does not have the call", workers: workers)
    guard let call else { return }
    let row = call.row
    attempt = row.attemptNumber
    progress = row.state == .leased ? call.progress : row.progress
    switch row.state {
    case .uploading:
      stage = .waiting
      reason = "the request is incomplete"
    case .waiting where row.isAsking:
      stage = .asking
      reason = "the call waits for an answer to its handler's question"
    case .waiting: describeWaiting(call, obstacle ?? .noSlot, at: now)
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
    let isDelayed = call.row.notBeforeUnixMs > call.time(now)
    stage = isDelayed ? .delayed : .waiting
    let past =
      if attempt == 0 {
        "no worker has taken the call"
      } else if call.row.isJustAnswered {
        call.row.reason
      } else {
        "attempt \(attempt) has ended without a result (\(call.row.reason))"
      }
    let present =
      if isDelayed, obstacle > .suspended {
        attempt == 0 ? "its delay has not passed" : "the pause before the next one has not passed"
      } else if obstacle <= .noWorker {
        obstacle.reason(tenant: call.row.tenant)
      } else if call.ticket == nil, call.isInGroup {
        "an earlier call of its group has not ended"
      } else if call.ticket == nil, call.isResident, call.row.notBeforeUnixMs == 0 {
        "its caller has yet to confirm that it still waits"
      } else {
        obstacle.reason(tenant: call.row.tenant)
      }
    reason = "\(past), and \(present)"
  }
}
