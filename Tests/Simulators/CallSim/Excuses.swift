package import Base
import ChannelMessages

/// The errors and repetitions that a call's options, the releases and a simulator's faults can cause.
package struct Excuses {
  /// The most by which the clocks of two owners differ. Stored times are rounded to milliseconds.
  package var clockError = Interval.milliseconds(2)
  /// A caller may be cut off from a queue for longer than its lease.
  package var callersMayLapse = false
  /// A running worker may be cut off from a queue until its address counts as gone.
  package var workersMayLapse: Bool = true
  package var disksMayFill = false
  /// A restore may have dropped the queue key to which a caller still seals its calls.
  var keysMayBeLost: Bool = false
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

  func explain(_ code: String, of call: SimCall, at now: Instant) -> Bool {
    switch code {
    case "timeout": mayBeOverdue(call, at: now)
    case "cancelled": mayBeCancelled(call)
    case "dead_letter": mayBeDead(call)
    case "no_free_slot": call.parent != nil
    case "overloaded": configs.contains { $0.maxWaiting > 0 }
    case "forbidden": mayBeForbidden(call)
    case "too_large": configs.contains(where: call.exceedsLimit)
    case "worker_gone": call.addressee.map { $0.isGone || workersMayLapse } ?? false
    case "stream_diverged":
      call.choices.usesCursors && call.mayBeRolledBack
        || call.isReadAsStream && call.choices.questions > 0
    // A result keeps its name in a restore, so a reader may have pieces that the new ones do not continue.
    case "damaged": call.mayBeRolledBack && (call.choices.saves || call.choices.questions > 0)
    case "disk_full": disksMayFill
    case "not_found": mayBeForgotten(call, at: now)
    case "key_reused": call.choices.isStrict && mayStartAnew(call, at: now)
    case "conflict":
      mayBeReplacedInUpload(call) || keysMayBeLost && (call.acceptedAt == nil || call.mayBeLost)
    case "call_lost":
      mayBeForgotten(call, at: now) || mayBeReplacedInUpload(call) || mayLapse(call)
        || call.hasEnteredLane && mayBeDead(call)
        || call.hasMoved && explain("overloaded", of: call, at: now)
    default: false
    }
  }

  /// Whether the queue may take the call for a new one, or run it again after its end.
  func mayStartAnew(_ call: SimCall, at now: Instant) -> Bool {
    call.mayBeRolledBack || call.wasRetried || mayBeReplaced(call, at: now)
  }

  /// Whether a new call may have taken the call's id. A key starts a new call after a failure or a refusal.
  func mayBeReplaced(_ call: SimCall, at now: Instant) -> Bool {
    if mayBeForgotten(call, at: now) { return true }
    guard call.submissions > 1 else { return false }
    return mayBeCancelled(call) || mayBeOverdue(call, at: now) || mayBeDead(call)
      || explain("worker_gone", of: call, at: now)
      || call.returned.contains { $0.outcome == .refusal }
      || configs.contains(where: call.exceedsLimit)
  }

  /// Whether the call surely holds its first place in its group. The group goes on as soon as the queue has ended a call, which
  /// its worker hears later.
  func keepsPlace(_ call: SimCall, at now: Instant) -> Bool {
    !mayStartAnew(call, at: now) && !mayBeReplacedInUpload(call) && !mayBeCancelled(call)
      && !mayBeOverdue(call, at: now)
  }

  /// Whether the queue may have lost the call, or have removed it at the end of its retention.
  package func mayBeForgotten(_ call: SimCall, at now: Instant) -> Bool {
    if call.mayBeLost { return true }
    guard call.choices.isKeyed else {
      return now + clockError >= call.deadline + .seconds(Limits.queueGraceSeconds)
    }
    let end = min(
      call.deadline, call.returnedAt ?? call.deadline, call.cancelledAt ?? call.deadline)
    // The queue fails an oversized request while it arrives, and at once a call whose worker is gone.
    let failsEarly: Bool =
      configs.contains(where: call.exceedsLimit) || explain("worker_gone", of: call, at: now)
    let earliestEnd = failsEarly ? call.madeAt : end
    return now + clockError >= earliestEnd + shortestKeep
  }

  private func mayBeOverdue(_ call: SimCall, at now: Instant) -> Bool {
    now + clockError >= call.deadline
  }

  private func mayBeCancelled(_ call: SimCall) -> Bool { call.cancelledAt != nil || mayLapse(call) }

  /// A keyed call depends on its caller only while its request is incomplete, which a restore can make it again.
  private func mayLapse(_ call: SimCall) -> Bool {
    if call.mayBeLost, call.request.count > 1 { return true }
    return (callersMayLapse || mayBeForbidden(call))
      && (!call.choices.isKeyed || call.request.count > 1 && call.acceptedAt == nil)
  }

  private func mayBeForbidden(_ call: SimCall) -> Bool {
    configs.contains { !$0.admits(call.tenant) }
  }

  /// The lowest limit that the call can get.
  package func fewestAttempts(of call: SimCall) -> UInt32 {
    min(attempts.lowerBound, call.choices.attempts ?? .max)
  }

  private func mayBeDead(_ call: SimCall) -> Bool {
    let limit = fewestAttempts(of: call)
    return call.isPoison || call.spentAttempts >= limit
      || limit < Release.ampleAttempts && mayLoseAttempts(call)
  }

  /// A submission replaces an incomplete one with its key, even if it is the late request of a dead process.
  private func mayBeReplacedInUpload(_ call: SimCall) -> Bool {
    call.submissions > 1 && call.request.count > 1
  }
}
