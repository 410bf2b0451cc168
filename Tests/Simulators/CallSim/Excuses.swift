package import Base
import ChannelMessages

/// The errors and repetitions that a call's options, the releases and a simulator's faults can cause. The manual must promise
/// each of them. A method returns the first cause that applies, or nil if none does. `CallLedger.isExcused` counts the causes.
package struct Excuses {
  package enum Cause: String {
    // The call's options and its program.
    case deadline = "its deadline"
    case retention = "the end of its retention"
    case cancellation = "its cancellation"
    case nesting = "it is nested"
    case poison = "it crashes its workers"
    case spentAttempts = "its handlers have used up its attempts"
    case refusal = "a worker has refused it"
    case rivalUpload = "another submission has replaced its upload"
    case question = "a later attempt has asked"
    // The skill's terms, and its operator.
    case maxWaiting = "max_waiting"
    case maxInput = "max_input"
    case callers = "a release excludes its tenant"
    case retry = "an operator has retried it"
    // Faults.
    case clocks = "the owners' clocks differ"
    case restore = "a restore"
    case loss = "a restore or a purge has removed it"
    case powerCut = "a power cut"
    case fullDisk = "a full disk"
    case lostAttempts = "faults may have used up its attempts"
    case lapsedCaller = "its caller may have been cut off"
    case lapsedWorker = "its worker may have been cut off"
    case stoppedWorker = "its worker has stopped"
    case frozenWorker = "a worker is frozen"
    case lane = "it has left a lane"
  }

  /// Stored times are rounded to milliseconds.
  static let rounding = Interval.milliseconds(2)

  /// The most by which the clocks of two owners differ.
  package var clockError = rounding
  /// A caller may be cut off from a queue for longer than its lease.
  package var callersMayLapse = false
  /// A running worker may be cut off from a queue until its address counts as gone.
  package var workersMayLapse: Bool = true
  package var disksMayFill = false
  /// Whether faults may have used up the attempts of a call, if it has few.
  package var mayLoseAttempts: (SimCall) -> Bool = { _ in true }
  /// From the lower limit of the releases to the higher.
  package let attempts: ClosedRange<UInt32>
  private let shortestKeep: Interval
  private let configs: [QueueConfig]

  init(_ releases: [Release]) {
    configs = releases.map(\.config)
    let limits = releases.map(\.config.maxAttempts)
    attempts = limits.min()!...limits.max()!
    shortestKeep = .seconds(Int64(releases.map(\.config.keepSeconds).min()!))
  }

  func explain(_ code: String, of call: SimCall, at now: Instant) -> Cause? {
    switch code {
    case "timeout": overdue(call, at: now)
    case "cancelled": cancellation(of: call)
    case "dead_letter": death(of: call) ?? replay(of: call, at: now)
    case "no_free_slot": Cause.nesting.when(call.parent != nil)
    case "overloaded": overload
    case "forbidden": exclusion(of: call)
    case "too_large": oversize(of: call)
    case "worker_gone": goneWorker(of: call)
    case "stream_diverged":
      Cause.restore.when(call.choices.usesCursors && call.mayBeRolledBack)
        ?? Cause.question.when(
          call.isReadAsStream && call.choices.questions > 0 && call.starts.count > 1)
    case "disk_full": Cause.fullDisk.when(disksMayFill)
    case "not_found": removal(of: call, at: now)
    case "key_reused": call.choices.isStrict ? newStart(of: call, at: now) : nil
    case "conflict":
      rivalUpload(of: call)
        ?? Cause.refusal.when(
          call.submissions > 1 && call.returned.contains { $0.outcome == .refusal })
    case "call_lost":
      loss(of: call, at: now) ?? rivalUpload(of: call) ?? lapse(of: call) ?? lossInLane(of: call)
    default: nil
    }
  }

  /// Why the queue may take the call for a new one, or run it again after its end.
  func newStart(of call: SimCall, at now: Instant) -> Cause? {
    Cause.restore.when(call.mayBeRolledBack) ?? Cause.powerCut.when(call.mayLoseUnsyncedSteps)
      ?? Cause.retry.when(call.wasRetried) ?? replacement(of: call, at: now)
  }

  /// Why a new call may have taken the call's id. A key starts a new call after a failure or a refusal.
  func replacement(of call: SimCall, at now: Instant) -> Cause? {
    if let cause = oblivion(of: call, at: now) { return cause }
    guard call.submissions > 1 else { return nil }
    if let cause = cancellation(of: call) ?? overdue(call, at: now) ?? death(of: call) {
      return cause
    }
    return goneWorker(of: call) ?? oversize(of: call)
      ?? Cause.refusal.when(call.returned.contains { $0.outcome == .refusal })
  }

  /// Why the call may not hold its first place in its group. The group goes on as soon as the queue has ended a call, which
  /// its worker hears later.
  func lostPlace(of call: SimCall, at now: Instant) -> Cause? {
    cancellation(of: call) ?? overdue(call, at: now) ?? rivalUpload(of: call)
      ?? newStart(of: call, at: now)
  }

  /// Why the queue may no longer have the call.
  package func loss(of call: SimCall, at now: Instant) -> Cause? {
    removal(of: call, at: now) ?? Cause.powerCut.when(call.mayBeUnsynced)
  }

  /// Why a submission may find no trace of the call. The SDK's own repetitions find it, whatever `keep` is, and after a purge.
  private func oblivion(of call: SimCall, at now: Instant) -> Cause? {
    call.submissions > 1
      ? removal(of: call, at: now)
      : Cause.restore.when(call.mayBeLost)
        ?? passing(call.deadline + .seconds(Limits.queueGraceSeconds), .retention, at: now)
  }

  /// Why the queue may no longer have a call that was on its disk.
  private func removal(of call: SimCall, at now: Instant) -> Cause? {
    if call.mayBeLost || call.wasPurged { return .loss }
    guard call.choices.isKeyed else {
      return passing(call.deadline + .seconds(Limits.queueGraceSeconds), .retention, at: now)
    }
    let end = min(
      call.deadline, call.returnedAt ?? call.deadline, call.cancelledAt ?? call.deadline)
    // The queue fails an oversized request while it arrives, and at once a call whose worker is gone.
    let failsEarly = oversize(of: call) != nil || goneWorker(of: call) != nil
    return passing((failsEarly ? call.madeAt : end) + shortestKeep, .retention, at: now)
  }

  /// Returns `cause` from `time` on, and the clocks while only an owner that is ahead can have reached that time.
  private func passing(_ time: Instant, _ cause: Cause, at now: Instant) -> Cause? {
    cause.when(now + Self.rounding >= time) ?? Cause.clocks.when(now + clockError >= time)
  }

  private func overdue(_ call: SimCall, at now: Instant) -> Cause? {
    passing(call.deadline, .deadline, at: now)
  }

  private func cancellation(of call: SimCall) -> Cause? {
    Cause.cancellation.when(call.cancelledAt != nil) ?? lapse(of: call)
  }

  /// A keyed call depends on its caller only while its request is incomplete, which a restore can make it again.
  private func lapse(of call: SimCall) -> Cause? {
    if call.mayBeLost, call.request.count > 1 { return .loss }
    guard !call.choices.isKeyed || call.request.count > 1 && call.acceptedAt == nil else {
      return nil
    }
    return Cause.lapsedCaller.when(callersMayLapse) ?? exclusion(of: call)
  }

  /// A call that leaves a lane has no attempt left, or the main queue is too full to take it back.
  private func lossInLane(of call: SimCall) -> Cause? {
    Cause.lane.when(
      call.hasEnteredLane && death(of: call) != nil || call.hasMoved && overload != nil)
  }

  private var overload: Cause? { Cause.maxWaiting.when(configs.contains { $0.maxWaiting > 0 }) }

  private func exclusion(of call: SimCall) -> Cause? {
    Cause.callers.when(configs.contains { !$0.admits(call.tenant) })
  }

  private func oversize(of call: SimCall) -> Cause? {
    Cause.maxInput.when(configs.contains(where: call.exceedsLimit))
  }

  private func goneWorker(of call: SimCall) -> Cause? {
    guard let addressee = call.addressee else { return nil }
    return Cause.stoppedWorker.when(addressee.isGone) ?? Cause.lapsedWorker.when(workersMayLapse)
  }

  /// The lowest limit that the call can get.
  package func fewestAttempts(of call: SimCall) -> UInt32 {
    min(attempts.lowerBound, call.choices.attempts ?? .max)
  }

  func mostAttempts(of call: SimCall) -> UInt32 {
    min(attempts.upperBound, call.choices.attempts ?? .max)
  }

  private func death(of call: SimCall) -> Cause? {
    let limit = fewestAttempts(of: call)
    let mayOutgrowRequest = call.choices.streams || call.choices.saves || call.choices.questions > 0
    return Cause.poison.when(call.isPoison)
      ?? Cause.spentAttempts.when(call.spentAttempts >= limit)
      ?? Cause.lostAttempts.when(limit < Release.ampleAttempts && mayLoseAttempts(call))
      ?? Cause.fullDisk.when(disksMayFill && mayOutgrowRequest)
  }

  /// Why a worker may get an attempt again that it has ended by a result or a question. It refuses that attempt.
  private func replay(of call: SimCall, at now: Instant) -> Cause? {
    guard call.returnedAt != nil || call.freeRetries > 0 else { return nil }
    return Cause.restore.when(call.mayBeRolledBack) ?? oblivion(of: call, at: now)
  }

  /// A submission replaces an incomplete one with its key, even if it is the late request of a dead process.
  private func rivalUpload(of call: SimCall) -> Cause? {
    Cause.rivalUpload.when(call.submissions > 1 && call.request.count > 1)
  }
}

extension Excuses.Cause {
  func when(_ applies: Bool) -> Self? { applies ? self : nil }
}
