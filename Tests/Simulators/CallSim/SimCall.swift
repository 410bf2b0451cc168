import AgentBase
package import Base
import CallClient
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
  var parent: LeaseClaim?
  /// The only worker that may run the call.
  var addressee: Addressee?
  var journal: CallJournal = CallJournal()

  // These fields record what the callers have done and seen.
  /// Empty until its request is on the wire.
  package internal(set) var id: [UInt8] = []
  /// How often a program has made it.
  var submissions = 0
  var tenant = ""
  var hasEnteredLane = false
  /// The caller has submitted the call again after trying a lane.
  var hasMoved = false
  package internal(set) var acceptedAt: Instant?
  /// When it was first cancelled, or left by its caller in a way that cancels it.
  var cancelledAt: Instant?
  var isCancellationConfirmed = false
  /// The result that its first reader got.
  var result: CallResult?
  /// When a reader first got a result since the call's last start.
  var resultAt: Instant?
  /// A caller has got an outcome, or has given the call up.
  package internal(set) var hasEnded = false

  // These fields record what the workers have done.
  /// The region of each worker that has started it.
  package internal(set) var starts: [String] = []
  /// The attempt that the last handler was told, plus the questions that were answered before.
  package internal(set) var attempt: UInt32 = 0
  /// The attempts that its handlers have used up by errors, retries and timeouts.
  package internal(set) var spentAttempts = 0
  /// The starts that no limit forbids to repeat: refusals, and the questions and retries that the handler has not counted.
  var refusals = 0
  /// A refusal does not end a call of which a handler may have run.
  package var mayAwaitRelease: Bool { refusals > 0 }
  var freeRetries = 0
  /// The lowest limit among the workers whose handlers have had the call.
  var strictestAttempts = UInt32.max
  /// The results that handlers have returned, and the time of the first.
  var returned: [CallResult] = []
  var returnedAt: Instant?

  // These fields record the possible effects of faults.
  /// A restore may have taken its latest steps, or the whole call.
  var mayBeRolledBack = false
  var mayBeLost = false
  /// A power cut may have taken its latest steps, or the whole call.
  var mayLoseUnsyncedSteps = false
  var mayBeUnsynced = false
  /// An operator has retried the call, or has deleted it.
  var wasRetried = false
  var wasPurged: Bool = false

  init(_ number: Int, _ choices: CallChoices, request: [[UInt8]], at now: Instant) {
    self.number = number
    self.choices = choices
    self.request = request
    madeAt = now
  }

  package var description: String { "call \(number)" }
  package var hasResult: Bool { result != nil }
  /// That of its first submission.
  var deadline: Instant { madeAt + choices.delay + choices.timeout }

  /// The call's readers cannot start over, so each attempt has to yield the same parts.
  var isReadAsStream: Bool { choices.streams && !choices.hasEvents && number % 2 == 0 }
  var namesWorker: Bool { choices.reportsWorker || addressee != nil }
  var key: String { "key \(number)" }
  /// The parts of its result, before the last piece.
  var parts: [[UInt8]] {
    let tokens: [[UInt8]] = choices.hasTokens ? (0..<24).map { [$0] } : []
    return choices.streams ? request + tokens : []
  }

  func exceedsLimit(of config: QueueConfig) -> Bool {
    config.maxInput > 0 && request.reduce(0) { $0 + $1.count } > config.maxInput
  }

  var options: CallOptions {
    let affinity = choices.affinity == 0 ? nil : "\(choices.affinity)"
    return CallOptions(
      timeout: choices.timeout.duration, idempotencyKey: choices.isKeyed ? key : nil,
      wait: choices.wait?.duration,
      delay: choices.delay.duration, affinity: choices.isGrouped ? nil : affinity,
      group: choices.isGrouped ? affinity : nil,
      strictKey: choices.isStrict, attempts: choices.attempts.map(Int.init),
      worker: addressee?.address.text, isControl: choices.isControl)
  }

  func giveUp(at now: Instant) {
    cancelledAt = cancelledAt ?? now
    hasEnded = true
  }
}

/// The end of one attempt's answer.
struct CallResult: Equatable {
  /// The last piece, or the error's text. It names the attempt's lease.
  var mark: String
  var outcome = QueueOutcome.unspecified
  /// The parts before the last piece. An error has none.
  var parts: [[UInt8]] = []
  /// The address of the worker that has finished the call, if the call asks for it. An error has none.
  var worker: String?
}

/// A worker, as the calls that are addressed to it see it.
final class Addressee {
  let address: WorkerAddress
  let terms: QueueConfig
  var hasSessions: Bool = false
  /// The worker has begun to stop, or has crashed.
  var isGone: Bool = false

  init(_ address: WorkerAddress, _ terms: QueueConfig) {
    self.address = address
    self.terms = terms
  }
}

extension Interval {
  var duration: Duration { .nanoseconds(nanoseconds) }
}
