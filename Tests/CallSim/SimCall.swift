package import Base
import Calls
import ChannelMessages

/// A call, and what has really happened to it.
package final class SimCall: CustomStringConvertible, @unchecked Sendable {
  package let number: Int
  package let choices: CallChoices
  let request: [[UInt8]]
  let madeAt: Instant
  /// The time that a handler needs.
  package var work = Interval.seconds(0)
  /// The call crashes the worker that runs it.
  package var isPoison = false
  /// Its handlers may fail or ask for a retry, and its request may not fit a schema.
  var isErratic = false
  /// The lease whose handler waits for this call.
  var parent: (lane: String?, tag: UInt64)?

  // These fields record what the callers have done and seen.
  /// How often a program has made it.
  var submissions = 0
  var tenant = ""
  var hasEnteredLane = false
  /// The caller has submitted the call again after trying a lane.
  var hasMoved = false
  var acceptedAt: Instant?
  /// When it was first cancelled, or left by its caller in a way that cancels it.
  var cancelledAt: Instant?
  var isCancellationConfirmed = false
  /// The result that its first reader got.
  var result: CallResult?
  /// A caller has got an outcome, or has given the call up.
  package internal(set) var hasEnded = false

  // These fields record what the workers have done.
  /// The region of each worker that has started it.
  package internal(set) var starts: [String] = []
  /// The attempt that the last handler was told.
  package internal(set) var attempt: UInt32 = 0
  /// The attempts that its handlers have used up by errors, retries and timeouts.
  package internal(set) var spentAttempts = 0
  /// The starts that no limit forbids to repeat: refusals, and retries that the handler has not counted.
  var refusals = 0
  var freeRetries = 0
  /// The lowest limit among the workers whose handlers have had the call.
  var strictestAttempts = UInt32.max
  /// The results that handlers have returned, and the time of the first.
  var returned: [CallResult] = []
  var returnedAt: Instant?

  // These fields record the possible effects of faults.
  var mayBeRolledBack = false
  var mayBeLost = false
  /// An operator has retried the call.
  var wasRetried = false

  init(_ number: Int, _ choices: CallChoices, request: [[UInt8]], at now: Instant) {
    self.number = number
    self.choices = choices
    self.request = request
    madeAt = now
  }

  package var id: [UInt8] { bigEndianBytes(UInt64(number)) + bigEndianBytes(UInt64(number)) }
  package var description: String { "call \(number)" }
  /// That of its first submission.
  var deadline: Instant { madeAt + choices.delay + choices.timeout }

  var scope: CallDispatcher.Scope {
    if choices.needsMainQueue { return .global }
    return parent.map { .nested(lane: $0.lane) } ?? .local
  }

  func plan(in lane: String?, begunAt: Instant) -> CallPlan {
    var plan = CallPlan(
      id: id, keyID: Release.key.id, isKeyed: choices.isKeyed,
      deadline: begunAt + choices.delay + choices.timeout)
    plan.wait = choices.wait
    plan.notBefore = choices.delay.nanoseconds > 0 ? begunAt + choices.delay : nil
    plan.affinity = choices.affinity
    plan.isGrouped = choices.isGrouped
    plan.attempts = choices.attempts
    plan.reportsLoss = choices.reportsLoss
    plan.isStrict = choices.isStrict
    if let parent { plan.parent = parent.lane == lane ? parent.tag : parent.tag | 1 << 63 }
    return plan
  }
}

/// All that one attempt has sent. Each piece names the attempt's lease.
struct CallResult: Equatable {
  var pieces: [[UInt8]] = []
  var outcome = QueueOutcome.unspecified
}
