import Base
import CallRules
import ChannelMessages
import Rights

// The storing of requests: a new call, a repetition, or a further caller of a keyed call.
extension QueueEngine {
  /// Takes a piece of a request. Returns false, or throws, if it refuses the piece.
  func submit(_ request: Submission, from id: UInt64, _ caller: QueueClient, at now: Now)
    throws(Fault) -> Bool
  {
    // Calls for which a slot is free are no backlog.
    if isBacklogFull(for: request, of: nil) { dispatch(at: now) }
    guard let known = table.calls[request.id] else {
      return try addCall(request, replacing: nil, from: id, caller, at: now)
    }
    guard caller.owns(known.row) else {
      throw Fault(.conflict, "another caller has a call with this id")
    }
    // An agent with a new credential must not join the call of its revoked one.
    cancelIfWithdrawn(known, at: now)
    if known.row.submission == request.tag || known.row.receipt(request.tag) != nil {
      try resume(request, of: known, from: id, at: now)
      return true
    }
    if request.sponsor != 0, known.row.receipt(request.sponsor) != nil, fault != .lateChildAdmitted
    {
      let reason: String = "the call's parent has ended"
      sendEnded(request.tag, "cancelled", reason, to: id, frees: request.piece.cost)
      return false
    }
    let isReplayed: Bool = request.replays && known.row.hasBindingOutcome
    let isFree: Bool = !isReplayed && (known.row.isDeleted || known.row.isRefusedUnseen)
    if request.isStrict, request.piece.last, !isFree, known.row.digest != 0,
      known.row.digest != request.digest
    {
      let reason = "the idempotency key belongs to a call with another request"
      sendEnded(request.tag, "key_reused", reason, to: id, frees: request.piece.cost)
      return false
    }
    // The idempotency key names an earlier submission. One that has failed, was refused or is incomplete is replaced.
    if isFree || known.row.state == .uploading || known.row.state.isAborted && !isReplayed {
      return try addCall(request, replacing: known, from: id, caller, at: now)
    }
    join(known, by: request, from: id, at: now)
    return true
  }

  /// Takes a further piece of a submission that the queue knows, or a repeated one.
  private func resume(_ request: Submission, of call: Call, from id: UInt64, at now: Now)
    throws(Fault)
  {
    let piece: QueuePiece = request.piece
    if let receipt = call.row.receipt(request.tag),
      let (code, reason) = call.row.error(for: receipt)
    {
      if !receipt.incomplete {
        sendStored(.max, after: piece, tag: request.tag, to: id, isAwaited: true, at: now)
      }
      return sendEnded(
        request.tag, code, reason, to: id, frees: receipt.incomplete ? piece.cost : 0)
    }
    if call.row.state == .uploading, piece.index >= call.row.inputs {
      do throws(Fault) { try add(request, to: call.row, bytes: call.input.cost, at: now) } catch {
        unfollow(call) { $0.client == id && $0.tag == request.tag }
        fail(call, error.code.rawValue, error.detail, at: now)
        throw error
      }
    }
    confirm(request, of: call, to: id, at: now)
  }

  private func join(_ call: Call, by request: Submission, from id: UInt64, at now: Now) {
    let piece: QueuePiece = request.piece
    // The digest comes with the last piece.
    if request.isStrict, !piece.last {
      return sendStored(
        piece.index &+ 1, after: piece, tag: request.tag, to: id, isAwaited: request.isKeyed,
        at: now)
    }
    storeReceipt(request.tag, lasting: request.timeoutMilliseconds, of: call, at: now)
    // A later attempt of the parent now waits for the nested call.
    if call.row.state.isOpen, call.row.parent != 0, call.row.parent != request.parent,
      isLease(request.parent)
    {
      var row: QueueCall = call.row
      row.parent = request.parent
      write(QueueEntry(call: row), at: now)
    }
    confirm(request, of: call, to: id, at: now)
  }

  private func addCall(
    _ request: Submission, replacing known: Call?, from id: UInt64, _ caller: QueueClient,
    at now: Now
  ) throws(Fault) -> Bool {
    let piece: QueuePiece = request.piece
    guard piece.index == 0 else { throw Fault(.notFound, "the queue does not have the call") }
    if caller.party.hasExpired(atUnix: now.unixSeconds) {
      throw Ruling.expired(atUnix: caller.party.expiresUnix).fault(
        for: caller.party, skill: name.main.description)
    }
    // Only one queue can count a rate exactly.
    let rule: PolicyTerms.Caller? = clients[id]?.ratedRule
    if isLane, rule != nil || diverts(piece, of: caller) {
      let (code, reason) = LaneIntake.refusal
      sendEnded(
        request.tag, code, reason, to: id, budget: request.budget(within: table.config.maxAttempts),
        frees: piece.cost)
      return false
    }
    if let overload = try overload(for: request, from: id, caller, at: now)
      ?? disorder(of: request, from: id)
    {
      if overload.isChosen { overloadedCalls += 1 }
      sendOverloaded(
        request.tag, overload.reason, retryAfter: overload.retryAfter, to: id, frees: piece.cost)
      return false
    }
    if let known, known.row.state == .uploading {
      fail(
        known, "conflict", "another call with the idempotency key has replaced this one", at: now)
    }
    if let known { dismissReaders(of: known, with: known.replacementError) }
    var row: QueueCall = makeRow(request, from: id, time: known?.time(now) ?? now.unixMilliseconds)
    if let known {
      row.receipts = known.receiptsForSuccessor(at: now)
      row.firstDigest = known.row.firstDigestForSuccessor
      row.lastTurn = known.row.lastTurn
    }
    let call: Call = try add(request, to: row, bytes: 0, at: now)
    if let rule { scheduler.limits.callerRates.charge(rule, at: now.monotonic) }
    call.region = caller.region
    totals.submitted += 1
    history.noteSubmission(of: call, formerLane: request.formerLane, at: now)
    confirm(request, of: call, to: id, at: now)
    return true
  }

  private func confirm(_ request: Submission, of call: Call, to id: UInt64, at now: Now) {
    sendStored(
      call.row.state == .uploading ? call.row.inputs : .max, after: request.piece, tag: request.tag,
      to: id, isAwaited: request.isKeyed, laterDigest: call.row.laterDigest, at: now)
    watch(call, Call.Cursor(client: id, tag: request.tag, side: .output))
  }

  func makeRow(_ request: Submission, from id: UInt64, time: Int64) -> QueueCall {
    let client = clients[id]!
    var row = QueueCall(
      id: request.id, tenant: client.identity.tenant, agent: client.identity.agent,
      submission: request.tag,
      keyID: request.keyID, keyed: request.isKeyed, createdUnixMs: time,
      untilUnixMs: time + request.timeoutMilliseconds,
      affinity: request.affinity)
    if !isSameText(client.identity.party.name, row.agent) {
      row.provedName = client.identity.party.name
    }
    row.issuedUnix = client.identity.party.issuedUnix
    row.policySerial = scheduler.rights.policy?.serial ?? 0
    // A key that is bound to an agent has one turn, whatever its streams claim.
    if row.agent.isEmpty { row.share = client.share }
    row.caller = client.lease?.id ?? 0
    row.store(request.budget(within: table.config.maxAttempts))
    if row.starts > 0 { row.reason = LeaseEnd.queueLost(mayHaveStarted: true).reason }
    if request.isGrouped, request.affinity != 0 { row.place = table.lastPlace + 1 }
    row.address = request.address
    row.user = request.user
    if request.isKeyed {
      row.owner = request.owner
      row.label = request.label
    }
    // A member of a group cannot overtake.
    row.control = request.isControl && row.place == 0
    if request.delayMilliseconds > 0 {
      row.notBeforeUnixMs = time + request.delayMilliseconds
    }
    if row.tenant == name.tenant, isLease(request.parent) { row.parent = request.parent }
    return row
  }

  /// A nested call goes ahead of others, so it has to name a real lease. That of another queue cannot be checked.
  private func isLease(_ parent: UInt64) -> Bool {
    parent != 0
      && (SlotDeadlocks.isElsewhere(parent) || table.leases.values.contains { $0[parent] != nil })
  }

  @discardableResult
  private func add(
    _ request: Submission, to row: QueueCall, bytes: Int, at now: Now
  )
    throws(Fault) -> Call
  {
    let piece = request.piece
    guard piece.index == row.inputs else {
      throw Fault(.notFound, "the queue has lost a part of the request")
    }
    try requireSpace()
    try requireFit(of: piece, after: bytes, at: now)
    try admit(piece, bytes: bytes, of: row.tenant)
    try meter.admit(piece, of: row.tenant, table.sums)
    var row = row
    row.inputs += 1
    row.state = piece.last ? .waiting : .uploading
    // A caller may send the digest early, but it marks a complete request.
    row.digest = piece.last ? request.digest : 0
    return write(row, input: piece, at: now)
  }
}
