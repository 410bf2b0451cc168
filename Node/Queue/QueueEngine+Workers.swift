import Base
import CallRules
import ChannelMessages
import Rights

// Leases. A worker counts its lease from a stamp of its own clock that the engine had seen before it granted or renewed the
// lease, and the engine counts from then. So the worker's lease ends first, and no two workers hold one call.
//
// A lease outlasts its worker's stream, as the worker may still be running. Its length is in the call's row and never
// changes, so the worker and every later owner agree on it, whatever that owner's settings or version.
//
// The queue cannot tell whether a vanished worker had started its handler. Before a call's last attempt, the worker
// therefore sends BEGIN and waits for its commit. Without that entry, the lease counts as never started.
extension QueueEngine {
  func leases(of worker: UInt64) -> [Call] { table.leases[worker]?.values.sorted() ?? [] }

  func attachWorker(_ id: UInt64, _ open: WorkerOpening, at now: Now) {
    let worker = scheduler.workers.worker(open.id)
    // Streams may arrive in another order than they were opened in.
    let replaced = Fault(.unavailable, "the worker has opened another stream")
    guard worker.stamp == 0 || worker.stamp < open.renewal.stamp else { return close(id, replaced) }
    if let older = worker.client { close(older, replaced) }
    worker.attach(id, in: clients[id]!.identity.region, open, clients[id]!.features)
    worker.profile = history.departed.take(worker.id) ?? worker.profile
    worker.profile.attach(clients[id]!.identity, open, worker.features, at: now.monotonic)
    scheduler.workers.locate(worker, roundTrip: clients[id]!.identity.roundTrip)
    fences.leaseMilliseconds = max(fences.leaseMilliseconds, worker.leaseMilliseconds)
    clients[id]!.worker = worker
    workerParties.attach(worker.id, as: clients[id]!.identity.party)
    for call in leases(of: open.id) {
      call.trace.worker = worker.profile
      call.holderVersion = worker.version
    }
    // A lease from an earlier stream that the worker does not name has never reached it.
    let named = Set(open.renewal.leases)
    for call in leases(of: open.id)
    where !named.contains(call.row.lease) && call.row.stamp < open.renewal.stamp {
      // A BEGIN in the log proves otherwise: then the queue has lost the result, as in a restore.
      let hasAsked =
        worker.features.hasJobs && call.row.attempt(under: table.config).isSpent
        && !call.row.unbegun
      endLease(of: call, hasAsked || fault == .unseenLeaseCounted ? .vanished : .unopened, at: now)
    }
    renew(open.renewal, from: id, at: now)
  }

  func receive(_ message: WorkerMessage, from id: UInt64, _ worker: Worker, at now: Now)
    throws(Fault)
  {
    switch message {
    case .renew(let renewal): renew(renewal, from: id, at: now)
    case .credit(let bytes): addCredit(bytes, of: id)
    case .configure(let stated): try configure(stated, from: id, worker, at: now)
    case .throttle(let pause):
      scheduler.limits.throttle(for: pause, at: now.monotonic)
      storeLimits(at: now)
    case .lease(let tag, let action, let progress):
      var cost = 0
      switch action {
      case .output(let piece, _, _), .save(let piece, _):
        try admit(piece, from: id)
        cost = piece.cost
      default: break
      }
      guard let call = table.leases[worker.id]?[tag] else {
        return sendEnded(tag, "lease_lost", "the lease has ended", to: id, frees: cost)
      }
      if let progress { call.progress = progress }
      receive(action, about: call, from: id, worker, at: now)
    }
  }

  private func receive(
    _ action: LeaseAction, about call: Call, from id: UInt64, _ worker: Worker, at now: Now
  ) {
    let tag = call.row.lease
    switch action {
    case .output(let piece, let outcome, let code):
      receive(piece, of: call, from: id, at: now) { () throws(Fault) in
        try output(piece, outcome, code: code, of: call, worker, at: now)
      }
    case .save(let piece, let part):
      receive(piece, of: call, from: id, at: now) { () throws(Fault) in
        try save(piece, part, of: call, worker, at: now)
      }
    case .follow(let next, let credit):
      follow(call, Call.Cursor(client: id, tag: tag, side: .input, next: next, credit: credit))
    case .read(let credit): addCredit(credit, to: call, tag: tag, of: id)
    case .begin:
      if cancelIfWithdrawn(call, at: now) { return }
      var row = call.row
      row.unbegun = false
      write(row, holding: call.holdsUntil, at: now)
      emit(.send(QueueResponse(kind: .begun, tag: tag), to: id))
    case .progress: break
    case .end(.interrupted, _, _) where fault == .deploymentRepeatsAttempt:
      endLease(of: call, .unopened, at: now)
    case .end(let end, let reason, let hasBegun):
      if case .retry(_, counts: true) = end {
        scheduler.noteAnswer(to: call, hasFailed: true, at: now.monotonic)
      }
      endLease(of: call, end, reason, hasBegun: hasBegun, at: now)
    case .reject(let reason):
      scheduler.noteAnswer(to: call, hasFailed: true, at: now.monotonic)
      fail(call, "dead_letter", reason, isDead: true, at: now)
    }
  }

  private func renew(_ request: WorkerRenewal, from id: UInt64, at now: Now) {
    let worker = clients[id]!.worker!
    let isIdle: Bool = request.isIdle && table.leases[worker.id] == nil
    worker.renew(by: request, idleOn: isIdle ? clients[id]!.heartbeat : nil, at: now.monotonic)
    storeLingering(at: now)
    election.receiveRenewal(from: worker)
    reviewAddress(of: worker, at: now)
    for lease in request.leases.prefix(2 * Limits.queueSlots)
    where table.leases[worker.id]?[lease] == nil {
      sendEnded(lease, "lease_lost", "the lease has ended", to: id)
    }
    extendLeases(of: worker, at: now)
  }

  /// Answers the worker's newest renewal or heartbeat.
  func extendLeases(of worker: Worker, at now: Now) {
    guard let id = worker.client else { return }
    // A lease that the worker does not name is on its way there. If it comes too late, the worker says that it has not begun.
    let held = leases(of: worker.id)
    var unrenewed: [UInt64] = []
    for call in held {
      if let caller = unfencedCaller(of: call, lease: call.row.leaseMs, at: now),
        fault != .renewalUnfenced
      {
        unrenewed.append(call.row.lease)
        park(call, of: caller, at: now)
        continue
      }
      call.holdsUntil = now.monotonic + .milliseconds(Int64(call.row.leaseMs))
      reschedule(call, at: now)
    }
    // The commit proves that this node still owns the queue.
    if !held.isEmpty, fault != .renewalNotLogged { write(QueueEntry(), at: now) }
    worker.answeredStamp = held.isEmpty ? worker.stamp : worker.leaseStamp
    let response = QueueResponse(
      kind: .renewed, count: clients[id]?.heartbeat == nil ? 0 : UInt32(held.count),
      stamp: worker.answeredStamp, workers: workerCount(at: now), unrenewed: unrenewed,
      idle: held.isEmpty && worker.heartbeat != nil)
    emit(.send(response, to: id))
  }

  /// Takes a worker's piece of any role, and confirms the lease's stored pieces. `store` runs if the piece is the next one.
  private func receive(
    _ piece: QueuePiece, of call: Call, from id: UInt64, at now: Now,
    store: () throws(Fault) -> Void
  ) {
    if piece.index > call.row.leasePieces {
      let reason = "the queue has lost a part of the result"
      endLease(of: call, .retry(pause: .seconds(0), counts: true), reason, at: now)
    } else if piece.index == call.row.leasePieces {
      do throws(Fault) { try store() } catch {
        let isDead: Bool = error.code == .diskFull
        fail(
          call, isDead ? "dead_letter" : error.code.rawValue, error.detail, isDead: isDead,
          keepsOutput: false, at: now)
      }
    }
    sendStored(
      call.row.leasePieces, after: piece, tag: call.row.lease, to: id,
      isAwaited: piece.role != .unspecified,
      isReaderBehind: call.isReaderBehind, readers: JobReaders(of: call), at: now)
  }

  /// Drops an earlier attempt's unsaved pieces. If the disk or a partner's share has no space, throws unless the call's end would
  /// free as much as it stores.
  func makeSpace(for piece: QueuePiece, of call: Call, at now: Now) throws(Fault) {
    dropPartialResult(of: call, at: now)
    let isOverShare: Bool = meter.exceedsStorage(call.row.tenant, table.sums)
    guard diskSpace == .critical || isOverShare else { return }
    let added: Int =
      call.output.cost - Int(call.row.savedOutputCost) + call[.draft].cost + piece.cost
    guard added > call.input.cost + call[.saved].cost + DiskSpace.resultSlackBytes else { return }
    guard diskSpace == .critical else { throw meter.storageRefusal(of: call.row.tenant) }
    awaitsSpace = true
    throw Fault(
      .diskFull,
      "the node's disk has no space for the \(piece.role == .unspecified ? "result" : "state")")
  }

  private func output(
    _ sent: QueuePiece, _ outcome: QueueOutcome, code: String, of call: Call, _ worker: Worker,
    at now: Now
  ) throws(Fault) {
    if outcome == .refusal, sent.index == 0, scheduler.passOn(call, refusedBy: worker, in: table) {
      worker.profile.errors += 1
      endLease(
        of: call, .unopened, "the worker has refused the call, and another release may accept it",
        at: now)
      return
    }
    try makeSpace(for: sent, of: call, at: now)
    var row = call.row
    guard row.draftPieces == 0 else {
      throw Fault(.badRequest, "the worker has sent a part of the result inside a state")
    }
    // Otherwise each piece's entry would repeat the report of an earlier attempt.
    row.progress = []
    let piece: QueuePiece = QueuePiece(index: row.outputs, data: sent.data, last: sent.last)
    try admit(piece, bytes: call.output.cost, of: name.tenant)
    row.outputs += 1
    if piece.last {
      row.state = .done
      row.untilUnixMs = retention(of: call, at: now)
      row.outcome = outcome
      row.code = code
      if outcome != .refusal { row.hasBegun = true }
      if outcome != .unspecified {
        call.noteFailure(in: &row, isRetryable: !row.isErasedTurn, at: now)
      }
      call.addOwnReceipt(to: &row, at: now)
      if outcome != .refusal, !call.refusedBy.isEmpty { route(call, to: worker, at: now) }
      // A request that several releases refuse says nothing about the last worker.
      if outcome != .refusal || call.refusedBy.isEmpty {
        scheduler.noteAnswer(to: call, hasFailed: outcome != .unspecified, at: now.monotonic)
      }
      table.preserveAttempt(of: call, in: &row)
      unfollow(call) { $0.side == .input }
      totals.completed += 1
      if !sent.waivesLastTurn { addLastTurn(of: call, endingAs: &row, at: now) }
    }
    let last: CallMeter.LastAttempt = CallMeter.LastAttempt(of: call, adding: piece.data.count)
    meter.noteResult(piece, for: row.tenant)
    write(row, output: piece, holding: piece.last ? nil : call.holdsUntil, at: now)
    if piece.last {
      history.noteEnd(of: call, isHolderAlive: true, &totals, at: now)
      meter.noteEnd(of: call, last, logEnd: table.log.next, at: now)
      noteEndOfLastTurn(call, at: now)
    }
  }

  /// Tells a call's worker when the caller stops or resumes reading. A result with an idempotency key is stored regardless.
  func reviewReader(of call: Call) {
    guard call.row.state == .leased, !call.row.keyed,
      let reader = call.cursors.first(where: { $0.side == .output })
    else { return }
    let isBehind = reader.next < call.output.count
    guard exchange(&call.isReaderBehind, with: isBehind) != isBehind,
      let id = scheduler.workers[call.row.worker]?.client
    else { return }
    let response = QueueResponse(
      kind: .stored, tag: call.row.lease, count: call.row.leasePieces, readerBehind: isBehind)
    emit(.send(response, to: id))
  }

  // MARK: granting and ending leases

  func dispatch(at now: Now) {
    background.isDispatchCut = false
    if awaitsSpace { return }
    let end = steps + 8 * sizes.sliceCalls
    while dispatchOne(at: now) {
      table.steps += 1
      if steps >= end { return background.isDispatchCut = true }
    }
  }

  /// Starts a call, or removes one obstacle. Returns false if no call can start before the next input or read.
  private func dispatchOne(at now: Now) -> Bool {
    if reviewHeldCall(at: now) { return true }
    var precedence = pageInLeader(for: .leader, at: now)
    guard precedence == .none else { return precedence == .pagedIn }
    let next = scheduler.next(in: table, at: now) { clients[$0]!.credit > 0 }
    // A call that has changed tracks may have led a line.
    guard let (call, worker) = next else { return !scheduler.movedCalls.isEmpty }
    // Timers fire only with a tick, and a worker can attach between the loading of a queue and the queue's first tick.
    if call.row.untilUnixMs <= call.time(now) {
      expire(call, at: now)
      return true
    }
    if catchUp(on: call, at: now) { return true }
    // The results of small jobs could otherwise fill the tenant's storage. A job keeps its request, and can be retried.
    if meter.exceedsStorage(call.row.tenant, table.sums) {
      let refusal: Fault = meter.storageRefusal(of: call.row.tenant)
      fail(call, refusal.code.rawValue, refusal.detail, at: now)
      return true
    }
    if let caller = unfencedCaller(of: call, lease: worker.leaseMilliseconds, at: now) {
      park(call, of: caller, at: now)
      return true
    }
    precedence = pageInPredecessor(of: call, at: now)
    guard precedence == .none else { return precedence == .pagedIn }
    precedence = separateLives(before: call, at: now)
    guard precedence == .none else { return precedence == .pagedIn }
    guard let piece = pieceToSend(call.source(of: 0, .input), as: 0, of: call) else {
      readRequest(of: call)
      return false
    }
    lastLease += 1
    scheduler.noteLease(lastLease, of: call, to: worker, in: table, at: now.monotonic)
    storeLimits(at: now)
    // A request that every release refuses must not move its session, so that route waits for the answer.
    if call.refusedBy.isEmpty { route(call, to: worker, at: now) }
    grant(call, piece, to: worker, at: now)
    return true
  }

  func route(_ call: Call, to worker: Worker, at now: Now) {
    guard call.row.affinity != 0, call.row.address == 0 else { return }
    for row in scheduler.routes.assign(call.row.affinity, to: worker, in: table, at: now) {
      write(row, at: now)
    }
  }

  /// A lane never fails over to another region, and its callers wait for its longest lease before they move their calls.
  private func leaseMilliseconds(for worker: Worker) -> UInt32 {
    guard worker.isLeaseDefault, !isLane else { return worker.leaseMilliseconds }
    return max(worker.leaseMilliseconds, defaultLeaseMilliseconds)
  }

  private func grant(_ call: Call, _ piece: QueuePiece, to worker: Worker, at now: Now) {
    guard let id = worker.client, let terms = worker.terms else {
      invariantFailure("a worker without a stream or terms gets a lease")
    }
    var row = call.row
    row.beginAttempt(on: terms, under: table.config)
    let budget = row.attempt(under: table.config)
    let isLast = budget.isSpent
    call.holderVersion = worker.version
    call.neighbours = []
    row.beginLeaseNumbering()
    row.notBeforeUnixMs = 0
    row.awaitsLastTurn = false
    row.lease = lastLease
    row.worker = worker.id
    row.hasControlSlot = call.ticket?.track.slot == .control
    row.leaseMs = leaseMilliseconds(for: worker)
    // The row's stamp has to be below that of the worker's next OPEN, which a heartbeat's need not be.
    row.stamp = worker.stamp
    worker.answeredStamp = worker.leaseStamp
    // A call must not become a dead letter through a worker that froze before it saw the lease.
    row.unbegun = isLast && worker.features.hasJobs
    let isAlone = isLast && row.losses > 1 && !row.hasControlSlot
    if isAlone { worker.reserve(for: row.lease, at: now.monotonic) }
    let end = now.monotonic + .milliseconds(Int64(row.leaseMs))
    writeLease(row, of: call, request: piece, holding: end, at: now)
    history.noteLease(of: call, to: worker, &totals, at: now)
    clients[id]!.credit -= piece.cost
    var lease = QueueResponse(
      kind: .lease, tag: row.lease, piece: piece, id: row.id, keyID: row.keyID,
      stamp: worker.leaseStamp, attempt: row.starts, tenant: row.tenant, agent: row.agent,
      milliseconds: UInt64(max(row.untilUnixMs - call.time(now), 0)), uncounted: row.uncounted,
      group: row.place != 0 ? row.affinity : 0, asksFirst: row.unbegun, alone: isAlone,
      budget: budget.message, leaseMs: row.leaseMs == worker.leaseMilliseconds ? 0 : row.leaseMs,
      policySerial: scheduler.rights.policy?.serial ?? 0, storesState: storesStates || row.hasState)
    lease.digest = row.digest
    lease.isLaterRequest = row.laterDigest != 0
    if hasLastTurns || row.requiresLastTurn || row.isLastTurn { lease.life = row.life }
    lease.lastTurn = leasedTurn(of: row)
    lease.label = row.answerLabel
    if row.hasControlSlot {
      lease.control = true
      lease.controlUsers = [row.controlUser.tenant, row.controlUser.caller]
    }
    emit(.send(lease, to: id))
    if piece.last { return }
    let credit = Limits.queueCallWindow - piece.cost
    follow(call, Call.Cursor(client: id, tag: row.lease, side: .input, next: 1, credit: credit))
  }

  /// Takes a call from its worker, for another attempt or as a dead letter.
  /// `hasBegun` false: the worker says that no handler has seen the lease.
  func endLease(
    of call: Call, _ end: LeaseEnd, _ stated: String? = nil, hasBegun: Bool = true, at now: Now
  ) {
    let reason = stated ?? end.reason
    let before = call.row
    let next = before.waitingAgain(after: end, reason, table.config, time: call.time(now))
    if end == .vanished { scheduler.suspects.noteLoss() }
    history.noteLeaseEnd(of: call, end, reason, next: next, &totals, at: now)
    guard var row = next else {
      // A fence ends before its caller's lease, and a caller that has gone must leave no dead letter.
      if unfencedCaller(of: call, lease: before.leaseMs, at: now) != nil {
        return abandon(call, at: now)
      }
      let summary = "attempt \(before.attemptNumber) was the last: \(reason)"
      return fail(call, "dead_letter", summary, isDead: true, at: now)
    }
    table.preserveAttempt(of: call, in: &row)
    if hasBegun, row.starts == before.starts { row.hasBegun = true }
    if row.attempts == before.attempts {
      totals.retries += 1
      row.workerVersion = call.holderVersion
    }
    write(row, at: now)
    revoke(before, of: call, "lease_lost", reason)
    returnIfClosed(call, at: now)
  }

  /// Tells the worker of a lease that has ended.
  func revoke(_ row: QueueCall, of call: Call, _ code: String, _ reason: String) {
    unfollow(call) { $0.side == .input }
    if let id = scheduler.workers[row.worker]?.client {
      sendEnded(row.lease, code, reason, to: id)
    }
  }
}
