import Base
import ChannelMessages

/// The states of a call. `CallEvent` has the ways between them, and `Scheduler.obstacle` says why an open call is not running.
enum CallPhase {
  /// The queue has no call with this id.
  case absent
  /// A part of the request is stored.
  case uploading
  case waiting
  /// The call waits for the answer to its handler's question.
  case asking
  /// A worker has the lease.
  case running
  /// The call has ended, and its request stays so that an operator can retry it: a dead letter, or a failed job.
  case retryable
  /// The outcome is final. It is a result, an error or a cancellation.
  case ended
  /// The call is deleted. Only the repetitions of earlier requests find it.
  case remembered

  /// A route is no call, and counts as absent.
  init(_ row: borrowing QueueCall) {
    switch row.state {
    case .uploading: self = .uploading
    case .waiting: self = row.isAsking ? .asking : .waiting
    case .leased: self = .running
    case .done, .failed, .dead:
      self = row.isDeleted ? .remembered : row.keepsInput ? .retryable : .ended
    default: self = .absent
    }
  }
}

/// The events that lead a call from one state to another. The queue writes no row that is none of them.
enum CallEvent {
  /// A new call takes the id. With an idempotency key, it may replace a call that has ended.
  case submit
  /// The last piece of the request is stored.
  case complete
  case lease
  /// An attempt ends without a result, and another one is allowed.
  case release
  case ask
  case answer
  /// The call gets a result or an error, or is cancelled.
  case end
  /// An operator retries the call. Only this event opens a call again, so a cancellation is final.
  case retry
  /// A cancellation, or the loss of a right, takes the request of a call that has failed.
  case withdraw
  /// The retention is over, or the call is purged or erased.
  case delete
  /// A parent cancels a child that has not arrived.
  case forestall
  /// The row changes, as with a further piece, and the state stays.
  case update

  /// Returns nil if no event leads from one row to the other.
  init?(from before: borrowing QueueCall, to after: borrowing QueueCall) {
    let isNew: Bool = after.submission != before.submission
    switch (CallPhase(before), CallPhase(after)) {
    case (.absent, .uploading), (.absent, .waiting): self = .submit
    case (.retryable, .uploading) where isNew, (.retryable, .waiting) where isNew,
      (.ended, .uploading) where isNew, (.ended, .waiting) where isNew,
      (.remembered, .uploading) where isNew, (.remembered, .waiting) where isNew:
      self = .submit
    case (.uploading, .waiting): self = .complete
    case (.waiting, .running): self = .lease
    case (.running, .waiting): self = .release
    case (.running, .asking): self = .ask
    case (.asking, .waiting): self = .answer
    case (.uploading, .ended), (.waiting, .ended), (.asking, .ended), (.running, .ended),
      (.uploading, .retryable), (.waiting, .retryable), (.asking, .retryable),
      (.running, .retryable):
      self = .end
    case (.retryable, .waiting), (.retryable, .asking): self = .retry
    case (.retryable, .ended): self = .withdraw
    case (.retryable, .remembered), (.ended, .remembered), (.retryable, .absent), (.ended, .absent),
      (.remembered, .absent):
      self = .delete
    case (.absent, .remembered): self = .forestall
    case (let first, let second) where first == second: self = .update
    default: return nil
    }
  }
}

extension QueueCallState {
  /// The call has no outcome yet.
  var isOpen: Bool { self == .uploading || self == .waiting || self == .leased }
  /// The call has ended without a last piece, so the queue itself tells its readers.
  var isAborted: Bool { self == .failed || self == .dead }
}

extension QueueCall {
  var keepsInput: Bool { state.isOpen || state == .dead || retainsRequest }
  var isDeleted: Bool { erased || expired }

  /// The call has ended after a handler may have started, or was cancelled once its request was complete. A submission that
  /// `replays` gets this outcome, as HTTP's `Idempotency-Key` requires.
  var hasBindingOutcome: Bool {
    if isDeleted || state.isOpen { return false }
    return mayHaveEffects || state.isAborted && (starts > 0 || code == "cancelled" && digest != 0)
  }

  /// Whether the row is a route, or the outcome of events. Any other row in a page or a checkpoint is damage.
  var isPossible: Bool {
    if id.count == MemoryLayout<UInt64>.size { return state == .route }
    switch CallPhase(self) {
    case .absent: return false
    case .uploading, .waiting, .asking: return !isDeleted
    case .running: return !isDeleted && attempts > 0
    case .retryable, .ended: return true
    case .remembered: return !keepsInput
    }
  }
}
