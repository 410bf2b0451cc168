import AgentBase
package import ChannelMessages
import Credentials

/// A worker's memory of the calls that it has started, by the random number that each caller has sealed into its request.
/// It covers all queues of a skill. `lane` is the region of a lease's lane, and nil for the main queue.
package struct ReplayGuard {
  package enum Verdict: Equatable {
    case starts(attempt: UInt32)
    /// The relay reads the reason.
    case refused(String)
  }

  /// How the relay has confirmed the end of a lease.
  package enum Ending { case answered, cancelled, returned }

  private struct LeaseName: Hashable {
    let lane: String?
    let tag: UInt64
  }

  /// The worker's record of one submission.
  private struct Memory: Equatable {
    /// A call that has succeeded, or was cancelled.
    static let over = Memory(attempt: 1, endedThrough: .max)

    /// The last attempt, by this worker's count.
    var attempt: UInt32 = 0
    /// A lease is a replay unless the relay states a higher attempt than this, as it does for an operator's retry.
    var endedThrough: UInt32 = 0
  }

  private struct Lease {
    let submission: UInt64
    /// By this worker's count, and by the relay's word.
    let attempt: UInt32
    let statedAttempt: UInt32
    let before: Memory
    var mayGoOn = false
  }

  private let capacity: Int
  /// By submission. When `recent` is full, it replaces `earlier`.
  private var recent: [UInt64: Memory] = [:]
  private var earlier: [UInt64: Memory] = [:]
  /// No remembered submission is further from its call's first one. Few calls move, so this saves most lookups.
  private var mostMoves: UInt64 = 0
  /// The leases whose end the relay has not confirmed.
  private var leases: [LeaseName: Lease] = [:]

  package init(capacity: Int = AgentLimits.rememberedCalls) { self.capacity = capacity }

  /// The numbers of one call's submissions, which differ only in their lowest bits. A call that moves takes the next one.
  package static func submissions(beside number: UInt64) -> ClosedRange<UInt64> {
    (number & ~7)...(number | 7)
  }

  /// `attempt`: by the relay's word. `answers`: the saved state proves so many earlier starts.
  package mutating func begin(
    _ head: CallHead, lease: UInt64, in lane: String? = nil, attempt: UInt32, answers: UInt32 = 0,
    at now: Int64
  ) -> Verdict {
    // A caller of 0.2.0 seals neither a number nor a time.
    guard head.submission != 0 else { return .starts(attempt: attempt) }
    let earliest = now - CredentialLimits.clockSkewSeconds
    guard head.replayLimitUnix >= earliest else {
      return .refused(
        "the call is past its replay limit, or the clocks of its caller and the worker differ")
    }
    let before = last(of: head.submission)
    let stated = max(attempt, 1)
    guard stated > before.endedThrough else {
      return .refused(
        "the call has already ended at this worker: it is a replay, or comes from a restored backup"
      )
    }
    // A relay must not get another first attempt by making the caller move its call.
    let first: UInt64 = Self.submissions(beside: head.submission).lowerBound
    mostMoves = max(mostMoves, head.submission - first)
    let known = (first...first + mostMoves).reduce(UInt32(0)) { highest, number in
      max(highest, last(of: number).attempt)
    }
    // Only an operator's retry starts a call after its deadline.
    let least: UInt32 = answers + (head.deadlineUnix < earliest ? 2 : 1)
    let counted = min(max(attempt, known + 1, least), UInt32.max - 1)
    leases[LeaseName(lane: lane, tag: lease)] = Lease(
      submission: head.submission, attempt: counted, statedAttempt: stated, before: before)
    remember(Memory(attempt: counted, endedThrough: before.endedThrough), of: head.submission)
    return .starts(attempt: counted)
  }

  /// No handler has seen the lease.
  package mutating func withdraw(_ tag: UInt64, in lane: String? = nil) {
    guard let lease = leases.removeValue(forKey: LeaseName(lane: lane, tag: tag)),
      last(of: lease.submission)
        == Memory(attempt: lease.attempt, endedThrough: lease.before.endedThrough)
    else { return }
    remember(lease.before, of: lease.submission)
  }

  /// The lease ends with a question, or with an error that an operator may retry.
  package mutating func allowLaterAttempt(of tag: UInt64, in lane: String? = nil) {
    leases[LeaseName(lane: lane, tag: tag)]?.mayGoOn = true
  }

  package mutating func endLease(_ tag: UInt64, in lane: String? = nil, _ ending: Ending) {
    guard let lease = leases.removeValue(forKey: LeaseName(lane: lane, tag: tag)) else { return }
    switch ending {
    case .returned: break
    case .answered where lease.mayGoOn:
      var memory = last(of: lease.submission)
      memory.endedThrough = max(memory.endedThrough, lease.statedAttempt)
      remember(memory, of: lease.submission)
    case .answered, .cancelled: remember(.over, of: lease.submission)
    }
  }

  /// The worker has left the lane, which will confirm nothing more.
  package mutating func endLeases(in lane: String) {
    leases = leases.filter { $0.key.lane != lane }
  }

  private func last(of submission: UInt64) -> Memory {
    recent[submission] ?? earlier[submission] ?? Memory()
  }

  private mutating func remember(_ memory: Memory, of submission: UInt64) {
    recent[submission] = memory
    if recent.count >= capacity { earlier = exchange(&recent, with: [:]) }
  }
}
