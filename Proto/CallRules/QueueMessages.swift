package import Base
package import ChannelMessages

// The requests that a queue gets, by the role of their sender. QueueWire.swift decodes them.

/// The first request of a stream.
package enum Opening {
  case caller(CallerOpening)
  case worker(WorkerOpening)
  /// A lane follows its main queue.
  case lane(region: String, hasCallers: Bool)
}

package struct CallerOpening {
  /// Names the caller's lease; 0: its calls outlast it.
  package let id: UInt64
  package let share: UInt64
  package let stamp: UInt64
  /// nil: unchanged.
  package let leaseMilliseconds: UInt64?
  /// The last fence that the caller has repeated, if it has open calls.
  package let fence: QueueFence?
  /// The tags of the requests that the caller may go on with; nil: it does not say.
  package let uploads: Set<UInt64>?
}

package struct WorkerOpening {
  package let id: UInt64
  package let leaseMilliseconds: UInt32
  /// The worker's program has not chosen that length, so the queue may grant longer leases.
  package let isLeaseDefault: Bool
  package let name: String
  package let version: String
  /// The address is 0 for a worker of version 0.3.0.
  package let address: UInt64
  package let renewal: WorkerRenewal
}

package enum CallerMessage {
  /// `unsent`: the ids of the calls that wait for the skill's first worker.
  case renew(
    stamp: UInt64, leaseMilliseconds: UInt64?, unsent: [[UInt8]], fence: QueueFence?, recalls: Bool,
    listsWorkers: Bool)
  case credit(bytes: Int)
  case submit(Submission, fence: QueueFence?)
  /// `tag`: of the caller's submission or question.
  case call(id: [UInt8], tag: UInt64, CallAction)
  /// Cancels a keyed call, whoever has submitted it. `isSponsor`: the request's tag is the sponsor of submissions that may
  /// still come.
  case cancel(id: [UInt8], RepeatableRequest, isSponsor: Bool)
  case erase(id: [UInt8], RepeatableRequest)
  /// `question`: the name at the start of the piece.
  case answer(id: [UInt8], RepeatableRequest, question: UInt64, QueuePiece, label: [UInt8])
  case list(tag: UInt64, JobQuery)
}

/// Selects one page of a caller's jobs.
package struct JobQuery: Equatable, Sendable {
  package var owner: UInt64
  /// 0: all users, and none.
  package var user: UInt64
  /// The `QueueStage.bit` of each stage.
  package var stages: UInt32
  package var limit: Int
  /// Empty: the first page.
  package var cursor: [UInt8]

  /// The creation time and the id of a page's last job.
  package static let cursorBytes: Int = 24

  package init(owner: UInt64, user: UInt64, stages: UInt32, limit: Int, cursor: [UInt8]) {
    self.owner = owner
    self.user = user
    self.stages = stages == 0 ? .max : stages
    self.limit = limit
    self.cursor = cursor
  }
}

extension QueueStage {
  package var bit: UInt32 { 1 << UInt32(truncatingIfNeeded: rawValue) }
}

/// A request that its caller repeats until it has seen the answer.
package struct RepeatableRequest {
  package let tag: UInt64
  /// The caller gives up after this time.
  package let milliseconds: Int64
}

package enum CallAction: Equatable {
  case status
  /// The caller has the pieces before `next` of this lease's result.
  case follow(lease: UInt64, next: Int, credit: Int)
  case read(credit: Int)
  case finish, cancel, leave
}

/// One piece of a request, with the options of its call.
package struct Submission {
  /// The attempts in queues that the call has left.
  enum Past {
    case budget(AttemptBudget)
    case starts(UInt32)
  }

  package let id: [UInt8]
  package let tag: UInt64
  package let piece: QueuePiece
  package let keyID: UInt64
  package let isKeyed: Bool
  package let isStrict: Bool
  /// A stored call keeps its key if its outcome is binding.
  package let replays: Bool
  package let digest: UInt64
  package let timeoutMilliseconds: Int64
  package let delayMilliseconds: Int64
  /// 0: none.
  package let affinity: UInt64
  package let isGrouped: Bool
  /// The lease whose handler waits for the call; 0: none.
  package let parent: UInt64
  package let formerLane: String
  /// The address of the only worker that may run the call; 0: any.
  package let address: UInt64
  package let isControl: Bool
  /// A keyed hash of the user's name; 0: none.
  package let user: UInt64
  /// The owner and the sealed label by which lists have the job.
  package let owner: UInt64
  package let label: [UInt8]
  /// Names one life of the call's parent; 0: the call is no child.
  package let sponsor: UInt64
  let past: Past

  /// The call's budget in a queue with this limit.
  package func budget(within limit: UInt32) -> AttemptBudget {
    switch past {
    case .budget(let budget): budget.lowered(to: limit)
    case .starts(let starts): AttemptBudget(unsorted: starts, limit: limit)
    }
  }
}

package enum WorkerMessage {
  case renew(WorkerRenewal)
  case credit(bytes: Int)
  case configure(Declaration)
  /// A handler asks that no call of the skill starts for this time.
  case throttle(Interval)
  /// `progress`: the handler's newest sealed report; nil: unchanged.
  case lease(UInt64, LeaseAction, progress: [UInt8]?)
}

package struct WorkerRenewal {
  package let stamp: UInt64
  package let leases: [UInt64]
  package let slots: Int
  /// Further slots that return once cancelled handlers have ended.
  package let lingering: Int
  /// The cancelled handlers of a worker that takes no calls.
  package let stoppingHandlers: Int
  /// Further slots that the skill's other queues use.
  package let busyElsewhere: Int
  /// The worker offers no slots, but is not stopping.
  package let isPaused: Bool
  /// The worker asks that its session's heartbeats stand in for further renewals.
  package let isIdle: Bool
  /// The worker takes only the calls that are addressed to it.
  package let isRetiring: Bool
  package let controlSlots: Int
  /// The control slots that other queues and cancelled handlers use.
  package let controlElsewhere: ControlUse
}

/// The terms that a worker states, with its identity and at most one new key.
package struct Declaration {
  package let config: QueueConfig
  /// An encoded `SkillListing`; empty: the worker has no record.
  package let listing: [UInt8]
  package let rank: UInt64
  /// As in `WorkerTerms`; nil: the worker does not say.
  package let release: UInt64?

  /// A worker of version 0.3.0 shows a lane only its identity.
  package var hasTerms: Bool { config.maxAttempts > 0 }
}

package enum LeaseAction {
  /// `code`: of the sealed error, unless that is `call_failed`.
  case output(QueuePiece, QueueOutcome, code: String)
  case save(QueuePiece, StatePart)
  case follow(next: Int, credit: Int)
  case read(credit: Int)
  case begin
  case progress
  /// `reason`: the worker's own words; nil: it gives none.
  /// `hasBegun`: a handler has seen the call.
  case end(LeaseEnd, reason: String?, hasBegun: Bool)
  case reject(reason: String)
}

/// The place of a worker's piece in a saved state.
package enum StatePart: Equatable {
  case inner
  case last
  /// The piece follows the state's last one, and ends the lease. `staysWithWorker`: no other worker may go on with the call.
  case question(name: UInt64, staysWithWorker: Bool)
}

package enum LaneMessage {
  case renew(hasCallers: Bool)
}
