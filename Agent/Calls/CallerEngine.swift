package import Base
import CallRules
package import ChannelMessages

/// The calls of one caller to one queue, over any number of streams. Each call ends once: with its last piece, or `failed`.
///
/// Pieces are sealed before they come here. The host calls `flush` after its inputs and `receiveTick` ten times a second, and
/// carries out `events` and the channel's `outbox`. Unless the engine is idle, the host calls `ping` once a second, which
/// renews the caller's lease.
package struct CallerEngine {
  /// The facts about a failure that a program may act on.
  package enum FailureDetail: Equatable {
    /// The queue has ended the call because the caller's lease has expired.
    case callerLapsed
    /// The call has timed out without a queue, and no handler has seen it.
    case unsent
    /// The call's worker is gone, and no handler has seen the call.
    case unstarted
    case retryAfter(Interval)
  }

  /// A call that goes on in another submission.
  struct Released {
    /// The start of the program's wait.
    let waitsSince: Instant
    /// The pieces of the result that the program has yet to take.
    let untaken: Int
    let budget: AttemptBudget
    let strictestAttempts: UInt32
  }

  package enum Event {
    /// So many further pieces of the request are stored.
    case stored(UInt64, pieces: Int)
    /// The whole request, or an answer, is stored. May come more than once.
    case accepted(UInt64)
    /// The next piece of the result. With index 0 after others, another attempt has begun.
    case piece(UInt64, QueuePiece)
    /// The relay's name of a new result: before a followed call's first piece, or before a question that no piece precedes.
    case result(UInt64, lease: UInt64)
    /// The call waits for the answer to this sealed question. A new stream repeats the question.
    case question(UInt64, [UInt8])
    case failed(UInt64, code: String, reason: String, detail: FailureDetail? = nil)
    /// The answers to `inquire`.
    indirect case status(UInt64, QueueResponse)
    case cancelled(UInt64, wasFound: Bool)
    /// An encoded `QueueJobs`.
    case jobs(UInt64, [UInt8])

    package var tag: UInt64 {
      switch self {
      case .stored(let tag, _), .accepted(let tag), .piece(let tag, _), .failed(let tag, _, _, _),
        .status(let tag, _), .cancelled(let tag, _), .result(let tag, _), .question(let tag, _),
        .jobs(let tag, _):
        tag
      }
    }
  }

  private final class Call {
    let number: UInt64
    var plan: CallPlan
    /// The lowest limit of attempts among the workers that may have had the call.
    var strictestAttempts = UInt32.max
    /// The program only reads the outcome of a call that was submitted before.
    var isFollowed = false
    /// The relay has the whole request.
    var isStored = false
    var added = 0
    var isOnePiece = false
    var digest: UInt64 = 0
    /// A request of one piece, which can be submitted again when the relay has lost it.
    var only: [UInt8]?
    /// The relay has lost an earlier submission, which may have run.
    var wasLost = false
    /// An earlier stream may have carried the request.
    var isRepeated: Bool = false
    var lease: UInt64 = 0
    var download = Download()
    /// The program's wait counts from here: the call's start, or the last progress of a long request.
    var waitsSince: Instant
    /// The time of the last progress of the result.
    var movedAt: Instant?
    /// When the call's time had run out, and the relay was asked how far the call has come.
    var overdueAt: Instant?
    /// When the relay first said that the call has ended.
    var endedAt: Instant?

    init(number: UInt64, _ plan: CallPlan, at now: Instant) {
      self.number = number
      self.plan = plan
      waitsSince = now
    }

    /// Returns false if the call is reading that result already.
    func beginResult(named name: UInt64) -> Bool {
      guard exchange(&lease, with: name) != name else { return false }
      download.restart()
      return true
    }

    /// A result that is being read outlasts the deadline, at which the relay gets a moment to fail the call itself.
    func isOverdue(at now: Instant) -> Bool {
      if let wait = plan.wait, now - waitsSince >= wait { return true }
      if download.hasUntaken { return false }
      if let movedAt, now - movedAt < .seconds(1) { return false }
      return now > plan.deadline && now - plan.deadline >= CallerEngine.answerTime
    }
  }

  private static let answerTime = Interval.milliseconds(500)
  /// How long an overdue call waits for a result that the relay has announced, while no piece arrives.
  private static let resultTime = Interval.seconds(5)

  package var events: [Event] = []
  package var channel = QueueChannel()
  private let open: QueueRequest
  private let isLane: Bool
  private var calls: [UInt64: Call] = [:]
  /// The tags of the keyed calls that the relay has not confirmed, by id. No set is empty.
  private var unstored: [[UInt8]: Set<UInt64>] = [:]
  /// The tags of a lane's calls whose last piece was large. On a slow network, further pieces delay the lane's fences.
  private var largeResults: Set<UInt64> = []
  private var inquiries = Inquiries()
  /// The ids that each renewal names as waiting for the skill's first worker.
  private var unsent: [[UInt8]] = []
  private var lastNumber: UInt64 = 0
  /// Cancellations, each with the stamp of the first ping behind it: the answer to that ping confirms it.
  private var cancels = Fifo<(request: QueueRequest, stamp: UInt64)>()
  private var stamp: UInt64 = 0
  /// What the node of the present stream has said of itself. No call is sent before, as the node may lack its features.
  private var node: (features: QueueFeatures, hasQueue: Bool)?
  /// The lowest limit of attempts among the queue's workers, by its last word.
  private var strictestAttempts = UInt32.max
  private var newestKeyID: UInt64?
  private var heardAt = Instant.zero
  /// When the last piece of any result came.
  private var pieceAt = Instant.zero
  private var leaseMilliseconds = Limits.queueCallerLeaseMilliseconds

  /// `id`: random, and not 0. `share`: a hash of the agent's name.
  package init(_ queue: QueueName, id: UInt64, share: UInt64) {
    isLane = queue.lane != nil
    open = QueueRequest(
      kind: .open, queue: queue.description, revision: Limits.queueRevision, caller: id,
      share: share)
  }

  package var isIdle: Bool { calls.isEmpty && cancels.isEmpty && inquiries.isEmpty }
  var hasAddresses: Bool { node?.features.hasAddresses == true }
  var needsTicks: Bool { !isIdle || !channel.deferred.isEmpty || !unsent.isEmpty }
  private var needsLongLease: Bool { channel.isBusy || !largeResults.isEmpty }
  /// The caller still holds the long lease of a transfer that is over. The next `ping` ends it.
  var hasSpareLease: Bool {
    leaseMilliseconds > Limits.queueCallerLeaseMilliseconds && !needsLongLease
  }
  private var tags: [UInt64] { calls.sorted { $0.value.number < $1.value.number }.map { $0.key } }

  // MARK: the program

  /// `tag`: random, and not 0. `now`: when the program began to wait.
  package mutating func begin(_ tag: UInt64, _ plan: CallPlan, at now: Instant) {
    lastNumber += 1
    let call = Call(number: lastNumber, plan, at: now)
    call.strictestAttempts = strictestAttempts
    calls[tag] = call
    setUnstored(true, tag, plan)
    channel.beginUpload(plan.submission(tag: tag))
    resume(tag)
  }

  /// `digest`: with the last piece of a keyed call, a keyed hash of the whole request.
  package mutating func add(_ data: [UInt8], isLast: Bool, digest: UInt64 = 0, to tag: UInt64) {
    guard let call = calls[tag] else { return }
    // An earlier submission with the same key is stored already.
    if call.isStored { return events.append(.stored(tag, pieces: 1)) }
    // The dispatcher seals the calls of a lane again, so they need no sealed copy.
    if isLast, call.added == 0, !isLane, !call.plan.reportsLoss { call.only = data }
    call.isOnePiece = isLast && call.added == 0
    call.added += 1
    call.digest = digest
    channel.add(data, isLast: isLast, to: tag)
  }

  /// Reads the outcome of a keyed call, and never starts it. A call that the queue does not have fails with `not_found`.
  /// The reading begins at `start`, unless the call has another result by now.
  package mutating func follow(
    _ tag: UInt64, id: [UInt8], from start: (lease: UInt64, index: UInt32) = (0, 0),
    wait: Interval?, at now: Instant
  ) {
    var plan = CallPlan(id: id, keyID: 0, isKeyed: true, deadline: .distantFuture)
    plan.wait = wait
    lastNumber += 1
    let call = Call(number: lastNumber, plan, at: now)
    call.isFollowed = true
    call.lease = start.lease
    call.download.restart(at: start.index)
    call.isStored = true
    calls[tag] = call
    resume(tag)
  }

  /// The answer is `status`, `cancelled`, `accepted` or `jobs`, or else `failed`.
  package mutating func inquire(_ tag: UInt64, _ inquiry: Inquiry, deadline: Instant) {
    if let id = inquiry.cancelledID { withdraw(id) }
    inquiries[tag] = Inquiries.Open(inquiry: inquiry, deadline: deadline)
    ask(tag)
  }

  private mutating func endInquiries(with ends: [Event]) {
    for event in ends { channel.endUpload(event.tag) }
    events += ends
  }

  /// The program has taken a piece of the result.
  package mutating func take(from tag: UInt64, at now: Instant) {
    guard let call = calls[tag] else { return }
    call.movedAt = now
    guard let bytes = call.download.take(), node != nil else { return }
    channel.send(QueueRequest(kind: .read, id: call.plan.id, tag: tag, bytes: bytes))
  }

  /// The program no longer waits. A keyed call goes on; any other is cancelled.
  package mutating func abandon(_ tag: UInt64) {
    if !inquiries.isEmpty { inquiries[tag] = nil }
    guard let call = remove(tag) else { return }
    if call.plan.isKeyed {
      let leave: QueueRequest = QueueRequest(kind: .leave, id: call.plan.id, tag: tag)
      // LEAVE cancels an incomplete request, which would hold up its group if a broken stream lost that message.
      if !call.isStored, call.added > 0, !call.isOnePiece { cancels.append((leave, stamp + 1)) }
      channel.send(leave)
    } else {
      cancel(call.plan.id, tag: tag)
    }
  }

  /// Ends a call without an event, as it goes on in another submission. It is cancelled, unless the queue has ended it.
  mutating func release(_ tag: UInt64, hasEnded: Bool) -> Released? {
    guard let call = calls[tag] else { return nil }
    if hasEnded { finish(tag) } else { abandon(tag) }
    return Released(
      waitsSince: call.waitsSince, untaken: call.download.untakenCount, budget: call.plan.budget,
      strictestAttempts: call.strictestAttempts)
  }

  /// `tag` 0: whoever has submitted it.
  package mutating func cancel(_ id: [UInt8], tag: UInt64 = 0) {
    var request = QueueRequest(kind: .cancel, id: id, tag: tag)
    if tag == 0 {
      withdraw(id)
      lastNumber += 1
      request.cancellation = open.caller &+ lastNumber
    }
    cancels.append((request, stamp + 1))
    channel.send(request)
  }

  /// Ends the submissions of a cancelled call that are not stored. One that came behind the cancellation would start it again.
  private mutating func withdraw(_ id: [UInt8]) {
    for tag in unstored[id]?.sorted() ?? [] {
      fail(tag, "cancelled", "the caller has cancelled the call")
    }
  }

  private mutating func setUnstored(_ isUnstored: Bool, _ tag: UInt64, _ plan: CallPlan) {
    guard plan.isKeyed else { return }
    var tags = unstored.removeValue(forKey: plan.id) ?? []
    if isUnstored { tags.insert(tag) } else { tags.remove(tag) }
    if !tags.isEmpty { unstored[plan.id] = tags }
  }

  mutating func report(unsent ids: [[UInt8]]) {
    if exchange(&unsent, with: ids) != ids { ping() }
  }

  /// Asks for a sign of life. Returns the stamp that the answer will have.
  @discardableResult
  package mutating func ping(listsWorkers: Bool = false) -> UInt64 {
    stamp += 1
    if !needsLongLease { leaseMilliseconds = Limits.queueCallerLeaseMilliseconds }
    channel.send(
      QueueRequest(
        kind: .renew, milliseconds: leaseMilliseconds, stamp: stamp, unsent: unsent,
        listsWorkers: listsWorkers))
    return stamp
  }

  // MARK: the stream

  package mutating func receiveOpened() {
    receiveClosed()
    var request = open
    request.stamp = stamp + 1
    request.milliseconds = leaseMilliseconds
    request.listsUploads = true
    request.uploads =
      tags.filter { calls[$0]?.isOnePiece == false } + cancels.map { $0.request.tag }
    channel.open(with: request, tags: tags)
    for cancel in cancels { channel.send(cancel.request) }
    ping()
  }

  package mutating func receiveClosed() {
    channel.close()
    for tag in inquiries.tags { channel.endUpload(tag) }
    inquiries.receiveClosed()
    for call in calls.values where node != nil { call.isRepeated = true }
    node = nil
  }

  /// Goes on with a call on the present stream, once the stream's node is known.
  private mutating func resume(_ tag: UInt64) {
    guard let node, let call = calls[tag] else { return }
    if call.isFollowed, !node.hasQueue {
      fail(tag, "not_found", "no worker has ever served the skill")
    } else if call.isStored {
      let bytes = call.download.reopen()
      channel.send(
        QueueRequest(
          kind: .follow, id: call.plan.id, tag: tag, next: call.download.next, lease: call.lease,
          bytes: bytes))
    } else if let feature = call.plan.feature(missingIn: node.features) {
      fail(tag, lacking: feature.name, before: feature.version)
    }
  }

  private mutating func ask(_ tag: UInt64) {
    guard let node, let open = inquiries[tag] else { return }
    let milliseconds: UInt64 = UInt64(max((open.deadline - heardAt).nanoseconds / 1_000_000, 0))
    switch open.inquiry {
    case .status(let id): askForStatus(of: id, tag, isCancelled: false)
    case .cancel(let id, let sponsor):
      channel.send(
        QueueRequest(
          kind: .cancel, id: id, milliseconds: milliseconds,
          cancellation: sponsor == 0 ? tag : sponsor, sponsor: sponsor))
      askForStatus(of: id, tag, isCancelled: true)
    case .erase(let id) where node.features.erasesCalls:
      channel.send(QueueRequest(kind: .erase, id: id, tag: tag, milliseconds: milliseconds))
    case .erase: fail(tag, lacking: "erasing calls", before: "0.4.0")
    case .answer(let id, let sealed, let label) where node.features.hasQuestions:
      channel.beginUpload(
        QueueRequest(kind: .answer, id: id, tag: tag, milliseconds: milliseconds, label: label))
      channel.add(sealed, isLast: true, role: .answer, to: tag)
    case .answer: fail(tag, lacking: "questions", before: "0.4.0")
    case .list(let query) where node.features.listsJobs:
      channel.send(
        QueueRequest(
          kind: .list, tag: tag, user: query.user, owner: query.owner, stages: query.stages,
          limit: UInt32(query.limit), cursor: query.cursor))
    case .list: fail(tag, lacking: "lists of jobs", before: "0.5.0")
    }
  }

  private mutating func askForStatus(of id: [UInt8], _ tag: UInt64, isCancelled: Bool) {
    if node?.features.hasJobs == true {
      channel.send(QueueRequest(kind: .status, id: id, tag: tag))
    } else if node?.hasQueue == false {
      events += inquiries.receive(QueueResponse(kind: .status, tag: tag))
    } else if isCancelled {
      channel.send(QueueRequest(kind: .follow, id: id, tag: tag))
      channel.send(QueueRequest(kind: .leave, id: id, tag: tag))
      let stamp = ping()
      inquiries[tag]?.foundAt = stamp
    } else {
      fail(tag, lacking: "the status of calls", before: "0.3.0")
    }
  }

  package mutating func receive(_ response: QueueResponse, at now: Instant) {
    heardAt = now
    if !inquiries.isEmpty { endInquiries(with: inquiries.receive(response)) }
    if let piece = response.piece { channel.noteReceived(piece) }
    switch response.kind {
    case .config:
      let hasQueue = response.config?.identity.isEmpty == false
      newestKeyID = response.config?.keys.last?.id
      if let attempts = response.config?.maxAttempts, attempts > 0 { noteStrictest(attempts) }
      guard exchange(&node, with: (QueueFeatures(of: response), hasQueue)) == nil else { return }
      for tag in tags { resume(tag) }
      for tag in inquiries.tags { ask(tag) }
    case .renewed:
      while let first = cancels.first, first.stamp <= response.stamp { cancels.pop() }
    case .stored: receiveStored(response.count, of: response.tag, at: now)
    case .data:
      guard let piece = response.piece else { return }
      receive(piece, of: response.lease, for: response.tag, at: now)
    case .question:
      guard let piece = response.piece, let call = calls[response.tag] else { return }
      if call.beginResult(named: response.lease) {
        events.append(.result(response.tag, lease: response.lease))
      }
      events.append(.question(response.tag, piece.data))
    case .status: receiveStatus(response, at: now)
    case .ended: receiveEnded(response)
    default: break
    }
  }

  private mutating func noteStrictest(_ attempts: UInt32) {
    guard attempts < exchange(&strictestAttempts, with: attempts) else { return }
    for call in calls.values { call.strictestAttempts = min(call.strictestAttempts, attempts) }
  }

  private mutating func receiveStatus(_ response: QueueResponse, at now: Instant) {
    guard let call = calls[response.tag], call.isOverdue(at: now) else { return }
    guard [.succeeded, .failed, .cancelled, .deadLetter].contains(response.stage) else {
      return fail(response.tag, "deadline_exceeded", response.reason)
    }
    // A program that reads slowly holds the further pieces back itself.
    let endedAt = call.download.hasUntaken ? now : call.endedAt ?? now
    guard now - max(endedAt, pieceAt) < Self.resultTime else {
      let reason = "the relay says that the call has ended, but sends no result"
      return fail(response.tag, "deadline_exceeded", reason)
    }
    // The call has ended in time, and its result is on its way.
    call.endedAt = endedAt
    call.waitsSince = now
    call.movedAt = now
    call.overdueAt = nil
  }

  private mutating func receiveStored(_ count: UInt32, of tag: UInt64, at now: Instant) {
    let stored = channel.receiveStored(count, of: tag)
    guard let call = calls[tag] else { return }
    if count == .max {
      call.isStored = true
      setUnstored(false, tag, call.plan)
      events.append(.accepted(tag))
    }
    if stored.pieces > 0, !call.isOnePiece {
      call.waitsSince = now
      events.append(.stored(tag, pieces: stored.pieces))
    }
  }

  private mutating func receive(
    _ piece: QueuePiece, of lease: UInt64, for tag: UInt64, at now: Instant
  ) {
    guard let call = calls[tag] else { return }
    if call.beginResult(named: lease), call.isFollowed { events.append(.result(tag, lease: lease)) }
    guard piece.index == call.download.next else { return }
    call.download.receive(piece)
    if isLane, piece.data.count > Limits.queuePieceBytes / 8 {
      largeResults.insert(tag)
    } else if isLane {
      largeResults.remove(tag)
    }
    pieceAt = now
    call.movedAt = now
    events.append(.piece(tag, piece))
    guard piece.last else { return }
    // Until FINISH the relay keeps the result, which matters only for a large one.
    finish(tag, mayWait: piece.index == 0 && piece.data.count <= Limits.queueSlackBytes)
  }

  private mutating func receiveEnded(_ response: QueueResponse) {
    let tag = response.tag
    guard let call = calls[tag] else { return }
    let isLost = response.code == "not_found" && !call.isFollowed
    let mayHaveRun = response.endCause != .callerLapsed
    var budget = call.plan.budget.started()
    let next = budget.end(
      .queueLost(mayHaveStarted: mayHaveRun), onWorkerWith: call.strictestAttempts)
    // A call that is submitted again would fall behind its successors in a group.
    if isLost, !call.plan.isGrouped, next != .lost, let only = call.only {
      call.plan.earlier = budget
      if mayHaveRun { call.wasLost = true }
      call.isStored = false
      setUnstored(true, tag, call.plan)
      channel.endUpload(tag)
      channel.beginUpload(call.plan.submission(tag: tag))
      channel.add(only, isLast: true, to: tag)
      return resume(tag)
    }
    finish(tag)
    // A restore can lose a call together with the key that it is sealed to.
    let hasLostKey: Bool =
      call.isRepeated && response.code == "conflict" && call.plan.keyID != newestKeyID
    let hasMoved: Bool = response.code == "overloaded" && call.plan.earlier.starts > 0
    // The refusal alone would say that no handler has seen the call.
    if call.wasLost || hasLostKey || hasMoved, !call.isStored {
      let reason = "the relay has lost the call, and refuses it again: \(response.reason)"
      return events.append(.failed(tag, code: "call_lost", reason: reason))
    }
    var detail: FailureDetail? = response.endCause == .callerLapsed ? .callerLapsed : nil
    if response.endCause == .unstarted { detail = .unstarted }
    if response.retryAfterMs > 0 {
      detail = .retryAfter(.milliseconds(Int64(response.retryAfterMs)))
    }
    let code = isLost ? "call_lost" : response.code
    events.append(.failed(tag, code: code, reason: response.reason, detail: detail))
  }

  /// Fails the calls whose time has run out. The relay is asked first, as it knows how far they have come.
  package mutating func receiveTick(at now: Instant) {
    channel.sendDeferred()
    endInquiries(with: inquiries.receiveTick(at: now))
    var hasPinged = false
    let late = calls.filter { $0.value.overdueAt != nil || $0.value.isOverdue(at: now) }
    for (tag, call) in late.sorted(by: { $0.value.number < $1.value.number }) {
      if !call.isOverdue(at: now) {
        call.overdueAt = nil
      } else if let since = call.overdueAt {
        if now - since < Self.answerTime { continue }
        fail(tag, "deadline_exceeded", lastKnown(of: call, isRelayUp: heardAt >= since))
      } else {
        call.overdueAt = now
        if node?.features.hasJobs == true, call.isStored {
          channel.send(QueueRequest(kind: .status, id: call.plan.id, tag: tag))
        } else if !exchange(&hasPinged, with: true) {
          ping()
        }
      }
    }
  }

  private func lastKnown(of call: Call, isRelayUp: Bool) -> String {
    switch (isRelayUp, call.isStored) {
    case (true, true): "the call is stored, and its result has not arrived"
    case (true, false): "the relay has not confirmed the whole request"
    case (false, true) where call.isFollowed: "the relay has not answered"
    case (false, true): "the relay has not answered; it has stored the call, which may have run"
    case (false, false): "the relay has not answered, and may or may not have stored the call"
    }
  }

  package mutating func flush(at now: Instant) {
    guard node != nil else { return }
    func milliseconds(until time: Instant) -> UInt64 {
      UInt64(max((time - now).nanoseconds / 1_000_000, 0))
    }
    let start = channel.outbox.count
    channel.flush { [calls] request in
      guard let call = calls[request.tag] else { return }
      request.milliseconds = milliseconds(until: call.plan.deadline)
      request.delayMs = call.plan.notBefore.map(milliseconds) ?? 0
      request.digest = call.digest
    }
    if needsLongLease, leaseMilliseconds < Limits.queueUploadLeaseMilliseconds {
      leaseMilliseconds = Limits.queueUploadLeaseMilliseconds
      channel.outbox.insert(QueueRequest(kind: .renew, milliseconds: leaseMilliseconds), at: start)
    }
  }

  // MARK: the end of a call

  private mutating func fail(_ tag: UInt64, lacking feature: String, before version: String) {
    fail(
      tag, "unimplemented",
      "the queue's node does not support \(feature): upgrade the relay to \(version) or later")
  }

  private mutating func fail(_ tag: UInt64, _ code: String, _ reason: String) {
    abandon(tag)
    events.append(.failed(tag, code: code, reason: reason))
  }

  private mutating func finish(_ tag: UInt64, mayWait: Bool = false) {
    guard let call = remove(tag) else { return }
    let request = QueueRequest(kind: .finish, id: call.plan.id, tag: tag)
    if mayWait { channel.sendLater(request) } else { channel.send(request) }
  }

  private mutating func remove(_ tag: UInt64) -> Call? {
    channel.endUpload(tag)
    guard let call = calls.removeValue(forKey: tag) else { return nil }
    setUnstored(false, tag, call.plan)
    if isLane { largeResults.remove(tag) }
    return call
  }
}
