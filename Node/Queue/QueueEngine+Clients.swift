public import Base
import CallRules
public import ChannelMessages

// Streams of callers and workers, and the pieces that are sent to them.
extension QueueEngine {
  /// Takes a stream with its first request. `id` is never used again. Only with a `heartbeat` can a worker become idle.
  public func attach(
    _ id: UInt64, _ identity: QueueClient, _ open: QueueRequest, heartbeat: SessionHeartbeat? = nil,
    at now: Now
  ) {
    followRights(at: now)
    let opening: Opening
    do throws(Fault) { opening = try Opening(open) } catch { return emit(.close(id, error)) }
    if isLane, !enterLane(id, identity, opening, open, at: now) { return }
    let features = QueueFeatures(of: open)
    clients[id] = Client(identity: identity, features: features, heartbeat: heartbeat)
    let isWorker = if case .worker = opening { true } else { false }
    let isFollower: Bool = if case .lane = opening { identity.tenant == name.tenant } else { false }
    guard isFollower || admitClient(id, isWorker: isWorker) else { return }
    // The client may know of changes at a newer owner: it gets no answer before a commit proves that there is none.
    if hasLog { write(QueueEntry(), at: now) }
    switch opening {
    case .lane(let region, let hasCallers):
      attachFollower(id, region: region, hasCallers: hasCallers, at: now)
    case .worker(let worker): attachWorker(id, worker, at: now)
    case .caller(let caller):
      attachCaller(id, caller, at: now)
      // A caller of version 0.2.0 does not name the calls that wait for a key.
      if !exists, !features.hasJobs {
        history.unsent.receive([], from: identity, at: now.monotonic)
      }
    }
    sendConfig(to: id, at: now)
  }

  /// The same whether or not the queue exists.
  public static func refusal(_ name: QueueName, of tenant: String, isWorker: Bool) -> Fault {
    Fault(
      .forbidden,
      isWorker
        ? "only agents of \(name.tenant) may serve \(name.main)"
        : "no skill \(name.main) is open to tenant \(tenant)")
  }

  /// Forgets a stream that has ended. A worker's leases last: it may come back.
  public func detach(_ id: UInt64, at now: Now) {
    earlyCallers.remove(id)
    if heldRequests.noteEnd(of: id) { return }
    guard let worker = forget(id)?.worker, fault == .leaseEndsWithStream else { return }
    for call in leases(of: worker.id) { endLease(of: call, .vanished, at: now) }
  }

  func close(_ id: UInt64, _ fault: Fault) {
    if forget(id) != nil || earlyCallers.remove(id) { emit(.close(id, fault)) }
  }

  private func forget(_ id: UInt64) -> Client? {
    guard let client = clients.removeValue(forKey: id) else { return nil }
    heldRequests.remove(id)
    for call in client.calls.sorted() {
      call.cursors.removeAll { $0.client == id }
      lines.update(call)
    }
    if let worker = client.worker {
      followHeartbeat(of: worker)
      worker.detach()
      history.departed.add(worker.profile)
      election.detach(worker)
    }
    client.lease?.detach()
    followers.remove(id)
    return client
  }

  public func receive(_ request: QueueRequest, from id: UInt64, at now: Now) {
    followRights(at: now)
    do throws(Fault) {
      guard let client = clients[id] else {
        return try earlyCallers.receive(request, from: id)
      }
      try count(from: client)
      // This cannot wait behind the requests that wait for it.
      if request.endsSubmission,
        client.refusals.noteFinished(request.tag, isEarly: heldRequests.contains(id))
      {
        heldRequests.unblock(id)
      }
      if let worker = client.worker {
        try receive(WorkerMessage(request, from: worker.features), from: id, worker, at: now)
      } else if followers.contains(id) {
        try receive(LaneMessage(request), from: id, at: now)
      } else if request.kind == .credit
        || !heldRequests.contains(id) && prepare(request, from: id, at: now)
      {
        try receive(CallerMessage(request), from: id, client.identity, at: now)
      } else {
        // A renewal waits too, as its answer confirms the cancellations before it.
        client.lease?.renew()
        try heldRequests.add(request, from: id)
      }
    } catch {
      close(id, error)
    }
  }

  /// Takes the requests that need not wait any longer.
  func resumeHeldRequests(at now: Now) {
    for _ in 0..<4 * sizes.sliceCalls {
      guard let (id, request) = heldRequests.next(), let identity = clients[id]?.identity else {
        return
      }
      guard prepare(request, from: id, at: now) else {
        heldRequests.block(id)
        continue
      }
      let hasEnded = heldRequests.finishFirst(of: id)
      if request.endsSubmission { clients[id]?.refusals.noteTaken(request.tag) }
      do throws(Fault) { try receive(CallerMessage(request), from: id, identity, at: now) } catch {
        close(id, error)
      }
      if hasEnded { detach(id, at: now) }
    }
  }

  func addCredit(_ bytes: Int, of id: UInt64) {
    let client: Client = clients[id]!
    client.credit = min(client.credit + bytes, Limits.queueStreamWindow)
    heldRequests.unblock(id)
    for call in exchange(&client.starved, with: []).sorted() { markDirty(call) }
  }

  /// Bounds the answers that pile up while nothing is committed.
  private func count(from client: Client) throws(Fault) {
    let sequence = table.log.committed
    let before = client.asked
    let isStalled = before.sequence == sequence && sequence < table.log.next
    client.asked = (sequence, isStalled ? before.count + 1 : 0)
    if max(before.count, client.refusals.count) > Limits.queueUnansweredRequests {
      throw Fault(.rateLimited, "the client does not wait for answers")
    }
  }

  /// The answer to the piece has to free its cost.
  func admit(_ piece: QueuePiece, from id: UInt64) throws(Fault) {
    let client: Client = clients[id]!
    client.uncommitted += piece.cost
    guard client.uncommitted <= 3 * Limits.queueStreamWindow else {
      throw Fault(.rateLimited, "the client does not wait for its pieces to be stored")
    }
  }

  // MARK: answers

  /// Answers a piece. `isAwaited`: a program waits for the confirmation, as for that of a job.
  func sendStored(
    _ count: UInt32, after piece: QueuePiece, tag: UInt64, to id: UInt64, isAwaited: Bool = false,
    isReaderBehind: Bool = false, readers: JobReaders = JobReaders(), laterDigest: UInt64 = 0,
    at now: Now
  ) {
    var response = QueueResponse(
      kind: .stored, tag: tag, count: count, fence: fence(for: id, at: now),
      readerBehind: isReaderBehind, keyed: readers.isKeyed, unread: readers.isUnread)
    response.state(laterDigest: laterDigest)
    // After a larger piece, the program may wait for space in its window.
    let mayWait = !isAwaited && piece.isSmallPayload
    emit(mayWait ? .sendSoon(response, to: id) : .send(response, to: id), frees: piece.cost)
  }

  func sendEnded(
    _ tag: UInt64, _ code: String, _ reason: String, to id: UInt64, budget: AttemptBudget? = nil,
    cause: QueueCause = .unspecified, laterDigest: UInt64 = 0, frees: Int = 0
  ) {
    var response = QueueResponse(
      kind: .ended, tag: tag, attempt: budget?.starts ?? 0, code: code, reason: reason,
      budget: budget?.message, cause: cause)
    response.state(laterDigest: laterDigest)
    emit(.send(response, to: id), frees: frees)
  }

  func sendConfig(to id: UInt64, at now: Now) {
    guard let client = clients[id], !(isLane && following.isWaiting) else { return }
    var shown = table.config
    if client.worker == nil, !followers.contains(id) {
      shown = QueueConfig(identity: shown.identity, keys: shown.keys.suffix(1))
      for at in shown.keys.indices { shown.keys[at].wrapped = [] }
      if client.features.hasLanes { shown.maxAttempts = attemptsShownToCallers }
    } else if !client.features.hasLimits, !isLane, let own = client.worker?.terms {
      // Such a worker knows its last attempt only from the configuration.
      shown.maxAttempts = min(shown.maxAttempts, own.attempts)
    }
    // A replica without the skill's secret gives up if there is no worker to ask, so a stalled one counts for it.
    let workers =
      client.worker == nil ? workerCount(at: now) : UInt32(scheduler.workers.configuredCount)
    var response = QueueResponse(
      kind: .config, config: shown, workers: workers, revision: Limits.queueRevision,
      rank: client.worker.map { election.rank(of: $0.id) } ?? 0, fence: fence(for: id, at: now))
    if client.features.hasLanes {
      response.lanes = client.worker == nil ? [] : followers.lanesInUse
      response.lanesClosed =
        isLane
        ? isClosedLane || intake != .open || client.ratedRule != nil : followers.areLanesClosed
    }
    emit(.send(response, to: id))
  }

  /// Answers a caller.
  func sendRenewed(_ stamp: UInt64, to id: UInt64, addresses: [UInt64] = [], at now: Now) {
    let response = QueueResponse(
      kind: .renewed, stamp: stamp, workers: workerCount(at: now), fence: fence(for: id, at: now),
      addresses: addresses)
    emit(.send(response, to: id))
  }

  func workerCount(at now: Now) -> UInt32 {
    let healthy = UInt32(scheduler.workers.healthy(at: now.monotonic).count)
    return max(healthy, following.expectedWorkers(at: now.monotonic))
  }

  // MARK: cursors

  /// Gives a client a cursor, unless it has that one.
  func follow(_ call: Call, _ cursor: Call.Cursor) {
    if call.cursors.contains(where: { $0.client == cursor.client && $0.tag == cursor.tag }) {
      return
    }
    if call.cursors.count >= Limits.queueCallers {
      return sendEnded(
        cursor.tag, "rate_limited", "too many callers wait for this call", to: cursor.client)
    }
    call.cursors.append(cursor)
    clients[cursor.client]?.calls.insert(call)
    lines.update(call)
    markDirty(call)
  }

  func unfollow(_ call: Call, where isGone: (Call.Cursor) -> Bool) {
    let gone = call.cursors.filter(isGone)
    if gone.isEmpty { return }
    call.cursors.removeAll(where: isGone)
    for cursor in gone where !call.cursors.contains(where: { $0.client == cursor.client }) {
      guard let client = clients[cursor.client] else { continue }
      client.calls.remove(call)
      if !client.starved.isEmpty { client.starved.remove(call) }
    }
    lines.update(call)
  }

  func addCredit(_ bytes: Int, to call: Call, tag: UInt64, of id: UInt64) {
    guard let at = call.cursors.firstIndex(where: { $0.client == id && $0.tag == tag })
    else { return }
    call.cursors[at].credit = min(call.cursors[at].credit + bytes, Limits.queueCallWindow)
    markDirty(call)
  }

  /// Sends each cursor what it lacks, as far as its credit goes.
  func pump(_ call: Call) {
    for at in call.cursors.indices {
      var cursor = call.cursors[at]
      if cursor.side == .output, call.row.withholdsOutput { continue }
      let lease = cursor.side == .output ? call.row.storedOutput.lease : call.row.lease
      defer { call.cursors[at] = cursor }
      if cursor.side == .output, cursor.lease != lease {
        cursor.lease = lease
        cursor.next = 0
        cursor.isRewound = false
      } else if cursor.side == .input {
        cursor.lease = lease
      } else if cursor.next > call.output.count {
        cursor.next = 0
        cursor.isRewound = true
      }
      let indexes: Range<Int> = call.download(cursor.side)
      cursor.next = max(cursor.next, indexes.lowerBound)
      while cursor.next < indexes.upperBound, cursor.credit > 0,
        let piece = takePiece(
          call.source(of: cursor.next, cursor.side), as: cursor.next, of: call, for: cursor.client)
      {
        cursor.next += 1
        cursor.credit -= piece.cost
        var data = QueueResponse(
          kind: .data, tag: cursor.tag, piece: piece, lease: cursor.shownLease)
        data.state(laterDigest: call.row.laterDigest)
        emit(.send(data, to: cursor.client))
      }
      if call.row.isAsking { sendQuestion(of: call, to: &cursor) }
    }
  }

  /// Returns a piece for a cursor, and charges the stream's credit; nil: `pump` runs again after further credit, or a read.
  func takePiece(_ source: Call.Source, as index: Int, of call: Call, for id: UInt64)
    -> QueuePiece?
  {
    let client: Client = clients[id]!
    guard client.credit > 0 else {
      client.starved.insert(call)
      return nil
    }
    guard let piece = pieceToSend(source, as: index, of: call) else {
      readPieces(from: source.index, source.side, of: call)
      return nil
    }
    client.credit -= piece.cost
    return piece
  }
}
