internal import ChannelMessages
internal import Credentials

/// A worker's memory of the calls that it has started, by the random number that each caller has sealed into its request.
/// It covers all queues of a skill. `lane` is the region of a lease's lane, and nil for the main queue.
struct ReplayGuard {
  enum Verdict: Equatable {
    case starts(attempt: UInt32)
    /// The relay reads the reason.
    case refused(String)
  }

  private struct LeaseName: Hashable {
    let lane: String?
    let tag: UInt64
  }

  /// Stands for the attempt of a call that has a stored result, or was cancelled.
  private static let over = UInt32.max
  private let capacity: Int
  /// The last attempt of each submission. When `recent` is full, it replaces `earlier`.
  private var recent: [UInt64: UInt32] = [:]
  private var earlier: [UInt64: UInt32] = [:]
  /// The leases whose end the relay has not confirmed.
  private var leases: [LeaseName: (submission: UInt64, attempt: UInt32, before: UInt32)] = [:]

  init(capacity: Int = AgentLimits.rememberedCalls) { self.capacity = capacity }

  /// The numbers of one call's submissions, which differ only in their lowest bits. A call that moves takes the next one.
  static func submissions(beside number: UInt64) -> ClosedRange<UInt64> {
    (number & ~7)...(number | 7)
  }

  /// `attempt`: by the relay's word.
  mutating func begin(
    _ head: CallHead, lease: UInt64, in lane: String? = nil, attempt: UInt32, at now: Int64
  ) -> Verdict {
    // A caller of 0.2.0 seals neither a number nor a time.
    guard head.submission != 0 else { return .starts(attempt: attempt) }
    let earliest = now - CredentialLimits.clockSkewSeconds
    guard head.replayLimitUnix >= earliest else {
      return .refused(
        "the call is past its replay limit, or the clocks of its caller and the worker differ")
    }
    let before = last(of: head.submission)
    guard before != Self.over else {
      return .refused(
        "the call has already ended at this worker: it is a replay, or comes from a restored backup"
      )
    }
    // A relay must not get another first attempt by making the caller move its call.
    let known = Self.submissions(beside: head.submission).reduce(UInt32(0)) { highest, number in
      let attempt = last(of: number)
      return max(highest, attempt == Self.over ? 1 : attempt)
    }
    // Only the retry of a dead letter starts a call after its deadline.
    let counted = min(max(attempt, known + 1, head.deadlineUnix < earliest ? 2 : 1), Self.over - 1)
    leases[LeaseName(lane: lane, tag: lease)] = (head.submission, counted, before)
    remember(counted, of: head.submission)
    return .starts(attempt: counted)
  }

  /// No handler has seen the lease.
  mutating func withdraw(_ tag: UInt64, in lane: String? = nil) {
    guard let lease = leases.removeValue(forKey: LeaseName(lane: lane, tag: tag)),
      last(of: lease.submission) == lease.attempt
    else { return }
    remember(lease.before, of: lease.submission)
  }

  mutating func endLease(_ tag: UInt64, in lane: String? = nil, isCallOver: Bool) {
    guard let lease = leases.removeValue(forKey: LeaseName(lane: lane, tag: tag)), isCallOver else {
      return
    }
    remember(Self.over, of: lease.submission)
  }

  /// The worker has left the lane, which will confirm nothing more.
  mutating func endLeases(in lane: String) { leases = leases.filter { $0.key.lane != lane } }

  private func last(of submission: UInt64) -> UInt32 {
    recent[submission] ?? earlier[submission] ?? 0
  }

  private mutating func remember(_ attempt: UInt32, of submission: UInt64) {
    recent[submission] = attempt
    if recent.count >= capacity { earlier = exchange(&recent, with: [:]) }
  }
}
