import Base
import CallRules
package import ChannelMessages

// The state of one lease, and the events and partings by which a host follows and ends it.
extension WorkerEngine {
  package enum Event {
    /// A handler may start, with the first piece of its request. `leaseBudget()` has the limit that holds at this worker.
    case lease(QueueResponse)
    /// The relay has leased a call that this worker's terms exclude, and the call has gone back.
    case returned(reason: String)
    case piece(UInt64, QueuePiece)
    /// So many further pieces of the result are stored.
    case stored(UInt64, pieces: Int)
    /// The lease has ended before its result was complete: its handler must stop, and holds its slot until `endHandler`.
    case lost(UInt64, code: String, reason: String)
  }

  /// A way to end a lease without a result. The relay reads the reasons.
  package enum Parting {
    /// No handler has seen the call.
    case unbegun
    /// The worker stops while the handler runs.
    case interrupted
    /// `pauseMilliseconds` 0: the queue's backoff. `counts`: the attempt counts against the limit.
    case retry(reason: String, pauseMilliseconds: UInt64 = 0, counts: Bool = true)
    /// The call becomes a dead letter.
    case reject(reason: String)
  }

  final class Lease {
    enum Phase {
      /// The lease has no slot yet, as the worker's other queues may be using it.
      case waiting
      /// The handler waits for other handlers to end, or for the relay's `begun`.
      case held, asking
      case running
      /// The lease stays until the relay has its result, or has confirmed `parting`.
      case finished
    }
    var phase = Phase.waiting
    /// When the grant came.
    let since: Instant
    /// The time for which a renewal holds. It never changes, as the queue's log has it for later owners.
    let duration: Interval
    var until: Instant
    let group: UInt64
    let budget: AttemptBudget
    /// The user is set once the lease has got a control slot.
    var controlUser: ControlUser?
    /// The grant, and the pieces that have come, until the handler starts.
    var grant: QueueResponse?
    var pieces: [QueuePiece] = []
    /// Renewals from this stamp on extend it.
    var renewedFrom: UInt64?
    var download = Download()
    var hasAllInput: Bool
    var parting: QueueRequest?
    var progress: [UInt8]?
    var isProgressSent = false
    var backpressure: Backpressure

    init(
      _ grant: QueueResponse, _ budget: AttemptBudget, from start: Instant, for duration: Interval,
      at now: Instant
    ) {
      self.grant = grant
      // A change copies the grant, and the queue usually states this budget.
      if grant.budget != budget.message { self.grant?.budget = budget.message }
      self.budget = budget
      self.duration = duration
      until = start + duration
      since = now
      group = grant.group
      hasAllInput = grant.piece?.last ?? false
      let halfTime = Interval.milliseconds(Int64(min(grant.milliseconds, 1 << 40)) / 2)
      backpressure = Backpressure(endsAt: now + halfTime)
    }
  }
}
