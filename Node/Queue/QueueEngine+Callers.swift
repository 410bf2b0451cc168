import Base
import ChannelMessages

// Callers submit, follow and cancel calls; a call ends with a result or a failure.
extension QueueEngine {
  /// Callers in a lane recognise this reason, so its words are part of the protocol.
  static let lapsed = "the caller has not renewed its lease"

  /// The node of its stream has checked a peer's agent against the skill's exports.
  func mayCall(_ tenant: String) -> Bool {
    tenant == name.tenant || tenant.contains("@")
      || table.config.callers.contains { $0 == "*" || $0 == tenant }
  }

  mutating func attachCaller(_ id: UInt64, _ open: QueueRequest) {
    clients[id]!.share = open.share != 0 ? open.share : id
    guard open.caller != 0 else { return }
    let lease = callerLeases.lease(of: open.caller)
    // A late request on an older stream could start a call again that has finished on the newer one.
    let replaced = Fault(.unavailable, "the caller has opened another stream")
    guard open.stamp > lease.openedAt else { return close(id, replaced) }
    if let older = lease.client { close(older, replaced) }
    lease.attach(id, open)
    clients[id]!.lease = lease
  }

  func status(of call: Call?, at now: Now) -> QueueResponse {
    QueueResponse(statusOf: call, workers: workerCount(at: now), at: now)
  }

  mutating func receive(
    _ request: QueueRequest, from id: UInt64, _ caller: QueueClient, at now: Now
  ) throws(Fault) {
    // This may be a former owner, which cannot say that a call is lost.
    guard exists || request.kind != .submit && request.kind != .follow else {
      throw Fault(.unavailable, "the node has no queue \(name)")
    }
    let known = table.calls[request.id]
    // Another caller's call is like one that does not exist.
    let own = known.flatMap { caller.owns($0.row) ? $0 : nil }
    switch request.kind {
    case .renew:
      if !exists, !isLane, !request.unsent.isEmpty {
        history.unsent.receive(request.unsent, from: caller, at: now.monotonic)
      }
      sendRenewed(request.stamp, to: id, at: now)
    case .status:
      var response = status(of: own, at: now)
      response.tag = request.tag
      emit(.send(response, to: id))
    case .submit:
      guard request.id.count == 16, request.tag != 0, let piece = request.piece else {
        throw Fault(.badRequest, "SUBMIT requires an id of 16 bytes, a tag and a piece")
      }
      do throws(Fault) {
        if known !== own { throw Fault(.conflict, "another caller has a call with this id") }
        try submit(request, piece, to: own, from: id, caller, at: now)
      } catch {
        sendEnded(request.tag, error.code.rawValue, error.detail, to: id, frees: piece.cost)
      }
    case .follow:
      guard let own else {
        return sendEnded(request.tag, "not_found", "the queue does not have the call", to: id)
      }
      watch(
        own,
        Call.Cursor(
          client: id, tag: request.tag, side: .output, lease: request.lease,
          next: Int(request.next), credit: request.credit))
    case .read: if let own { addCredit(request, to: own, of: id) }
    case .finish, .cancel, .leave:
      guard let own else { return }
      unfollow(own) { $0.client == id && $0.tag == request.tag }
      // A tag of 0 cancels a keyed call whoever has submitted it.
      // A request that its caller leaves incomplete would hold up its group.
      if request.kind == .cancel || own.row.state == .uploading, own.row.state.isOpen,
        request.tag == 0 || request.tag == own.row.submission
      {
        fail(own, "cancelled", "the caller has cancelled the call", at: now)
      }
      let isOver = own.row.state == .done || own.row.state == .failed
      if request.kind != .leave, isOver, !own.row.keyed, own.cursors.isEmpty {
        remove(own, at: now)
      }
    default:
      throw Fault(.badRequest, "a caller cannot send requests of kind \(request.kind.rawValue)")
    }
  }

  private mutating func submit(
    _ request: QueueRequest, _ piece: QueuePiece, to known: Call?, from id: UInt64,
    _ caller: QueueClient, at now: Now
  ) throws(Fault) {
    if request.strict, piece.last, let row = known?.row, row.submission != request.tag,
      row.digest != 0, row.digest != request.digest, row.outcome != .refusal
    {
      let reason = "the idempotency key belongs to a call with another request"
      return sendEnded(request.tag, "key_reused", reason, to: id, frees: piece.cost)
    }
    let call: Call
    if let known, known.row.submission == request.tag {
      call = known
      if known.row.state == .uploading, piece.index >= known.row.inputs {
        do throws(Fault) {
          try add(piece, of: request, to: known.row, bytes: known.inputBytes, at: now)
        } catch {
          fail(known, error.code.rawValue, error.detail, at: now)
        }
      }
    } else if let known, [.waiting, .leased, .done].contains(known.row.state),
      known.row.outcome != .refusal
    {
      // The idempotency key names an earlier submission. One that has failed, was refused or is incomplete is replaced instead.
      call = known
      // The digest comes with the last piece.
      if request.strict, !piece.last {
        return sendStored(piece.index &+ 1, of: request, to: id, at: now)
      }
    } else {
      guard piece.index == 0 else { throw Fault(.notFound, "the queue does not have the call") }
      if following.isClosed {
        let (code, reason) = Self.laneClosed
        return sendEnded(
          request.tag, code, reason, to: id, attempt: request.earlierAttempts, frees: piece.cost)
      }
      try admit(request, of: caller)
      if let known, known.row.state == .uploading {
        fail(
          known, "conflict", "another call with the idempotency key has replaced this one", at: now)
      }
      if let known { endReaders(of: known) }
      let row = makeRow(request, from: id, time: known?.time(now) ?? now.unixMilliseconds)
      call = try add(piece, of: request, to: row, bytes: 0, at: now)
      call.region = caller.region
      totals.submitted += 1
      history.noteSubmission(of: call, formerLane: request.formerLane, at: now)
    }
    sendStored(call.row.state == .uploading ? call.row.inputs : .max, of: request, to: id, at: now)
    watch(call, Call.Cursor(client: id, tag: request.tag, side: .output))
  }

  private mutating func makeRow(_ request: QueueRequest, from id: UInt64, time: Int64) -> QueueCall
  {
    let client = clients[id]!
    var row = QueueCall(
      id: request.id, tenant: client.identity.tenant, agent: client.identity.agent,
      submission: request.tag,
      keyID: request.keyID, keyed: request.keyed, createdUnixMs: time,
      untilUnixMs: time + Self.bounded(milliseconds: request.milliseconds),
      affinity: request.affinity)
    // A key that is bound to an agent has one turn, whatever its streams claim.
    if row.agent.isEmpty { row.share = client.share }
    row.caller = client.lease?.id ?? 0
    if request.earlierAttempts > 0 { row.inherit(request.earlierAttempts, table.config) }
    if request.grouped, request.affinity != 0 { row.place = scheduler.groups.nextPlace() }
    if request.delayMs > 0 {
      row.notBeforeUnixMs = time + Self.bounded(milliseconds: request.delayMs)
    }
    // A nested call goes ahead of others, so it has to name a real lease. That of another queue cannot be checked.
    if request.parent != 0, row.tenant == name.tenant,
      SlotDeadlocks.isElsewhere(request.parent)
        || table.leases.values.contains(where: { $0[request.parent] != nil })
    {
      row.parent = request.parent
    }
    return row
  }

  static func bounded(milliseconds: UInt64) -> Int64 {
    Int64(min(milliseconds, UInt64(Limits.queueKeepSeconds) * 1_000))
  }

  private func admit(_ request: QueueRequest, of caller: QueueClient) throws(Fault) {
    if isLane, request.keyed || request.grouped || request.affinity != 0 || request.delayMs > 0 {
      throw Fault(.badRequest, "a call with a key, a group or a delay must use the main queue")
    }
    guard table.config.keys.contains(where: { $0.id == request.keyID }) else {
      throw Fault(.conflict, "the key that the call is sealed to has been replaced: call again")
    }
    if isFull {
      throw Fault(.quotaExceeded, "tenant \(name.tenant) has reached its limit of stored bytes")
    }
    let share =
      caller.tenant == name.tenant ? 0 : table.usage[accountName(of: caller.tenant)]?.calls ?? 0
    guard table.calls.count < Limits.queueCalls, share < Limits.queueCalls / 4 else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it has \(table.calls.count) calls")
    }
  }

  /// Checks that a call with so many bytes on the piece's side may grow by it.
  func admit(_ piece: QueuePiece, bytes: Int, of tenant: String) throws(Fault) {
    guard bytes + piece.cost <= Limits.queueCallBytes else {
      throw Fault(
        .tooLarge, "a request, and a result, have at most \(Limits.queueCallBytes >> 20) MiB")
    }
    let share = tenant == name.tenant ? 0 : table.usage[accountName(of: tenant)]?.bytes ?? 0
    guard table.log.usedBytes < Limits.queueBytes, share < Limits.queueBytes / 4 else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it has \(table.log.usedBytes >> 20) MiB")
    }
  }

  @discardableResult
  private mutating func add(
    _ piece: QueuePiece, of request: QueueRequest, to row: QueueCall, bytes: Int, at now: Now
  )
    throws(Fault) -> Call
  {
    guard piece.index == row.inputs else {
      throw Fault(.notFound, "the queue has lost a part of the request")
    }
    guard diskSpace == .enough else {
      throw Fault(
        .diskFull, "the node of queue \(name) is below disk.min_free, and stores no new calls")
    }
    try admit(piece, bytes: bytes, of: row.tenant)
    var row = row
    row.inputs += 1
    row.state = piece.last ? .waiting : .uploading
    row.digest = request.digest
    return write(row, input: piece, at: now)
  }

  /// Has a caller follow a call, whether or not the call has ended.
  private mutating func watch(_ call: Call, _ cursor: Call.Cursor) {
    follow(call, cursor)
    endFinishedReaders(of: call)
  }

  /// A reader learns of a call's failure after the last stored piece.
  mutating func endFinishedReaders(of call: Call) {
    endReaders(of: call) {
      call.output.isEmpty || $0.lease == call.row.partialLease && $0.next >= call.output.count
    }
  }

  /// Tells the readers of an aborted call how it has ended. All must be told before the call is replaced or deleted.
  mutating func endReaders(of call: Call, where isDue: (Call.Cursor) -> Bool = { _ in true }) {
    guard call.row.state.isAborted else { return }
    let row = call.row
    for cursor in call.cursors where isDue(cursor) {
      sendEnded(cursor.tag, row.code, row.reason, to: cursor.client, attempt: row.starts)
    }
    unfollow(call, where: isDue)
  }

  // MARK: outcomes

  /// The end of the retention of a call's outcome.
  func retention(of call: Call, at now: Now) -> Int64 {
    call.row.keyed
      ? call.time(now) + Int64(table.config.keepSeconds) * 1_000
      : max(call.row.untilUnixMs, call.time(now)) + Limits.queueGraceSeconds * 1_000
  }

  /// Ends a call without a result. A dead letter keeps its request. `keepsOutput` false: the pieces so far are damaged, or
  /// take space that is needed.
  mutating func fail(
    _ call: Call, _ code: String, _ reason: String, isDead: Bool = false,
    keepsOutput: Bool = true, at now: Now
  ) {
    var row = call.row
    row.state = isDead ? .dead : .failed
    row.code = code
    row.reason = reason
    row.untilUnixMs =
      isDead ? call.time(now) + Limits.queueKeepSeconds * 1_000 : retention(of: call, at: now)
    table.preserveAttempt(of: call, in: &row)
    if !keepsOutput { row.dropPartialResult() }
    let before = call.row
    write(row, at: now)
    if code != Self.laneClosed.code { totals.failed += 1 }
    let isHolderAlive = scheduler.workers[before.worker]?.isHealthy(at: now.monotonic) == true
    history.noteEnd(of: call, isHolderAlive: isHolderAlive, &totals, at: now)
    if before.state == .leased { revoke(before, of: call, code, reason) }
    endFinishedReaders(of: call)
  }

  /// Ends a call whose caller's lease has ended. If no handler has seen the call, a caller that returns submits it again.
  mutating func abandon(_ call: Call, at now: Now) {
    let row = call.row
    let isRepeatable = row.state == .waiting && row.starts == 0 && row.inputs == 1 && row.place == 0
    fail(call, isRepeatable ? "not_found" : "cancelled", Self.lapsed, at: now)
    if isRepeatable { remove(call, at: now) }
  }

  mutating func remove(_ call: Call, at now: Now) {
    invariant(call.cursors.isEmpty, "a call is removed while it is being read")
    write(QueueCall(id: call.row.id), at: now)
  }
}

extension QueueClient {
  /// An agent keeps its idempotency keys when it moves between an unbound API key and a bound one. Their ids derive from
  /// its secret.
  fileprivate func owns(_ row: QueueCall) -> Bool {
    row.tenant == tenant
      && (isSameText(row.agent, agent) || row.keyed && (row.agent.isEmpty || agent.isEmpty))
  }
}
