import Base
import CallRules
import ChannelMessages

// Callers follow and cancel calls; a call ends with a result or a failure.
extension QueueEngine {
  /// The jobs that one stream may follow while the tenant has no memory left.
  private static let followedWhileExhausted = 256

  func attachCaller(_ id: UInt64, _ open: CallerOpening, at now: Now) {
    clients[id]!.share = open.share != 0 ? open.share : id
    guard open.id != 0 else { return }
    let lease = callerLeases.lease(of: open.id)
    // A late request on an older stream could start a call again that has finished on the newer one.
    let replaced = Fault(.unavailable, "the caller has opened another stream")
    guard open.stamp > lease.openedAt else { return close(id, replaced) }
    if let older = lease.client { close(older, replaced) }
    lease.attach(id, open)
    clients[id]!.lease = lease
    guard let uploads = open.uploads else { return }
    let lost = lease.calls.filter {
      $0.row.state == .uploading && !uploads.contains($0.row.submission)
    }
    for call in lost.sorted() { failIncomplete(call, at: now) }
  }

  /// Ends a call whose caller has seen its request stored whole, and so will not send the rest again after a restore.
  private func failIncomplete(_ call: Call, at now: Now) {
    fail(call, "not_found", "the queue has lost a part of the request", at: now)
  }

  func status(of call: Call?, at now: Now) -> QueueResponse {
    let workers = workerCount(at: now)
    return QueueResponse(
      statusOf: call, workers: workers,
      obstacle: { scheduler.obstacle(to: $0, in: table, expectsWorkers: workers > 0, at: now) },
      at: now)
  }

  func receive(
    _ message: CallerMessage, from id: UInt64, _ caller: QueueClient, at now: Now
  ) throws(Fault) {
    let lease = clients[id]!.lease
    lease?.renew()
    switch message {
    case .renew(let stamp, let milliseconds, let unsent, let fence, let recalls, let listsWorkers):
      lease?.renew(milliseconds: milliseconds)
      receive(fence, from: id, at: now)
      if !exists, !isLane, !unsent.isEmpty {
        history.unsent.receive(unsent, from: caller, at: now.monotonic)
      }
      if isLane, let lease { recallCalls(of: lease, isAsked: recalls, at: now) }
      sendRenewed(stamp, to: id, addresses: listsWorkers ? listedAddresses : [], at: now)
    case .credit(let bytes): addCredit(bytes, of: id)
    case .submit(let request, let fence):
      receive(fence, from: id, at: now)
      try admit(request.piece, from: id)
      try requireQueue()
      var isAccepted: Bool = false
      do throws(Fault) { isAccepted = try submit(request, from: id, caller, at: now) } catch {
        sendEnded(request.tag, error.code.rawValue, error.detail, to: id, frees: request.piece.cost)
      }
      if !isAccepted, request.isGrouped, request.piece.index == 0 {
        clients[id]?.refusals.add(request.tag, ofGroup: request.affinity)
      }
    case .answer(let callID, let request, let question, let piece, let label):
      try admit(piece, from: id)
      try requireQueue()
      receiveAnswer(piece, label, to: question, of: callID, request, from: id, at: now)
    case .cancel(let callID, let request, let isSponsor):
      guard let call = table.calls[callID] else {
        return isSponsor ? forestallChild(callID, request, of: caller, at: now) : ()
      }
      guard caller.owns(call.row), isSponsor || !call.row.isDeleted,
        call.row.receipt(request.tag) == nil
      else { return }
      if !call.row.isDeleted { try receive(.cancel, tag: 0, about: call, from: id, at: now) }
      if call.isResident {
        storeReceipt(request.tag, lasting: request.milliseconds, of: call, at: now)
      }
    case .list(let tag, let query): addListing(query, tag: tag, from: id, caller)
    case .erase(let callID, let request):
      receiveErase(of: callID, request, from: id, caller, at: now)
    case .call(let callID, let tag, let action):
      // Another caller's call is like one that does not exist.
      let own = table.calls[callID].flatMap {
        caller.owns($0.row) && $0.row.isVisible(to: tag) ? $0 : nil
      }
      try receive(action, tag: tag, about: own, from: id, at: now)
    }
  }

  /// This may be a former owner, which cannot say that a call is lost.
  private func requireQueue() throws(Fault) {
    if !exists { throw Fault(.unavailable, "the node has no queue \(name)") }
  }

  private func receive(
    _ action: CallAction, tag: UInt64, about call: Call?, from id: UInt64, at now: Now
  ) throws(Fault) {
    switch action {
    case .status:
      var response = status(of: call, at: now)
      response.tag = tag
      if let call, call.row.isAsking { addQuestion(of: call, to: &response, for: id) }
      if let call { addStageOfLastTurn(of: call, to: &response, at: now) }
      emit(.send(response, to: id))
    case .follow(let lease, let next, let credit):
      try requireQueue()
      guard let call else {
        return sendEnded(tag, "not_found", "the queue does not have the call", to: id)
      }
      if let (code, reason) = call.row.receipt(tag).flatMap(call.row.error) {
        return sendEnded(tag, code, reason, to: id)
      }
      if call.row.state == .uploading, call.row.submission == tag { failIncomplete(call, at: now) }
      watch(
        call,
        Call.Cursor(client: id, tag: tag, side: .output, lease: lease, next: next, credit: credit))
    case .read(let credit): if let call { addCredit(credit, to: call, tag: tag, of: id) }
    case .finish, .cancel, .leave:
      guard let call else { return }
      unfollow(call) { $0.client == id && $0.tag == tag }
      call.noteFinished(tag)
      // A tag of 0 cancels a keyed call whoever has submitted it.
      // A request that its caller leaves incomplete would hold up its group.
      if action == .cancel || call.row.state == .uploading, tag == 0 || tag == call.row.submission {
        cancel(call, at: now)
      }
      let isOver = call.row.state == .done || call.row.state == .failed
      if action != .leave, isOver, !call.row.keyed, call.cursors.isEmpty { remove(call, at: now) }
    }
  }

  private func cancel(_ call: Call, at now: Now) {
    // The result may not be synced yet. If a power cut took it, the cancelled call would run again.
    if call.row.state == .done, !call.row.keyed { write(QueueEntry(), at: now) }
    cancel(call, because: "the caller has cancelled the call", at: now)
  }

  /// Ends the call for good, in any state. A job that has failed keeps its error, but loses the request that a retry needs.
  func cancel(_ call: Call, because reason: String, at now: Now) {
    if call.row.state.isOpen { return fail(call, "cancelled", reason, isRetryable: false, at: now) }
    guard call.row.state == .dead else { return dropRequest(of: call, at: now) }
    var row: QueueCall = call.row
    row.state = .failed
    row.code = "cancelled"
    row.reason = reason
    write(row, at: now)
  }

  func dropRequest(of call: Call, at now: Now) {
    guard call.row.retainsRequest else { return }
    var row = call.row
    row.retainsRequest = false
    write(row, at: now)
  }

  /// Has a caller follow a call, whether or not the call has ended.
  func watch(_ call: Call, _ cursor: Call.Cursor) {
    announceReader(of: call)
    // A job stays in memory while it is followed.
    if memory == .exhausted, call.row.keyed, call.mayLeaveMemory,
      clients[cursor.client]!.calls.count >= Self.followedWhileExhausted
    {
      let reason = "the job is stored, but the node has no memory for more callers that wait"
      return sendOverloaded(cursor.tag, reason, retryAfter: .seconds(1), to: cursor.client)
    }
    follow(call, cursor)
    endFinishedReaders(of: call)
  }

  /// A job's reader learns of its failure after the last stored piece.
  func endFinishedReaders(of call: Call) {
    endReaders(of: call) {
      call.output.isEmpty || !call.row.keyed
        || $0.lease == call.row.storedOutput.lease && $0.next >= call.output.count
    }
  }

  /// Tells the readers of an aborted call how it has ended. All must be told before the call is replaced or deleted.
  func endReaders(of call: Call, where isDue: (Call.Cursor) -> Bool = { _ in true }) {
    guard call.row.state.isAborted else { return }
    let row = call.row
    for cursor in call.cursors where isDue(cursor) {
      sendEnded(
        cursor.tag, row.code, row.reason, to: cursor.client,
        budget: row.budget(under: table.config), cause: row.endCause,
        laterDigest: row.laterDigest)
    }
    unfollow(call, where: isDue)
  }

  /// Ends all reading of a call that has ended. The readers that lack a part of its result get this error.
  func dismissReaders(of call: Call, with error: (code: String, reason: String)) {
    endReaders(of: call)
    for cursor in call.cursors
    where cursor.lease != call.row.storedOutput.lease || cursor.next < call.output.count {
      sendEnded(cursor.tag, error.code, error.reason, to: cursor.client)
    }
    unfollow(call) { _ in true }
  }

  // MARK: outcomes

  /// The end of the retention of a call's outcome.
  func retention(of call: Call, at now: Now) -> Int64 {
    call.row.keyed
      ? call.time(now) + Int64(table.config.keepSeconds) * 1_000
      : max(call.row.untilUnixMs, call.time(now)) + Limits.queueGraceSeconds * 1_000
  }

  /// Ends a call without a result. A dead letter keeps its request, and so does a job that `isRetryable`.
  /// `keepsOutput` false: the pieces so far are damaged, or take space that is needed.
  func fail(
    _ call: Call, _ code: String, _ reason: String, isDead: Bool = false,
    keepsOutput: Bool = true, isRetryable: Bool = true, cause: QueueCause = .unspecified,
    at now: Now
  ) {
    var row = call.row
    let isDead: Bool = isDead && !row.isErasedTurn
    let isRetryable: Bool = isRetryable && !row.isErasedTurn
    row.state = isDead ? .dead : .failed
    row.code = code
    row.reason = reason
    row.cause = cause
    call.noteFailure(in: &row, isRetryable: isRetryable, at: now)
    row.untilUnixMs =
      isDead ? call.time(now) + Limits.queueKeepSeconds * 1_000 : retention(of: call, at: now)
    call.addOwnReceipt(to: &row, at: now)
    table.preserveAttempt(of: call, in: &row)
    if !keepsOutput { row.dropPartialResult() }
    // A retry continues the saved pieces.
    if !row.keepsInput, !keepsOutput || !row.keyed { row.dropSavedOutput() }
    let before = call.row
    let last: CallMeter.LastAttempt = CallMeter.LastAttempt(of: call)
    // A call that a lane returns goes on in the main queue.
    let isOver: Bool = code != LaneIntake.refusal.code
    if isOver { addLastTurn(of: call, endingAs: &row, at: now) }
    write(row, at: now)
    noteEndOfLastTurn(call, at: now)
    if isOver { totals.failed += 1 }
    let isHolderAlive = scheduler.workers[before.worker]?.isHealthy(at: now.monotonic) == true
    history.noteEnd(of: call, isHolderAlive: isHolderAlive, &totals, at: now)
    meter.noteEnd(of: call, last, logEnd: table.log.next, at: now)
    if before.state == .leased {
      if table.config.maxRunning > 0, !before.hasControlSlot {
        scheduler.workers[before.worker]?.revoked.append(before.lease)
        storeLingering(at: now)
      }
      revoke(before, of: call, code, reason)
    }
    endFinishedReaders(of: call)
  }

  /// Ends a call whose caller's lease has ended. If no handler has seen the call, a caller that returns submits it again.
  func abandon(_ call: Call, at now: Now) {
    let row = call.row
    let isRepeatable = row.state == .waiting && row.starts == 0 && row.inputs == 1 && row.place == 0
    fail(
      call, isRepeatable ? "not_found" : "cancelled", QueueCause.lapsedReason, cause: .callerLapsed,
      at: now)
    if isRepeatable { remove(call, at: now) }
  }

  func remove(_ call: Call, at now: Now) {
    invariant(call.cursors.isEmpty, "a call is removed while it is being read")
    write(QueueCall(id: call.row.id), at: now)
  }
}

extension QueueClient {
  /// An agent keeps its idempotency keys when it moves between an unbound API key and a bound one. Their ids derive from
  /// its secret.
  func owns(_ row: QueueCall) -> Bool {
    row.tenant == tenant && !row.isLastTurn
      && (AgentName(row.agent) == AgentName(agent)
        || row.keyed && (row.agent.isEmpty || agent.isEmpty))
  }
}
