public import Base
public import ChannelMessages

// Streams of callers and workers, and the pieces that are sent to them.
extension QueueEngine {
  /// Takes a stream with its first request. `id` is never used again.
  public mutating func attach(
    _ id: UInt64, _ identity: QueueClient, _ open: QueueRequest, at now: Now
  ) {
    if isLane, !enterLane(id, identity, open, at: now) { return }
    clients[id] = Client(identity: identity, knowsLanes: open.revision >= 2)
    guard open.worker == 0 ? mayCall(identity.tenant) : identity.tenant == name.tenant else {
      return close(id, Self.refusal(name, of: identity.tenant, isWorker: open.worker != 0))
    }
    // The client may know of changes at a newer owner: it gets no answer before a commit proves that there is none.
    if hasLog { write(QueueEntry(), at: now) }
    if !open.follower.isEmpty {
      attachFollower(id, open, at: now)
    } else if open.worker != 0 {
      attachWorker(id, open, at: now)
    } else {
      attachCaller(id, open)
      // A caller of revision 0 does not name the calls that wait for a key.
      if !exists, open.revision == 0 {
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
  public mutating func detach(_ id: UInt64, at now: Now) {
    earlyCallers.remove(id)
    guard let worker = forget(id)?.worker, fault == .leaseEndsWithStream else { return }
    for call in leases(of: worker.id) { endLease(of: call, .vanished, at: now) }
  }

  mutating func close(_ id: UInt64, _ fault: Fault) {
    if forget(id) != nil || earlyCallers.remove(id) { emit(.close(id, fault)) }
  }

  private mutating func forget(_ id: UInt64) -> Client? {
    guard let client = clients.removeValue(forKey: id) else { return nil }
    for call in client.calls { call.cursors.removeAll { $0.client == id } }
    if let worker = client.worker {
      worker.detach()
      history.departed.add(worker.profile)
      election.detach(worker)
    }
    client.lease?.detach()
    followers.remove(id)
    return client
  }

  public mutating func receive(_ request: QueueRequest, from id: UInt64, at now: Now) {
    do throws(Fault) {
      guard let (identity, worker) = clients[id].map({ ($0.identity, $0.worker) }) else {
        return try earlyCallers.receive(request, from: id)
      }
      try count(from: id)
      clients[id]!.lease?.renew(by: request)
      if isLane, let fence = request.fence { receive(fence, from: id, at: now) }
      if let piece = request.piece { try admit(piece, from: id) }
      switch (request.kind, worker) {
      case (.credit, _):
        clients[id]!.credit = min(clients[id]!.credit + request.credit, Limits.queueStreamWindow)
        for call in exchange(&clients[id]!.starved, with: []).sorted() { markDirty(call) }
      case (_, let worker?): try receive(request, from: id, worker, at: now)
      case (_, nil) where followers.contains(id): try receive(request, fromFollower: id, at: now)
      case (_, nil): try receive(request, from: id, identity, at: now)
      }
    } catch {
      close(id, error)
    }
  }

  /// Bounds the answers that pile up while nothing is committed.
  private mutating func count(from id: UInt64) throws(Fault) {
    let serial = table.log.committed
    let before = clients[id]!.asked
    let isStalled = before.serial == serial && serial < table.log.next
    clients[id]!.asked = (serial, isStalled ? before.count + 1 : 0)
    if before.count > Limits.queueUnansweredRequests {
      throw Fault(.rateLimited, "the client does not wait for answers")
    }
  }

  private mutating func admit(_ piece: QueuePiece, from id: UInt64) throws(Fault) {
    guard piece.data.count <= Limits.queuePieceBytes + Limits.queuePieceSlack else {
      throw Fault(
        .tooLarge, "a piece has at most \(Limits.queuePieceBytes + Limits.queuePieceSlack) bytes")
    }
    clients[id]!.uncommitted += piece.cost
    guard clients[id]!.uncommitted <= 3 * Limits.queueStreamWindow else {
      throw Fault(.rateLimited, "the client does not wait for its pieces to be stored")
    }
  }

  // MARK: answers

  /// Answers a request with a piece.
  mutating func sendStored(
    _ count: UInt32, of request: QueueRequest, to id: UInt64, isReaderBehind: Bool = false,
    at now: Now
  ) {
    let response = QueueResponse(
      kind: .stored, tag: request.tag, count: count, fence: fence(for: id, at: now),
      readerBehind: isReaderBehind)
    // A program waits for the confirmation of a job, and for room in its window.
    let mayWait = !request.keyed && request.piece?.isSmallPayload == true
    emit(
      mayWait ? .sendSoon(response, to: id) : .send(response, to: id),
      frees: request.piece?.cost ?? 0)
  }

  mutating func sendEnded(
    _ tag: UInt64, _ code: String, _ reason: String, to id: UInt64, attempt: UInt32 = 0,
    frees: Int = 0
  ) {
    let response = QueueResponse(
      kind: .ended, tag: tag, attempt: attempt, code: code, reason: reason)
    emit(.send(response, to: id), frees: frees)
  }

  mutating func sendConfig(to id: UInt64, at now: Now) {
    guard let client = clients[id], !(isLane && following.isWaiting) else { return }
    var shown = table.config
    if client.worker == nil, !followers.contains(id) {
      shown = QueueConfig(identity: shown.identity, keys: shown.keys.suffix(1))
      for at in shown.keys.indices { shown.keys[at].wrapped = [] }
      if client.knowsLanes { shown.maxAttempts = table.config.maxAttempts }
    }
    // A replica without the skill's secret gives up if there is no worker to ask, so a stalled one counts for it.
    let workers =
      client.worker == nil ? workerCount(at: now) : UInt32(scheduler.workers.configuredCount)
    var response = QueueResponse(
      kind: .config, config: shown, workers: workers, revision: Limits.queueRevision,
      rank: client.worker.map { election.rank(of: $0.id) } ?? 0, fence: fence(for: id, at: now))
    if client.knowsLanes {
      response.lanes = client.worker == nil ? [] : followers.lanesInUse
      response.lanesClosed = isLane ? following.isClosed : followers.areLanesClosed
    }
    emit(.send(response, to: id))
  }

  mutating func sendRenewed(
    _ stamp: UInt64, except unrenewed: [UInt64] = [], to id: UInt64, at now: Now
  ) {
    let response = QueueResponse(
      kind: .renewed, stamp: stamp, workers: workerCount(at: now), fence: fence(for: id, at: now),
      unrenewed: unrenewed)
    emit(.send(response, to: id))
  }

  func workerCount(at now: Now) -> UInt32 {
    let healthy = UInt32(scheduler.workers.healthy(at: now.monotonic).count)
    return max(healthy, following.expectedWorkers(at: now.monotonic))
  }

  // MARK: cursors

  /// Gives a client a cursor, unless it has that one.
  mutating func follow(_ call: Call, _ cursor: Call.Cursor) {
    if call.cursors.contains(where: { $0.client == cursor.client && $0.tag == cursor.tag }) {
      return
    }
    if call.cursors.count >= Limits.queueCallers {
      return sendEnded(
        cursor.tag, "rate_limited", "too many callers wait for this call", to: cursor.client)
    }
    call.cursors.append(cursor)
    clients[cursor.client]?.calls.insert(call)
    markDirty(call)
  }

  mutating func unfollow(_ call: Call, where isGone: (Call.Cursor) -> Bool) {
    let gone = call.cursors.filter(isGone)
    call.cursors.removeAll(where: isGone)
    for cursor in gone where !call.cursors.contains(where: { $0.client == cursor.client }) {
      clients[cursor.client]?.calls.remove(call)
      clients[cursor.client]?.starved.remove(call)
    }
  }

  mutating func addCredit(_ request: QueueRequest, to call: Call, of id: UInt64) {
    guard let at = call.cursors.firstIndex(where: { $0.client == id && $0.tag == request.tag })
    else { return }
    call.cursors[at].credit = min(call.cursors[at].credit + request.credit, Limits.queueCallWindow)
    markDirty(call)
  }

  /// Sends each cursor what it lacks, as far as its credit goes.
  mutating func pump(_ call: Call) {
    for at in call.cursors.indices {
      var cursor = call.cursors[at]
      if cursor.side == .output, call.row.withholdsOutput { continue }
      let lease = cursor.side == .output ? call.row.storedOutput.lease : call.row.lease
      defer { call.cursors[at] = cursor }
      if cursor.side == .output, cursor.lease != lease {
        cursor.lease = lease
        cursor.next = 0
      }
      while cursor.next < call[cursor.side].count, cursor.credit > 0 {
        guard clients[cursor.client]!.credit > 0 else {
          clients[cursor.client]!.starved.insert(call)
          break
        }
        guard let piece = piece(cursor.next, cursor.side, of: call) else {
          awaitingRead.append(call)
          break
        }
        cursor.next += 1
        cursor.credit -= piece.cost
        clients[cursor.client]!.credit -= piece.cost
        emit(
          .send(
            QueueResponse(kind: .data, tag: cursor.tag, piece: piece, lease: lease),
            to: cursor.client))
      }
    }
  }
}

extension QueueRequest {
  var credit: Int { Int(min(bytes, UInt64(Limits.queueStreamWindow) * 2)) }
}
