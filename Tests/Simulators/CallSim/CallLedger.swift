import AgentBase
package import Base
import CallClient
import ChannelMessages
import Seeded

/// All calls of one skill, as its callers and handlers see them. It checks each event against the call's options, and accepts an
/// error or a repetition only where an option or a fault explains it.
///
/// It checks these promises:
/// - Every call has an outcome. A result is that of one attempt, all readers get the same one, and the status agrees.
/// - No two workers hold one call, and no worker exceeds its concurrency. A group's calls run one at a time, in order.
/// - Attempts rise, and stay within the limits of the caller and of each worker that has started the call.
/// - No call starts before its delay has passed, after its deadline or result, or at a worker that excludes its tenant. No
///   worker has to return a call.
/// - A strict key refuses another request.
/// - One answer to a question wins, and the handler gets that one (`CallJournal`). A question uses no attempt.
/// - A handler starts from the newest confirmed state, or a later one. This is not checked for a call that has left a lane.
/// - A result has each settled part once, and a question follows those parts. A cursor never joins the parts of two
///   attempts.
/// - An addressed call starts only at its worker, and a result names the worker that has finished it.
/// - A restore loses only the calls and states that are newer than its backup.
///
/// With clocks an hour off, any call may expire or repeat.
package final class CallLedger {
  package struct Totals {
    package var calls = 0
    package var results = 0
    package var attempts = 0
    package var moved = 0
    /// The digest covers all events and their times.
    package var digest: UInt64 = 0
  }

  package let skill: QueueName
  package let mix: OptionMix
  package let releases: [Release]
  package var excuses: Excuses
  package var excused = ExcuseCounts()
  package private(set) var totals = Totals()
  /// The first one.
  package private(set) var violation: String?
  /// Gets a line for each event.
  package var trace: ((String) -> Void)?
  /// Returns the time that the next handler of a call needs.
  package var workTime: (SimCall) -> Interval = { $0.work }
  var heads: HeadReader
  /// The queue's keys that a restore has lost. A caller goes on using them until it finds the restored queue.
  package var lostKeys: Set<UInt64> = []
  /// All workers that have attached, the newest last.
  var addressees: [Addressee] = []
  private var calls: [SimCall] = []
  private var byID: [[UInt8]: SimCall] = [:]
  private var running: [(call: SimCall, worker: WorkerProgram)] = []
  /// The number of the call that each group has started last.
  private var newestOfGroup: [UInt64: Int] = [:]

  package init(_ skill: QueueName, mix: OptionMix, ranges: Release.Ranges) {
    self.skill = skill
    self.mix = mix
    heads = HeadReader(skill)
    releases = Release.drawPair(from: mix, ranges)
    excuses = Excuses(releases)
  }

  /// Whether a call may fit the workers of only one release.
  package var releasesDisagree: Bool {
    excuses.attempts.count > 1
      || releases[0].config.callers.isEmpty != releases[1].config.callers.isEmpty
  }

  /// A release that accepts every call of the other two. Its `callers` differ from theirs, so its terms are the newest.
  package var finalRelease: Release {
    var release = releases[0].unhindered
    release.dropChecks()
    release.config.callers = ["globex", "hooli"]
    release.config.maxAttempts = excuses.attempts.upperBound
    return release
  }

  package func call(_ id: [UInt8]) -> SimCall { byID[id]! }

  /// `name`: the `traceparent` that its caller has given it.
  func call(named name: String) -> SimCall? { Int(name).map { calls[$0 - 1] } }

  /// Learns the id of a call from the first piece of its request, and returns the head of that piece.
  func identify(_ submit: QueueRequest) -> CallHead {
    guard let head = try? heads.head(of: submit), let call = call(named: head.traceparent) else {
      invariantFailure("the skill's secret does not open a request")
    }
    if ![[], submit.id].contains(exchange(&call.id, with: submit.id)) {
      violate("\(call) has two ids")
    }
    byID[submit.id] = call
    if lostKeys.contains(submit.keyID) { call.mayBeLost = true }
    return head
  }

  /// An operator has retried a failed call, or has deleted it.
  package func noteChange(of call: SimCall, isRetry: Bool, at now: Instant) {
    note(call, isRetry ? "is retried" : "is purged", at: now)
    if isRetry {
      if call.isCancellationConfirmed, call.submissions == 1, !call.mayBeRolledBack {
        violate("an operator retries \(call) after its confirmed cancellation")
      }
      call.wasRetried = true
      call.resultAt = nil
    } else {
      call.wasPurged = true
      call.cancelledAt = call.cancelledAt ?? now
    }
  }

  package func violate(_ text: String) { violation = violation ?? text }

  /// Returns whether the finding has a cause, and counts it then. `finding` names no particular call.
  package func isExcused(_ finding: String, by cause: Excuses.Cause?) -> Bool {
    guard let cause else { return false }
    excused.count("\(finding): \(cause.rawValue)")
    return true
  }

  /// Reports a finding that only a new start of the call can excuse.
  func violate(_ call: SimCall, unlessStartedAnew finding: String, at now: Instant) {
    if !isExcused("a call \(finding)", by: excuses.newStart(of: call, at: now)) {
      violate("\(call) \(finding)")
    }
  }

  /// Returns whether the call's options or the faults explain the error, and counts it then.
  func isExcused(error code: String, of call: SimCall, at now: Instant) -> Bool {
    isExcused("a call fails with \(code)", by: excuses.explain(code, of: call, at: now))
  }

  package func makeCall(_ choices: CallChoices, isErratic: Bool = false, at now: Instant) -> SimCall
  {
    let request = (0..<choices.pieces).map { _ in
      mix.random.bytes(8) + [UInt8](repeating: 0, count: mix.random.within(choices.pieceBytes))
    }
    let call = SimCall(calls.count + 1, choices, request: request, at: now)
    call.isErratic = isErratic
    calls.append(call)
    totals.calls += 1
    note(call, "has \(choices)", at: now)
    return call
  }

  /// The queue may return to any state since `time`. A call that it had stored before may run again, but must not be lost.
  package func allowRollback(to time: Instant) {
    for call in calls where call.resultAt ?? .distantFuture >= time {
      call.mayBeRolledBack = true
      call.journal.durableBefore = min(call.journal.durableBefore, time)
      if call.acceptedAt ?? .distantFuture >= time { call.mayBeLost = true }
    }
  }

  /// A power cut may take the unsynced entries of plain calls. A job's entries are synced before it is accepted, and so are all
  /// that the main queue had written before the job was made.
  package func allowLossOfPlainCalls() {
    let syncedBefore = calls.last { $0.choices.isKeyed && $0.acceptedAt != nil }?.madeAt ?? .zero
    for call in calls where isPlain(call) && call.resultAt ?? .distantFuture >= syncedBefore {
      call.mayLoseUnsyncedSteps = true
      if call.hasMoved || call.acceptedAt ?? .distantFuture >= syncedBefore {
        call.mayBeUnsynced = true
      }
    }
  }

  /// Whether the call has been sent to the main queue, which need not sync it. A lane syncs all its calls.
  private func isPlain(_ call: SimCall) -> Bool {
    let isInMainQueue = !call.id.isEmpty && (!call.hasEnteredLane || call.hasMoved)
    let hasSpareAttempt = call.choices.attempts != 1 && excuses.attempts.upperBound > 1
    return isInMainQueue && hasSpareAttempt && !call.choices.isKeyed && !call.choices.isGrouped
      && call.request.count == 1 && !call.journal.hasConfirmedState
  }

  func note(_ call: SimCall, _ event: @autoclosure () -> String, at now: Instant) {
    totals.digest =
      (totals.digest ^ UInt64(call.number) ^ UInt64(now.nanoseconds)) &* 0x100_0000_01b3
    trace?("\(now.nanoseconds / 1_000_000) ms: \(call) \(event())")
  }

  func noteLog(_ line: String, of process: String, at now: Instant) {
    trace?("\(now.nanoseconds / 1_000_000) ms: \(process) logs: \(line)")
    if line.includes(" is returned: ") { violate("\(process) logs: \(line)") }
  }

  // MARK: workers

  /// `uncounted`: the earlier attempts that do not count against the limit. Returns the place from which the handler goes on.
  func noteStart(
    of call: SimCall, _ facts: CallFacts, uncounted: UInt32, by worker: WorkerProgram,
    at now: Instant
  ) -> SimProgress {
    let progress: SimProgress = resume(call, from: facts.resumption, by: worker, at: now)
    let attempt = UInt32(facts.attempt + progress.questions)
    note(
      call,
      "starts attempt \(facts.attempt) at \(worker)"
        + (progress.state.map { " from state \($0)" } ?? ""), at: now)
    if let addressee = call.addressee, addressee.address.number != worker.address {
      violate("\(call) starts at another worker than the addressed one")
    }
    if facts.isControl, !call.choices.isControl {
      violate("\(call) takes a control slot without asking for one")
    }
    if facts.canAsk != (facts.canSave && call.choices.questions > 0) {
      violate("a handler of \(call) is misinformed about whether its caller answers")
    }
    if !worker.release.config.admits(call.tenant) {
      violate("\(call) starts at a worker that does not admit its tenant")
    }
    checkTimes(of: call, timeout: facts.timeout.boundedInterval, at: now)
    checkAttempt(attempt, uncounted: uncounted, of: call, by: worker, at: now)
    if call.choices.isGrouped { checkOrder(of: call, at: now) }
    if !worker.release.refuses(call) {
      call.strictestAttempts = min(call.strictestAttempts, worker.release.config.maxAttempts)
    }
    call.attempt = attempt
    call.resultAt = nil
    call.starts.append(worker.region)
    totals.attempts += 1
    running.append((call, worker))
    checkHolder(running.count - 1, at: now)
    return progress
  }

  private func resume(
    _ call: SimCall, from resumption: Resumption, by worker: WorkerProgram, at now: Instant
  ) -> SimProgress {
    var progress: SimProgress = SimProgress()
    if let violation = call.journal.resume(&progress, from: resumption, at: now, &excused) {
      violate("\(call) \(violation)")
    }
    guard let lost = call.journal.lostState(before: progress) else { return progress }
    // A state stays in the lane that has stored it.
    let cause: Excuses.Cause? =
      !lost.isDurable ? .restore : call.hasMoved ? .lane : excuses.replacement(of: call, at: now)
    if !isExcused("a call starts without a confirmed state", by: cause) {
      violate(
        worker.isFrozen
          ? "a worker that thaws starts \(call) on an outdated lease"
          : "\(call) starts without its confirmed state \(lost.state)")
    }
    return progress
  }

  private func checkTimes(of call: SimCall, timeout: Interval, at now: Instant) {
    let due = call.madeAt + call.choices.delay
    if now + Excuses.rounding < due,
      !isExcused("a call starts early", by: .clocks.when(now + excuses.clockError >= due))
    {
      violate("\(call) starts before the end of its delay")
    }
    if timeout.nanoseconds == 0 { violate("\(call) starts after its deadline") }
    let end = call.madeAt + timeout
    guard end > call.deadline + Excuses.rounding else { return }
    let cause: Excuses.Cause? =
      call.wasRetried ? .retry : .clocks.when(end <= call.deadline + excuses.clockError)
    if !isExcused("a handler gets more time than its call has", by: cause) {
      violate("a handler of \(call) gets more time than the call has")
    }
  }

  private func checkAttempt(
    _ attempt: UInt32, uncounted: UInt32, of call: SimCall, by worker: WorkerProgram,
    at now: Instant
  ) {
    if call.result != nil {
      return violate(call, unlessStartedAnew: "starts after its result", at: now)
    }
    if call.starts.count == call.refusals { return }
    // A caller cannot know how many attempts a lost lane has made.
    if attempt <= call.attempt,
      !isExcused(
        "a call repeats an attempt's number",
        by: call.hasMoved && attempt > 1 ? .lane : excuses.newStart(of: call, at: now))
    {
      violate("\(call) starts again as attempt \(attempt)")
    }
    let limit = min(
      worker.release.config.maxAttempts, call.choices.attempts ?? .max, call.strictestAttempts)
    let isBeyondLimit =
      limit == 1 && call.starts.count > call.refusals + call.freeRetries
      || attempt - uncounted > limit
    guard isBeyondLimit || call.spentAttempts >= limit else { return }
    let cause = call.hasMoved && !isBeyondLimit ? .lane : excuses.newStart(of: call, at: now)
    if !isExcused("a call exceeds its attempts", by: cause) {
      violate("\(call) starts again beyond its limit of \(limit) attempts")
    }
  }

  private func checkOrder(of call: SimCall, at now: Instant) {
    let cause = excuses.lostPlace(of: call, at: now)
    if call.number < newestOfGroup[call.choices.affinity] ?? 0,
      !isExcused("a call runs out of its group's order", by: cause)
    {
      violate("\(call) runs out of its group's order")
    }
    if cause == nil { newestOfGroup[call.choices.affinity] = call.number }
  }

  func checkHolders(afterThawOf worker: WorkerProgram, at now: Instant) {
    for index in running.indices where running[index].worker === worker {
      checkHolder(index, at: now)
    }
  }

  /// A frozen worker holds nothing, provided that it stops its handlers as soon as it thaws.
  private func checkHolder(_ index: Int, at now: Instant) {
    let (call, worker) = running[index]
    for (place, other) in running.enumerated() where place != index {
      let frozen = Excuses.Cause.frozenWorker.when(worker.isFrozen || other.worker.isFrozen)
      if other.call === call {
        if !isExcused("two workers hold a call", by: frozen ?? excuses.newStart(of: call, at: now))
        {
          violate("two workers hold \(call)")
        }
      } else if call.choices.isGrouped, other.call.choices.isGrouped,
        call.choices.affinity == other.call.choices.affinity
      {
        let cause =
          frozen ?? excuses.lostPlace(of: other.call, at: now)
          ?? excuses.lostPlace(of: call, at: now)
        if !isExcused("two calls of a group run", by: cause) {
          violate("\(call) runs beside another call of its group")
        }
      }
    }
  }

  func noteStop(of call: SimCall, by worker: WorkerProgram, _ cause: String, at now: Instant) {
    note(call, "stops at \(worker): \(cause)", at: now)
    guard let index = running.firstIndex(where: { $0.call === call && $0.worker === worker }) else {
      return violate("a handler of \(call) stops twice")
    }
    running.remove(at: index)
  }

  // MARK: callers

  /// Addresses a new call to one of the latest workers that admit its tenant.
  func address(_ call: SimCall) {
    let latest: [Addressee] = addressees.filter { $0.terms.admits(call.tenant) }.suffix(4)
    if latest.isEmpty { return }
    call.addressee = mix.random.pick(latest)
    call.addressee?.hasSessions = true
  }

  func noteSubmission(of call: SimCall, to lane: String?, at now: Instant) {
    note(call, "goes to \(lane ?? "the main queue")", at: now)
    if call.hasEnteredLane {
      if !exchange(&call.hasMoved, with: true) { totals.moved += 1 }
      if running.contains(where: { $0.call === call }) {
        violate("\(call) moves while a worker holds it")
      }
    }
    if lane != nil { call.hasEnteredLane = true }
  }

  func noteResult(_ result: CallResult, of call: SimCall, at now: Instant) {
    note(call, "has its result", at: now)
    totals.results += 1
    guard call.returned.contains(result) else {
      return violate(
        "the result of \(call) is not that of one of its attempts, with its parts and its worker")
    }
    call.resultAt = call.resultAt ?? now
    if exchange(&call.result, with: result) ?? result != result {
      violate(call, unlessStartedAnew: "has two different results", at: now)
    }
  }

  func noteFailure(_ code: String, _ reason: String, of call: SimCall, at now: Instant) {
    note(call, "fails with \(code): \(reason)", at: now)
    if !isExcused(error: code, of: call, at: now) {
      violate("\(call) fails with \(code): \(reason)")
    } else if call.result != nil, ["cancelled", "dead_letter"].contains(code), call.submissions == 1
    {
      violate(call, unlessStartedAnew: "has a result, and fails with \(code)", at: now)
    }
  }

  /// `wasOver`: the caller had a result, or a confirmed cancellation, when it asked.
  func noteStatus(_ status: CallStatus, of call: SimCall, wasOver: Bool, at now: Instant) {
    note(call, "has the state \(status.state)", at: now)
    let outcomes = (call.result.map { [$0] } ?? call.returned).map(\.outcome)
    let isTrue =
      switch status.state {
      case .unknown: false
      case .waiting, .delayed, .running: !wasOver
      case .succeeded: outcomes.contains(.unspecified)
      case .failed where status.code == "call_failed": outcomes.contains(.error)
      case .failed where status.code == "invalid_request": outcomes.contains(.refusal)
      default: call.result == nil && isExcused(error: status.code, of: call, at: now)
      }
    let loss = status.state == .unknown ? excuses.loss(of: call, at: now) : nil
    if !isTrue,
      !isExcused("a call has another status", by: loss ?? excuses.newStart(of: call, at: now))
    {
      violate("\(call) has the wrong status: \(status.detail)")
    }
  }
}
