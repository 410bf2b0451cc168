import Base
import CallRules
import ChannelMessages

/// What a `CallDispatcher` knows of a call across its submissions.
final class RoutedCall {
  enum Place: Equatable {
    case waiting
    case queue(CallDispatcher.StreamID)
    case forgotten
  }

  /// Why a call leaves a lane without an outcome.
  enum Departure: Equatable {
    /// The lane has been silent until the caller's fences have expired.
    case unreachable
    /// The lane has handed the call back with this ENDED, and no worker holds it.
    indirect case closed(QueueResponse)
    /// The caller's lease has expired before a handler saw the call.
    case unstarted
    /// The lane has lost the call, or has cancelled it at the end of the caller's lease. A worker may still hold it.
    case dropped

    /// nil: the response is the call's outcome.
    init?(_ ended: QueueResponse) {
      let hasLapsed = ended.endCause == .callerLapsed
      switch ended.code {
      case "lane_closed": self = .closed(ended)
      case "not_found": self = hasLapsed ? .unstarted : .dropped
      case "cancelled" where hasLapsed: self = .dropped
      default: return nil
      }
    }
  }

  let tag: UInt64
  let number: UInt64
  let scope: CallDispatcher.Scope
  let wait: Interval?
  private let deadline: Instant
  var place = Place.waiting
  private(set) var waitsSince: Instant
  private(set) var moves = 0
  /// The attempts that the call may have had in the lanes that it has left.
  private(set) var budget = AttemptBudget()
  /// Until then a worker may hold the last submission.
  private(set) var heldUntil = Instant.zero
  /// The region of the lane that the call has left last.
  private(set) var formerLane: String?
  /// The regions whose lanes may still have a call with this id.
  private var avoided: [String] = []
  /// The present submission: its time, its size, whether it has its last piece, and how many pieces are stored.
  private var submittedAt = Instant.zero
  private var bytes: Int64 = 0
  private var isComplete = false
  private var stored = 0
  /// The pieces of the request that the program knows to be stored.
  private var reported = 0
  /// The pieces of earlier submissions' results that the program has yet to take.
  private var earlierPieces = 0

  init(
    _ tag: UInt64, number: UInt64, _ scope: CallDispatcher.Scope, deadline: Instant,
    wait: Interval?,
    at now: Instant
  ) {
    self.tag = tag
    self.number = number
    self.scope = scope
    self.deadline = deadline
    self.wait = wait
    waitsSince = now
  }

  /// The tag on the wire. It changes with each move, so that a late answer to one submission cannot end the next.
  var submission: UInt64 { tag.variant(moves) }
  var waitsUntil: Instant { min(deadline, wait.map { waitsSince + $0 } ?? deadline) }
  /// The host still has the whole request.
  var isRetained: Bool { bytes <= CallerLimits.retainedBytes + Limits.queuePieceSlack }

  func mayEnter(lane region: String) -> Bool {
    scope != .global && scope != .question && moves < CallerLimits.lanesOfCall
      && !avoided.contains(region)
  }

  func enter(_ stream: CallDispatcher.StreamID, at now: Instant) {
    place = .queue(stream)
    submittedAt = now
    bytes = 0
    isComplete = false
    stored = 0
  }

  func notePiece(bytes count: Int, isLast: Bool) {
    bytes += Int64(count + Limits.queuePieceCost)
    isComplete = isLast
  }

  /// Returns how many of these pieces no earlier submission has stored.
  func noteStored(_ pieces: Int) -> Int {
    stored += pieces
    let further = max(stored - reported, 0)
    reported += further
    return further
  }

  /// Returns whether the piece that the program has taken is of an earlier submission, and so earns no credit.
  func takeEarlierPiece() -> Bool {
    guard earlierPieces > 0 else { return false }
    earlierPieces -= 1
    return true
  }

  /// Ends the submission in a lane. Returns why the call cannot be submitted again; nil: it waits for a queue.
  func leave(_ lane: CallerQueue, _ cause: Departure, at now: Instant) -> String? {
    let released = lane.engine.release(submission, hasEnded: cause != .unreachable)
    if let released {
      waitsSince = released.waitsSince
      earlierPieces += released.untaken
      budget = released.budget
    }
    let strictest = released?.strictestAttempts ?? 1
    place = .waiting
    moves += 1
    formerLane = lane.name.lane
    if cause != .dropped, cause != .unstarted, let formerLane { avoided.append(formerLane) }
    let what = "\(lane) \(cause == .unreachable ? "is unreachable" : "no longer has the call")"
    if case .closed(let ended) = cause {
      let returned = ended.returnedBudget(queueLimit: strictest)
      if returned.starts > budget.starts { budget = returned }
    } else {
      let mayHaveStarted =
        cause != .unstarted && isComplete && lane.fences.allowsGrants(after: submittedAt)
      if mayHaveStarted, cause == .dropped {
        heldUntil = lane.fences.heldUntil(ofCallDroppedAt: now)
      }
      budget = budget.started()
      if budget.end(.queueLost(mayHaveStarted: mayHaveStarted), onWorkerWith: strictest) == .lost {
        return
          "the outcome is unknown: \(what); the handler may have run, and the skill allows no further attempt"
      }
    }
    if isRetained { return nil }
    return
      "\(what), and a request of more than \(CallerLimits.retainedBytes >> 20) MiB is not sent again"
  }

  /// The end of the text of a timeout.
  func history(in queue: CallerQueue?) -> String {
    let present = queue.flatMap { $0.isLane ? " (in \($0))" : nil } ?? ""
    guard let formerLane, budget.starts > 0 else { return present }
    return present + "; the call may have run before, in the lane of region \(formerLane)"
  }
}

extension UInt64 {
  /// The n-th of a sequence of distinct numbers, none of them 0, that begins with this random one (a Weyl sequence).
  func variant(_ n: Int) -> UInt64 { Swift.max(self &+ UInt64(n) &* 0x9e37_79b9_7f4a_7c15, 1) }
}
