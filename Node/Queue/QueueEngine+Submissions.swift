import Base
import CallRules
import ChannelMessages
import Rights

// The admission and the storing of requests.
extension QueueEngine {
  /// The memory of another tenant's calls from which that tenant is refused first, so that it cannot lock the owner out.
  private static let guestBytesWhileShort = 2 << 20
  /// The pieces to which a request or a result may grow while the tenant has no memory left.
  private static let piecesWhileExhausted: UInt32 = 16_384

  func submit(_ request: Submission, from id: UInt64, _ caller: QueueClient, at now: Now)
    throws(Fault)
  {
    // Calls for which a slot is free are no backlog.
    if isBacklogFull { dispatch(at: now) }
    let piece = request.piece
    let known = table.calls[request.id]
    if let known, !caller.owns(known.row) {
      throw Fault(.conflict, "another caller has a call with this id")
    }
    // An agent with a new credential must not join the call of its revoked one.
    if let known { cancelIfWithdrawn(known, at: now) }
    if request.isStrict, piece.last, let row = known?.row, row.submission != request.tag,
      row.digest != 0, row.digest != request.digest, !row.isRefusedUnseen
    {
      let reason = "the idempotency key belongs to a call with another request"
      return sendEnded(request.tag, "key_reused", reason, to: id, frees: piece.cost)
    }
    let call: Call
    if let known, known.row.submission == request.tag {
      call = known
      if known.row.state == .uploading, piece.index >= known.row.inputs {
        do throws(Fault) {
          try add(request, to: known.row, bytes: known.input.cost, at: now)
        } catch {
          fail(known, error.code.rawValue, error.detail, at: now)
        }
      }
    } else if let known, [.waiting, .leased, .done].contains(known.row.state),
      !known.row.isRefusedUnseen
    {
      // The idempotency key names an earlier submission. One that has failed, was refused or is incomplete is replaced instead.
      call = known
      // The digest comes with the last piece.
      if request.isStrict, !piece.last {
        return sendStored(
          piece.index &+ 1, after: piece, tag: request.tag, to: id, isAwaited: request.isKeyed,
          at: now)
      }
    } else {
      guard piece.index == 0 else { throw Fault(.notFound, "the queue does not have the call") }
      if caller.party.hasExpired(atUnix: now.unixSeconds) {
        throw Ruling.expired(atUnix: caller.party.expiresUnix).fault(
          for: caller.party, skill: name.main.description)
      }
      // Only one queue can count a rate exactly.
      let rule: PolicyTerms.Caller? = clients[id]?.ratedRule
      if isLane, rule != nil || diverts(piece, of: caller) {
        let (code, reason) = LaneIntake.refusal
        return sendEnded(
          request.tag, code, reason, to: id,
          budget: request.budget(within: table.config.maxAttempts), frees: piece.cost)
      }
      try admit(request, of: caller)
      if lacksMemory(for: caller) {
        let reason = "the calls to tenant \(name.tenant) fill its share of the node's memory"
        return sendOverloaded(
          request.tag, reason, retryAfter: .seconds(1), to: id, frees: piece.cost)
      }
      if isBacklogFull {
        let allowance: Int = backlogAllowance(
          for: makeRow(request, from: id, time: now.unixMilliseconds), at: now)
        if (caller.tenant == name.tenant ? ownBacklog : backlog) - allowance
          >= table.config.maxWaiting
        {
          return refuseAsOverloaded(request, from: id, at: now)
        }
      }
      if let rule, let delay = scheduler.limits.callerRates.delay(under: rule, at: now.monotonic) {
        overloadedCalls += 1
        let reason: String =
          "\(rule.who) has reached the rate that the policy of \(name.tenant) allows"
        return sendOverloaded(request.tag, reason, retryAfter: delay, to: id, frees: piece.cost)
      }
      if let known, known.row.state == .uploading {
        fail(
          known, "conflict", "another call with the idempotency key has replaced this one", at: now)
      }
      if let known { endReaders(of: known) }
      let row = makeRow(request, from: id, time: known?.time(now) ?? now.unixMilliseconds)
      call = try add(request, to: row, bytes: 0, at: now)
      if let rule { scheduler.limits.callerRates.charge(rule, at: now.monotonic) }
      call.region = caller.region
      totals.submitted += 1
      history.noteSubmission(of: call, formerLane: request.formerLane, at: now)
    }
    sendStored(
      call.row.state == .uploading ? call.row.inputs : .max, after: piece, tag: request.tag, to: id,
      isAwaited: request.isKeyed, at: now)
    watch(call, Call.Cursor(client: id, tag: request.tag, side: .output))
  }

  private func makeRow(_ request: Submission, from id: UInt64, time: Int64) -> QueueCall {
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
    // A member of a group cannot overtake.
    row.control = request.isControl && row.place == 0
    if request.delayMilliseconds > 0 {
      row.notBeforeUnixMs = time + request.delayMilliseconds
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

  private var backlog: Int {
    let pagedDormant = lines.pagedWaiting.reduce(0) {
      $0 + (isHeld($1.key) ? $1.value.all : $1.value.delayed)
    }
    return table.count(.waiting) + table.count(.uploading) - scheduler.dormant.count - pagedDormant
  }

  /// A suspension shows in the tenant's calls in memory.
  private func isHeld(_ tenant: String) -> Bool {
    tenant != name.tenant
      && (scheduler.dormant.forbidden[tenant] != nil || scheduler.rights.isClosed(to: tenant))
  }

  /// The skill's own tenant counts only its own calls against `max_waiting`, so that other tenants cannot lock it out.
  private var ownBacklog: Int {
    let running: Int = table.count(.leased) - table.guestLeases
    let dormant: Int = scheduler.dormant.ownCount + (lines.pagedWaiting[name.tenant]?.delayed ?? 0)
    return (table.sums.usage[name.tenant]?.openCalls ?? 0) - running - dormant
  }

  private func lacksMemory(for caller: QueueClient) -> Bool {
    guard memory == .short else { return memory == .exhausted }
    return table.guestBytes[accountName(of: caller.tenant)] ?? 0 >= Self.guestBytesWhileShort
  }

  /// Whether a lane sends the call with this first piece to the main queue, whose node may have what this one lacks.
  private func diverts(_ piece: QueuePiece, of caller: QueueClient) -> Bool {
    if isClosedLane { return true }
    // A longer request was on its way when the lane closed, and may be too large to be sent again.
    return piece.last && intake != .open || diskSpace != .enough || lacksMemory(for: caller)
  }

  private var isBacklogFull: Bool {
    table.config.maxWaiting > 0 && backlog >= table.config.maxWaiting
  }

  private func refuseAsOverloaded(_ request: Submission, from id: UInt64, at now: Now) {
    overloadedCalls += 1
    let slots = scheduler.workers.healthy(at: now.monotonic).reduce(0) {
      $0 + $1.slots + $1.busyElsewhere
    }
    let time = scheduler.limits.retryTime(
      backlog: backlog, slots: slots, runTime: scheduler.runTimes.mean, at: now.monotonic)
    sendOverloaded(
      request.tag, "the skill's backlog is full (max_waiting)", retryAfter: time, to: id,
      frees: request.piece.cost)
  }

  func sendOverloaded(
    _ tag: UInt64, _ reason: String, retryAfter time: Interval, to id: UInt64, frees: Int = 0
  ) {
    let tenths = (time.nanoseconds + 99_999_999) / 100_000_000
    let response = QueueResponse(
      kind: .ended, tag: tag, code: "overloaded",
      reason: "\(reason): try again in \(tenths / 10).\(tenths % 10) s",
      retryAfterMs: UInt32(clamping: tenths * 100))
    emit(.send(response, to: id), frees: frees)
  }

  private func admit(_ request: Submission, of caller: QueueClient) throws(Fault) {
    if isLane,
      request.isKeyed || request.isGrouped || request.affinity != 0 || request.delayMilliseconds > 0
    {
      throw Fault(.badRequest, "a call with a key, a group or a delay must use the main queue")
    }
    guard table.config.keys.contains(where: { $0.id == request.keyID }) else {
      throw Fault(.conflict, "the key that the call is sealed to has been replaced: call again")
    }
    if isFull {
      throw Fault(.quotaExceeded, "tenant \(name.tenant) has reached its limit of stored bytes")
    }
    let share =
      caller.tenant == name.tenant
      ? 0 : table.sums.usage[accountName(of: caller.tenant)]?.openCalls ?? 0
    guard table.openCount < Limits.queueCalls, share < Limits.queueCalls / 4 else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it has \(table.openCount) open calls")
    }
    guard table.pages.count < PageTable.mostPages else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it stores \(table.count) calls")
    }
  }

  /// Checks that a call with so many bytes on the piece's side may grow by it.
  func admit(_ piece: QueuePiece, bytes: Int, of tenant: String) throws(Fault) {
    guard bytes + piece.cost <= Limits.queueCallBytes else {
      throw Fault(
        .tooLarge, "a request, and a result, have at most \(Limits.queueCallBytes >> 20) MiB")
    }
    guard memory != .exhausted || piece.index < Self.piecesWhileExhausted else {
      throw Fault(
        .quotaExceeded,
        "the call has \(piece.index) pieces, and tenant \(name.tenant) has no memory left for more")
    }
    let share = tenant == name.tenant ? 0 : table.sums.usage[accountName(of: tenant)]?.bytes ?? 0
    guard table.usedBytes < Limits.queueBytes, share < Limits.queueBytes / 4 else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it has \(table.usedBytes >> 20) MiB")
    }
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
    guard diskSpace == .enough else {
      throw Fault(
        .diskFull,
        "the node of queue \(name) stores no new calls: it is below disk.min_free, "
          + "or tenant \(name.tenant) is above its share of the filling disk")
    }
    try requireFit(of: piece, after: bytes, at: now)
    try admit(piece, bytes: bytes, of: row.tenant)
    try meter.admit(piece, of: row.tenant, table.sums)
    var row = row
    row.inputs += 1
    row.state = piece.last ? .waiting : .uploading
    row.digest = request.digest
    return write(row, input: piece, at: now)
  }
}
