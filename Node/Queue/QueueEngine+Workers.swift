import Base
import ChannelMessages

// Leases. A worker counts its lease from a stamp of its own clock that the engine had seen before it granted or renewed the
// lease, and the engine counts from then. So the worker's lease ends first, and no two workers hold one call.
extension QueueEngine {
  /// The codes besides `call_failed` that a worker's sealed error can have.
  private static let workerCodes = ["invalid_request", "too_large", "unverified_caller"]

  func leases(of worker: UInt64) -> [Call] { table.leases[worker]?.values.sorted() ?? [] }

  mutating func attachWorker(_ id: UInt64, _ open: QueueRequest, at now: Now) {
    guard Limits.queueLeaseMilliseconds.contains(open.milliseconds) else {
      return close(id, Fault(.badRequest, "a lease lasts \(Limits.queueLeaseMilliseconds) ms"))
    }
    let worker = scheduler.workers.worker(open.worker)
    // Streams may arrive in another order than they were opened in.
    let replaced = Fault(.unavailable, "the worker has opened another stream")
    guard worker.stamp == 0 || worker.stamp < open.stamp else { return close(id, replaced) }
    if let older = worker.client { close(older, replaced) }
    worker.attach(id, in: clients[id]!.identity.region, open)
    worker.profile = history.departed.take(worker.id) ?? worker.profile
    worker.profile.attach(clients[id]!.identity, open, at: now.monotonic)
    scheduler.workers.locate(worker, roundTrip: clients[id]!.identity.roundTrip)
    fences.leaseMilliseconds = max(fences.leaseMilliseconds, worker.leaseMilliseconds)
    clients[id]!.worker = worker
    for call in leases(of: open.worker) { call.trace.worker = worker.profile }
    // A lease from an earlier stream that the worker does not name has never reached it.
    let named = Set(open.leases)
    for call in leases(of: open.worker)
    where !named.contains(call.row.lease) && call.row.stamp < open.stamp {
      // A BEGIN in the log proves otherwise: then the queue has lost the result, as in a restore.
      let hasAsked =
        worker.revision > 0 && call.row.isLastAttempt(of: table.config) && !call.row.unbegun
      endLease(of: call, hasAsked || fault == .unseenLeaseCounted ? .vanished : .unbegun, at: now)
    }
    renew(open, from: id, at: now)
  }

  mutating func receive(_ request: QueueRequest, from id: UInt64, _ worker: Worker, at now: Now)
    throws(Fault)
  {
    if request.kind == .renew { return renew(request, from: id, at: now) }
    if request.kind == .configure {
      return try configure(request, from: id, worker, at: now)
    }
    guard let call = table.leases[worker.id]?[request.tag] else {
      return sendEnded(
        request.tag, "lease_lost", "the lease has ended", to: id, frees: request.piece?.cost ?? 0)
    }
    let reason = String(
      decoding: request.reason.utf8.prefix(Limits.queueReasonBytes), as: UTF8.self)
    guard request.progress.count <= Limits.queueProgressBytes else {
      throw Fault(.tooLarge, "a progress report has at most \(Limits.queueProgressBytes) bytes")
    }
    // The request that ends a lease carries the handler's last report too.
    if request.kind == .progress || !request.progress.isEmpty { call.progress = request.progress }
    switch request.kind {
    case .output: try output(request, of: call, from: id, at: now)
    case .follow:
      follow(
        call,
        Call.Cursor(
          client: id, tag: request.tag, side: .input, next: Int(request.next),
          credit: request.credit))
    case .read: addCredit(request, to: call, of: id)
    case .begin:
      var row = call.row
      row.unbegun = false
      write(row, holding: call.holdsUntil, at: now)
      emit(.send(QueueResponse(kind: .begun, tag: request.tag), to: id))
    case .progress: break
    case .release:
      // A worker of revision 0 does not say whether its handler has started.
      let mayHaveBegun = request.begun || worker.revision == 0
      endLease(
        of: call, mayHaveBegun && fault != .deploymentRepeatsAttempt ? .interrupted : .unbegun,
        at: now)
    case .retry:
      var pause = request.milliseconds > 0 ? Self.bounded(milliseconds: request.milliseconds) : nil
      // After a fallback, workers with credentials return every call of a tenant that their terms leave out.
      if !mayCall(call.row.tenant) {
        pause = max(pause ?? 0, Limits.queueBackoffMilliseconds.upperBound)
      }
      endLease(of: call, .retry(reason, pause: pause, counts: !request.uncounted), at: now)
    case .reject: fail(call, "dead_letter", reason, isDead: true, at: now)
    default:
      throw Fault(.badRequest, "a worker cannot send requests of kind \(request.kind.rawValue)")
    }
  }

  private mutating func renew(_ request: QueueRequest, from id: UInt64, at now: Now) {
    let worker = clients[id]!.worker!
    worker.renew(by: request, at: now.monotonic)
    election.receiveRenewal(from: worker)
    for lease in request.leases.prefix(2 * Limits.queueSlots)
    where table.leases[worker.id]?[lease] == nil {
      sendEnded(lease, "lease_lost", "the lease has ended", to: id)
    }
    extendLeases(of: worker, at: now)
  }

  /// Answers the worker's newest renewal.
  mutating func extendLeases(of worker: Worker, at now: Now) {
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
    sendRenewed(worker.stamp, except: unrenewed, to: id, at: now)
  }

  private mutating func output(_ request: QueueRequest, of call: Call, from id: UInt64, at now: Now)
    throws(Fault)
  {
    guard let piece = request.piece else { throw Fault(.badRequest, "OUTPUT requires a piece") }
    dropPartialResult(of: call, at: now)
    var row = call.row
    // Otherwise each piece's entry would repeat the report of an earlier attempt.
    row.progress = []
    if piece.index > row.outputs {
      endLease(
        of: call, .retry("the queue has lost a part of the result", pause: 0, counts: true), at: now
      )
    } else if piece.index == row.outputs, diskSpace == .critical,
      call.outputBytes + piece.cost > call.inputBytes + DiskSpace.resultSlackBytes
    {
      awaitsSpace = true
      fail(
        call, "dead_letter", "the node's disk has no space for the result", isDead: true,
        keepsOutput: false, at: now)
    } else if piece.index == row.outputs {
      do throws(Fault) {
        try admit(piece, bytes: call.outputBytes, of: name.tenant)
        row.outputs += 1
        if piece.last {
          row.state = .done
          row.untilUnixMs = retention(of: call, at: now)
          row.outcome = request.outcome
          row.code = Self.workerCodes.contains(request.reason) ? request.reason : ""
          table.preserveAttempt(of: call, in: &row)
          unfollow(call) { $0.side == .input }
          totals.completed += 1
        }
        write(row, output: piece, holding: piece.last ? nil : call.holdsUntil, at: now)
        if piece.last { history.noteEnd(of: call, isHolderAlive: true, &totals, at: now) }
      } catch {
        fail(call, error.code.rawValue, error.detail, keepsOutput: false, at: now)
      }
    }
    sendStored(row.outputs, of: request, to: id, isReaderBehind: call.isReaderBehind, at: now)
  }

  /// Tells a call's worker when the caller stops or resumes reading. A result with an idempotency key is stored regardless.
  mutating func reviewReader(of call: Call) {
    guard call.row.state == .leased, !call.row.keyed,
      let reader = call.cursors.first(where: { $0.side == .output })
    else { return }
    let isBehind = reader.next < call.output.count
    guard exchange(&call.isReaderBehind, with: isBehind) != isBehind,
      let id = scheduler.workers[call.row.worker]?.client
    else { return }
    let response = QueueResponse(
      kind: .stored, tag: call.row.lease, count: call.row.outputs, readerBehind: isBehind)
    emit(.send(response, to: id))
  }

  // MARK: granting and ending leases

  mutating func dispatch(at now: Now) {
    if awaitsSpace { return }
    while let (call, worker) = scheduler.next(
      in: table, at: now, hasCredit: { [clients] in clients[$0]!.credit > 0 })
    {
      // Timers fire only with a tick, and a worker can attach between the loading of a queue and the queue's first tick.
      if call.row.untilUnixMs <= call.time(now) {
        expire(call, at: now)
        continue
      }
      if let caller = unfencedCaller(of: call, lease: worker.leaseMilliseconds, at: now) {
        park(call, of: caller, at: now)
        continue
      }
      guard let piece = piece(0, .input, of: call) else { return }
      scheduler.noteLease(of: call, to: worker)
      if call.row.affinity != 0 {
        for row in scheduler.routes.assign(call.row.affinity, to: worker, in: table, at: now) {
          write(row, at: now)
        }
      }
      grant(call, piece, to: worker, at: now)
    }
  }

  private mutating func grant(_ call: Call, _ piece: QueuePiece, to worker: Worker, at now: Now) {
    guard let id = worker.client else { invariantFailure("a worker without a stream gets a lease") }
    lastLease += 1
    var row = call.row
    let isLast = row.isLastAttempt(of: table.config)
    row.state = .leased
    row.attempts += 1
    row.outputs = 0
    row.notBeforeUnixMs = 0
    row.lease = lastLease
    row.worker = worker.id
    row.leaseMs = worker.leaseMilliseconds
    row.stamp = worker.stamp
    // A call must not become a dead letter through a worker that froze before it saw the lease.
    row.unbegun = isLast && worker.revision > 0
    let isAlone = isLast && row.losses > 1
    if isAlone { worker.reserve(for: row.lease, at: now.monotonic) }
    let end = now.monotonic + .milliseconds(Int64(row.leaseMs))
    writeLease(row, of: call, request: piece, holding: end, at: now)
    history.noteLease(of: call, to: worker, &totals, at: now)
    clients[id]!.credit -= piece.cost
    let lease = QueueResponse(
      kind: .lease, tag: row.lease, piece: piece, id: row.id, keyID: row.keyID, stamp: row.stamp,
      attempt: row.starts, tenant: row.tenant, agent: row.agent,
      milliseconds: UInt64(max(row.untilUnixMs - call.time(now), 0)), uncounted: row.uncounted,
      group: row.place != 0 ? row.affinity : 0, asksFirst: row.unbegun, alone: isAlone)
    emit(.send(lease, to: id))
    if piece.last { return }
    let credit = Limits.queueCallWindow - piece.cost
    follow(call, Call.Cursor(client: id, tag: row.lease, side: .input, next: 1, credit: credit))
  }

  /// Takes a call from its worker, for another attempt or as a dead letter.
  mutating func endLease(of call: Call, _ end: LeaseEnd, at now: Now) {
    let before = call.row
    let next = before.waitingAgain(after: end, table.config, time: call.time(now))
    history.noteLeaseEnd(of: call, end, next: next, &totals, at: now)
    guard var row = next else {
      // A fence ends before its caller's lease, and a caller that has gone must leave no dead letter.
      if unfencedCaller(of: call, lease: before.leaseMs, at: now) != nil {
        return abandon(call, at: now)
      }
      let reason = "attempt \(before.starts) was the last: \(end.reason)"
      return fail(call, "dead_letter", reason, isDead: true, at: now)
    }
    table.preserveAttempt(of: call, in: &row)
    write(row, at: now)
    if row.attempts == before.attempts { totals.retries += 1 }
    revoke(before, of: call, "lease_lost", end.reason)
    returnIfClosed(call, at: now)
  }

  /// Tells the worker of a lease that has ended.
  mutating func revoke(_ row: QueueCall, of call: Call, _ code: String, _ reason: String) {
    unfollow(call) { $0.side == .input }
    if let id = scheduler.workers[row.worker]?.client {
      sendEnded(row.lease, code, reason, to: id)
    }
  }
}
