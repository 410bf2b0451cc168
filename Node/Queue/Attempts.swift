import Base
import ChannelMessages

/// How a lease has ended without a result.
enum LeaseEnd {
  /// No handler has seen the call.
  case unbegun
  /// The worker has stopped in good order, as in a deployment.
  case interrupted
  /// The worker has asked for another attempt. `pause`: in milliseconds; nil: the backoff.
  case retry(String, pause: Int64?, counts: Bool)
  /// The worker has stopped renewing. The call may have crashed it.
  case vanished

  var reason: String {
    switch self {
    case .unbegun: "the worker has not begun the call"
    case .interrupted: "the worker has stopped in mid-call"
    case .retry(let reason, _, _): reason
    case .vanished: "the worker's lease has expired"
    }
  }
}

extension QueueCall {
  /// How often a handler may have started: the number of the latest attempt.
  var starts: UInt32 { attempts &+ uncounted }

  /// Whether the attempt that runs, or else the next one, is the last.
  func isLastAttempt(of config: QueueConfig) -> Bool {
    attempts + (state == .leased ? 0 : 1) >= config.maxAttempts
  }

  /// Returns the leased call as it waits for its next attempt; nil: it has no attempt left.
  func waitingAgain(after end: LeaseEnd, _ config: QueueConfig, time: Int64) -> QueueCall? {
    invariant(
      state == .leased && attempts > 0, "a lease ends in state \(state), attempt \(attempts)")
    var row = self
    row.state = .waiting
    row.unbegun = false
    let bounds = Limits.queueBackoffMilliseconds
    let backoff = min(bounds.lowerBound << min(starts &- 1, 16), bounds.upperBound)
    switch unbegun ? .unbegun : end {
    case .unbegun:
      row.attempts -= 1
      return row
    case .interrupted: row.refundAttempt()
    case .retry(_, let pause, let counts):
      if counts, isLastAttempt(of: config) { return nil }
      if !counts { row.refundAttempt() }
      row.notBeforeUnixMs = time + (pause ?? backoff)
    case .vanished:
      if isLastAttempt(of: config) { return nil }
      row.losses += 1
      row.notBeforeUnixMs = time + backoff
    }
    row.reason = end.reason
    return row
  }

  /// Counts the attempts that a new call may have had in a lane. One attempt is always left: only the caller knows whether
  /// the call may run again.
  mutating func inherit(_ earlier: UInt32, _ config: QueueConfig) {
    let earlier = min(earlier, Limits.laneEarlierAttempts)
    attempts = min(earlier, max(config.maxAttempts, 1) - 1)
    uncounted = earlier - attempts
    reason = "the call has moved from another region's queue"
  }

  private mutating func refundAttempt() {
    attempts -= 1
    uncounted &+= 1
  }
}
