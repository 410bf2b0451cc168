package import Base
package import ChannelMessages

// The translation between the queue protocol and its typed messages. No other file knows the protocol's revisions, or the
// sentences by which released versions decide.

/// The parts of the protocol that the other end of a stream knows.
package struct QueueFeatures: Equatable, Sendable {
  private let revision: UInt32

  package static let current = QueueFeatures(revision: Limits.queueRevision)

  private init(revision: UInt32) { self.revision = revision }
  package init(of open: QueueRequest) { revision = open.revision }
  package init(of config: QueueResponse) { revision = config.revision }

  /// From version 0.3.0: status, progress, outcomes, BEGIN, groups, delays, strict keys, uncounted retries and endorsements.
  /// Without them, a call with a delay, an affinity key, a group or a strict key fails with `unimplemented`. Progress reports
  /// and uncounted retries log a warning.
  package var hasJobs: Bool { revision >= 1 }
  /// A caller without lanes uses only the main queue. One worker without them sends all of its skill's callers there.
  package var hasLanes: Bool { revision >= 2 }
  /// The renewals that are on their way when a lease is granted extend that lease.
  package var renewsUnnamedLeases: Bool { revision >= 2 }
  /// From version 0.4.0: budgets, a skill's limits, and pauses.
  /// An older owner ignores limits and pauses, sets no failing worker aside, offers a refused call to no other release, and
  /// retries only dead letters. An older worker states no limits, so its skill has none while its terms are the newest. An
  /// older caller finds `retry_after` only in the error's message.
  package var hasLimits: Bool { revision >= 3 }
  package var erasesCalls: Bool { revision >= 4 }
  /// Policies, and new endorsements of a queue's newest key.
  /// An older owner adds a key to the queue at each renewal of a credential, and a queue holds only 64. An older agent reads
  /// no policy, and the relay judges it by the name that its API key is bound to.
  package var hasPolicies: Bool { revision >= 4 }
  /// Saved states, questions and answers.
  /// With an older caller or owner a handler cannot ask, and with an older owner it cannot save.
  package var hasQuestions: Bool { revision >= 5 }
  /// Addressed calls and control calls.
  package var hasAddresses: Bool { revision >= 5 }
  /// From version 0.5.0.
  /// With an older owner `on_abort` does not run, and only the worker that holds a parent cancels its children. An older
  /// worker gets no call with open children or `on_abort`, but only an owner with this feature ensures that.
  package var hasLastTurns: Bool { revision >= 6 }
  /// An older owner lists no jobs and gives users no separate turns. An older caller's jobs are in no list.
  package var listsJobs: Bool { revision >= 6 }
}

// MARK: requests

extension Opening {
  /// Throws `bad_request`.
  package init(_ open: QueueRequest) throws(Fault) {
    if !open.follower.isEmpty {
      guard open.worker == 0 else { throw Fault(.badRequest, "a worker cannot follow a queue") }
      self = .lane(region: open.follower, hasCallers: open.hasCallers)
    } else if open.worker == 0 {
      self = .caller(
        CallerOpening(
          id: open.caller, share: open.share, stamp: open.stamp,
          leaseMilliseconds: open.callerLease, fence: open.fence,
          uploads: open.listsUploads ? Set(open.uploads) : nil))
    } else if Limits.queueLeaseMilliseconds.contains(open.milliseconds) {
      self = .worker(
        WorkerOpening(
          id: open.worker, leaseMilliseconds: UInt32(open.milliseconds),
          isLeaseDefault: open.defaultLease, name: open.workerName,
          version: open.workerVersion, address: open.address, renewal: WorkerRenewal(open)))
    } else {
      let bounds: ClosedRange<UInt64> = Limits.queueLeaseMilliseconds
      throw Fault(.badRequest, "a lease lasts \(bounds.lowerBound)...\(bounds.upperBound) ms")
    }
  }
}

extension CallerMessage {
  /// Throws `bad_request` and `too_large`.
  package init(_ request: borrowing QueueRequest) throws(Fault) {
    switch request.kind {
    case .renew:
      self = .renew(
        stamp: request.stamp, leaseMilliseconds: request.callerLease, unsent: request.unsent,
        fence: request.fence, recalls: request.recalls, listsWorkers: request.listsWorkers)
    case .credit: self = .credit(bytes: request.credit)
    case .submit: self = .submit(try Submission(request), fence: request.fence)
    case .cancel where request.tag == 0 && request.cancellation != 0:
      self = .cancel(
        id: request.id, request.repeatable(as: request.cancellation),
        isSponsor: request.sponsor == request.cancellation && request.id.count == 16)
    case .erase: self = .erase(id: request.id, request.repeatable(as: request.tag))
    case .answer:
      guard let piece = try request.checkedPiece(), request.id.count == 16, request.tag != 0 else {
        throw Fault(.badRequest, "ANSWER requires an id of 16 bytes, a tag and a piece")
      }
      self = .answer(
        id: request.id, request.repeatable(as: request.tag), question: try questionName(in: piece),
        piece, label: try request.checkedLabel())
    case .list:
      guard request.cursor.isEmpty || request.cursor.count == JobQuery.cursorBytes,
        Limits.queueJobsOfPage.contains(Int(clamping: request.limit))
      else { throw Fault(.badRequest, "LIST requires a limit, and no cursor but the queue's own") }
      let query: JobQuery = JobQuery(
        owner: request.owner, user: request.user, stages: request.stages,
        limit: Int(clamping: request.limit), cursor: request.cursor)
      self = .list(tag: request.tag, query)
    default: self = .call(id: request.id, tag: request.tag, try CallAction(request))
    }
  }
}

extension CallAction {
  fileprivate init(_ request: borrowing QueueRequest) throws(Fault) {
    switch request.kind {
    case .status: self = .status
    case .follow:
      self = .follow(
        lease: request.lease, next: Int(clamping: request.next), credit: request.credit)
    case .read: self = .read(credit: request.credit)
    case .finish: self = .finish
    case .cancel: self = .cancel
    case .leave: self = .leave
    default: throw request.refusal(from: "a caller")
    }
  }
}

extension Submission {
  fileprivate init(_ request: borrowing QueueRequest) throws(Fault) {
    guard let piece = try request.checkedPiece(), request.id.count == 16, request.tag != 0 else {
      throw Fault(.badRequest, "SUBMIT requires an id of 16 bytes, a tag and a piece")
    }
    self.piece = piece
    id = request.id
    tag = request.tag
    keyID = request.keyID
    isKeyed = request.keyed
    isStrict = request.strict
    replays = request.replays
    digest = request.digest
    timeoutMilliseconds = bounded(milliseconds: request.milliseconds)
    delayMilliseconds = bounded(milliseconds: request.delayMs)
    affinity = request.affinity
    isGrouped = request.grouped
    parent = request.parent
    formerLane = request.formerLane
    address = request.address
    isControl = request.control
    user = request.user
    owner = request.owner
    label = try request.checkedLabel()
    sponsor = request.sponsor
    if let budget = request.budget {
      past = .budget(AttemptBudget(budget))
    } else {
      past = .starts(request.earlierAttempts)
    }
  }
}

extension WorkerMessage {
  /// Throws `bad_request` and `too_large`.
  package init(_ request: borrowing QueueRequest, from worker: QueueFeatures) throws(Fault) {
    switch request.kind {
    case .renew: self = .renew(WorkerRenewal(request))
    case .credit: self = .credit(bytes: request.credit)
    case .configure: self = .configure(try Declaration(request))
    case .throttle:
      let longest = Limits.queueThrottleSeconds * 1_000
      self = .throttle(.milliseconds(min(bounded(milliseconds: request.milliseconds), longest)))
    default:
      guard request.progress.count <= Limits.queueProgressBytes else {
        throw Fault(.tooLarge, "a progress report has at most \(Limits.queueProgressBytes) bytes")
      }
      // The request that ends a lease carries the handler's last report too.
      let report = request.progress
      let hasReport = request.kind == .progress || !report.isEmpty
      self = .lease(
        request.tag, try LeaseAction(request, from: worker), progress: hasReport ? report : nil)
    }
  }
}

extension WorkerRenewal {
  fileprivate init(_ request: borrowing QueueRequest) {
    stamp = request.stamp
    leases = request.leases
    slots = min(Int(clamping: request.slots), Limits.queueSlots)
    lingering = Int(clamping: request.lingering)
    stoppingHandlers = min(Int(clamping: request.stoppingHandlers), Limits.queueSlots)
    busyElsewhere = min(Int(clamping: request.busyElsewhere), Limits.queueSlots)
    isPaused = request.paused
    isIdle = request.idle && request.kind == .renew
    isRetiring = request.retiring
    controlSlots = min(Int(clamping: request.controlSlots), Limits.queueSlots)
    controlElsewhere = request.controlElsewhere.map { ControlUse($0) } ?? ControlUse()
  }
}

extension Declaration {
  fileprivate init(_ request: borrowing QueueRequest) throws(Fault) {
    let asked = request.config ?? QueueConfig()
    guard asked.callers.count <= Limits.queueCallers,
      asked.callers.allSatisfy({ $0 == "*" || isOrgName($0) }),
      asked.maxAttempts <= Limits.queueAttempts.upperBound,
      asked.keepSeconds <= Limits.queueKeepSeconds,
      asked.rate == 0 || Limits.queueRates.contains(asked.rate)
    else { throw Fault(.badRequest, "the queue's configuration is out of bounds") }
    config = asked
    listing = request.listing
    rank = request.rank
    release = request.release == 0 ? nil : request.release
  }
}

extension LeaseAction {
  /// The codes besides `call_failed` that a worker's sealed error can have.
  private static let workerCodes = ["invalid_request", "too_large", "unverified_caller"]

  fileprivate init(_ request: borrowing QueueRequest, from worker: QueueFeatures) throws(Fault) {
    switch request.kind {
    case .output:
      guard let piece = try request.checkedPiece() else {
        throw Fault(.badRequest, "OUTPUT requires a piece")
      }
      guard piece.role == .unspecified else {
        self = .save(piece, try StatePart(of: piece, isAddressed: request.address != 0))
        return
      }
      let code = request.reason
      let isKnown = !code.isEmpty && Self.workerCodes.contains(code)
      self = .output(piece, request.outcome, code: isKnown ? code : "")
    case .follow: self = .follow(next: Int(clamping: request.next), credit: request.credit)
    case .read: self = .read(credit: request.credit)
    case .begin: self = .begin
    case .progress: self = .progress
    // A worker of revision 0 does not say whether its handler has started.
    case .release:
      let end: LeaseEnd = request.begun || !worker.hasJobs ? .interrupted : .unopened
      self = .end(end, reason: nil, hasBegun: request.begun)
    case .retry:
      let pause = Interval.milliseconds(bounded(milliseconds: request.milliseconds))
      let end = LeaseEnd.retry(pause: pause > .seconds(0) ? pause : nil, counts: !request.uncounted)
      // A worker also returns the calls that it may not open as uncounted retries.
      let hasBegun: Bool = !request.uncounted || request.reason == QueueRequest.handlersRetry
      self = .end(end, reason: request.shortReason, hasBegun: hasBegun)
    case .reject: self = .reject(reason: request.shortReason)
    default: throw request.refusal(from: "a worker")
    }
  }
}

extension StatePart {
  fileprivate init(of piece: QueuePiece, isAddressed: Bool) throws(Fault) {
    switch piece.role {
    case .state: self = .inner
    case .stateEnd: self = .last
    case .question:
      self = .question(name: try questionName(in: piece), staysWithWorker: isAddressed)
    default: throw Fault(.badRequest, "a worker cannot send pieces of role \(piece.role.rawValue)")
    }
  }
}

private func questionName(in piece: QueuePiece) throws(Fault) -> UInt64 {
  let count: Int = Limits.queueQuestionNameBytes
  guard piece.data.count >= count else {
    throw Fault(.badRequest, "a question and its answer begin with a name of \(count) bytes")
  }
  return piece.data.prefix(count).reduce(0) { $0 << 8 | UInt64($1) }
}

extension LaneMessage {
  /// Throws `bad_request`.
  package init(_ request: QueueRequest) throws(Fault) {
    guard request.kind == .renew else { throw request.refusal(from: "a lane") }
    self = .renew(hasCallers: request.hasCallers)
  }
}

extension QueueRequest {
  /// The reason of the retries that handlers ask for.
  package static let handlersRetry: String = "the handler has asked for a retry"

  /// The request of a worker that stops in mid-call. `budget`: of the lease. `node` nil: it has not answered yet.
  package init(interrupting tag: UInt64, _ budget: AttemptBudget, at node: QueueFeatures?) {
    var budget = budget
    // An older node starts every released call again.
    if node?.hasLimits != true, budget.end(.interrupted) == .deadLetter {
      self.init(kind: .retry, tag: tag, reason: "the worker has stopped in mid-call")
    } else {
      self.init(kind: .release, tag: tag, begun: true)
    }
  }

  /// Adds a call's budget to its SUBMIT.
  package mutating func state(_ budget: AttemptBudget) {
    if budget == AttemptBudget() { return }
    self.budget = budget.message
    earlierAttempts = budget.starts
  }

  fileprivate var credit: Int { min(Int(clamping: bytes), Limits.queueStreamWindow * 2) }

  /// A caller of version 0.4.0 states no time.
  fileprivate func repeatable(as tag: UInt64) -> RepeatableRequest {
    RepeatableRequest(tag: tag, milliseconds: max(bounded(milliseconds: milliseconds), 600_000))
  }

  fileprivate var callerLease: UInt64? {
    milliseconds == 0 ? nil : min(milliseconds, Limits.queueUploadLeaseMilliseconds)
  }

  fileprivate var shortReason: String {
    String(decoding: reason.utf8.prefix(Limits.queueReasonBytes), as: UTF8.self)
  }

  fileprivate func checkedPiece() throws(Fault) -> QueuePiece? {
    let most = Limits.queuePieceBytes + Limits.queuePieceSlack
    guard piece?.data.count ?? 0 <= most else {
      throw Fault(.tooLarge, "a piece has at most \(most) bytes")
    }
    return piece
  }

  fileprivate func checkedLabel() throws(Fault) -> [UInt8] {
    guard label.count <= Limits.queueLabelBytes else {
      throw Fault(.tooLarge, "a label has at most \(Limits.queueLabelBytes) bytes")
    }
    return label
  }

  fileprivate func refusal(from sender: String) -> Fault {
    Fault(.badRequest, "\(sender) cannot send requests of kind \(kind.rawValue)")
  }
}

private func bounded(milliseconds: UInt64) -> Int64 {
  Int64(min(milliseconds, UInt64(Limits.queueKeepSeconds) * 1_000))
}

// MARK: responses

extension QueueCause {
  /// Version 0.3.0 has no causes, and recognises `callerLapsed` by these words.
  package static let lapsedReason = "the caller has not renewed its lease"

  fileprivate func or(named reason: String) -> QueueCause {
    self == .unspecified && reason == Self.lapsedReason ? .callerLapsed : self
  }
}

extension QueueCall {
  /// Why a failed call has ended, whichever version has written the row.
  package var endCause: QueueCause { cause.or(named: reason) }
}

extension QueueResponse {
  /// The cause of an ENDED from a node of any version.
  package var endCause: QueueCause { cause.or(named: reason) }

  /// The budget of a LEASE, with the attempt that it grants. An older node holds every call to `queueLimit`.
  package func leaseBudget(queueLimit: UInt32 = .max) -> AttemptBudget {
    let stated =
      budget
      ?? QueueBudget(limit: queueLimit, counted: attempt - min(uncounted, attempt), starts: attempt)
    return AttemptBudget(
      limit: stated.limit == 0 ? .max : stated.limit, counted: max(stated.counted, 1),
      starts: max(stated.starts, 1), wasInterrupted: stated.interrupted)
  }

  /// The budget of a call that a closed lane has handed back.
  package func returnedBudget(queueLimit: UInt32) -> AttemptBudget {
    budget.map(AttemptBudget.init) ?? AttemptBudget(unsorted: attempt, limit: queueLimit)
  }
}

extension AttemptBudget {
  fileprivate init(_ message: QueueBudget) {
    self.init(
      limit: message.limit == 0 ? .max : message.limit, counted: message.counted,
      starts: message.starts, wasInterrupted: message.interrupted)
  }

  /// Revision 2 does not say which starts of a moving call count. One attempt is left, or the call would not have moved.
  init(unsorted starts: UInt32, limit: UInt32) {
    self.init(limit: limit, counted: max(limit, 1) - 1, starts: starts)
  }

  package var message: QueueBudget {
    QueueBudget(
      limit: limit == .max ? 0 : limit, counted: counted, starts: starts,
      interrupted: wasInterrupted)
  }
}
