import Base
import CallRules
import ChannelMessages
import Codec
import Digest
import Rights

// A last turn is written right before the end of its call, and then copies its pieces from the call's entries.
extension QueueEngine {
  /// All last turns together take their turns as one caller.
  private static let shareOfLastTurns: UInt64 = 1

  /// Whether the ending of paged calls has to wait, as each incomplete turn stays in memory.
  var hasManyIncompleteTurns: Bool { background.lastTurns.count >= 16 * sizes.sliceCalls }

  /// Writes the last turn of an open call, if its state has asked for one. The engine writes `ended` next.
  func addLastTurn(of call: Call, endingAs ended: inout QueueCall, at now: Now) {
    let row: QueueCall = call.row
    guard row.requiresLastTurn, row.state.isOpen, row.hasState, fault != .lastTurnsForgotten,
      call.isWhole(.input), call.isWhole(.saved)
    else { return }
    // No caller knows the seed, so none can take the turn's id.
    ended.lastTurn = xxh64(bigEndianBytes(table.log.next) + row.id, seed: table.pages.seed) | 1
    let time: Int64 = now.unixMilliseconds
    var turn: QueueCall = QueueCall(
      id: ended.lastTurnID, state: .uploading, tenant: name.tenant, submission: row.life,
      keyID: row.keyID, keyed: true, createdUnixMs: time,
      untilUnixMs: time + Limits.queueKeepSeconds * 1_000)
    turn.share = Self.shareOfLastTurns
    turn.digest = row.digest
    turn.authors = row.authors
    turn.firstDigest = row.firstDigest
    turn.store(AttemptBudget(limit: table.config.maxAttempts))
    let states: [UInt64] = (0..<Int(row.statePieces)).map { call.sequence(ofPiece: $0, .saved) }
    turn.lastTurnTerms = QueueLastTurn(
      id: row.id, tenant: row.tenant, agent: row.agent, code: ended.endCode,
      isRequestWhole: call.input.count == 1, sources: states + [call.sequence(ofPiece: 0, .input)])
    let made: Call = write(turn, at: now)
    made.borrowedFloor = call.floor
    table.calls.noteFloor(of: made)
    totals.submitted += 1
    history.noteSubmission(of: made, formerLane: "", at: now)
    background.lastTurns.append(made)
    background.isStalled = false
  }

  /// Copies a slice of pieces. Returns whether it has made progress.
  func completeLastTurns(at now: Now) -> Bool {
    // On a slow link, a renewal waits behind one copied piece at most.
    if let linkWindow, table.log.uncommittedBytes >= max(linkWindow, Limits.queuePieceBytes) {
      return false
    }
    let before: (steps: Int, offset: Int) = (steps, table.log.end.offset)
    while let turn = background.lastTurns.first, steps < before.steps + sizes.sliceCalls,
      table.log.end.offset < before.offset + Limits.queuePieceBytes
    {
      if !turn.isResident || turn.row.state != .uploading {
        background.lastTurns.pop()
        table.steps += 1
      } else if !copyNextPiece(of: turn, at: now) {
        break
      }
    }
    return steps > before.steps
  }

  /// Returns false if an entry has to be committed or read first.
  private func copyNextPiece(of turn: Call, at now: Now) -> Bool {
    var row: QueueCall = turn.row
    var terms: QueueLastTurn = row.lastTurnTerms ?? QueueLastTurn()
    if row.inputs == 0 {
      guard pageIn(terms.id, at: now) else { return false }
      // A failover has cut the log between the turn and the end of its call.
      if let call = table.calls[terms.id], call.row.life == row.life, call.row.lastTurnID != row.id
      {
        cancel(turn, because: "the call of this last turn has not ended", at: now)
        return true
      }
    }
    guard let source = terms.sources.first,
      (table.log.start.sequence..<turn.entry.sequence).contains(source)
    else {
      let reason: String = "the saved state of the call is missing from the queue's log"
      fail(turn, "damaged", reason, at: now)
      return true
    }
    guard let data = table.pieces[source] else {
      if source < table.log.committed { reads.ask(for: source) { .entries([source]) } }
      return false
    }
    terms.sources.removeFirst()
    let piece: QueuePiece = QueuePiece(index: row.inputs, data: data, last: terms.sources.isEmpty)
    row.lastTurnTerms = terms
    row.inputs += 1
    if piece.last { row.state = .waiting }
    write(row, input: piece, at: now)
    return true
  }

  /// Returns the terms for a lease. Without a code the worker only stops the children, so no hook gets a revoked
  /// worker's state.
  func leasedTurn(of row: QueueCall) -> [UInt8] {
    guard var terms = row.lastTurnTerms,
      scheduler.rights.known.table.revokesAuthor(of: row, in: name)
    else { return row.turn }
    terms.code = ""
    return terms.encoded()
  }

  // MARK: the call of a last turn

  /// Precedes each start. A call that opens again with its request has the children and the id that it had before, so it must not
  /// run beside a turn of its earlier life.
  func separateLives(before call: Call, at now: Now) -> Precedence {
    guard fault != .lastTurnOvertaken else { return .none }
    if table.hasOpenLastTurn(call.row) {
      // The turn's end shortens this wait, unless the call has left memory.
      var row: QueueCall = call.row
      let waited: Int64 = call.time(now) - row.createdUnixMs
      row.awaitsLastTurn = true
      row.notBeforeUnixMs = call.time(now) + min(max(waited / 8, 1_000), 30_000)
      write(row, at: now)
      return .pagedIn
    }
    guard call.row.revivals > 0, let terms = call.row.lastTurnTerms else { return .none }
    guard pageIn(terms.id, at: now) else { return .awaitsRead }
    guard let later = table.calls[terms.id]?.row, later.life != call.row.life,
      later.digest == call.row.digest, later.state.isOpen || later.stage(at: 0) == .succeeded
    else { return .none }
    // The reopened call waits for this turn, and has saved nothing that the turn could undo.
    if later.state == .waiting, !later.requiresLastTurn, later.lastTurnID == call.row.id {
      return .none
    }
    cancel(call, because: "the call of this last turn has been opened again", at: now)
    return .pagedIn
  }

  /// Follows the entry with which any call has ended.
  func noteEndOfLastTurn(_ turn: Call, at now: Now) {
    guard let terms = turn.row.lastTurnTerms else { return }
    if terms.isErased { requestScrub(at: now) }
    guard let call = table.calls[terms.id], call.row.state == .waiting, !call.row.isAsking,
      call.row.lastTurnID == turn.row.id, call.row.awaitsLastTurn
    else { return }
    var row: QueueCall = call.row
    row.awaitsLastTurn = false
    row.notBeforeUnixMs = 0
    write(row, at: now)
  }

  /// Returns false if a page has to be read first.
  func pageInWithLastTurn(_ id: [UInt8], at now: Now) -> Bool {
    pageIn(id, at: now) && pageIn(table.calls[id]?.row.lastTurnID ?? [], at: now)
  }

  /// Completes a STATUS, after `pageInWithLastTurn`.
  func addStageOfLastTurn(of call: Call, to status: inout QueueResponse, at now: Now) {
    guard !call.row.state.isOpen, let turn = table.calls[call.row.lastTurnID] else { return }
    let stage: QueueStage = turn.row.stage(at: turn.time(now))
    // Until an earlier life's turn has succeeded, the children of this key may still run.
    if turn.row.life == call.row.life || stage != .succeeded { status.lastTurnStage = stage }
  }

  /// The children of an erased call still have to stop. So an open turn runs, and its end has the log scrubbed again.
  func eraseLastTurn(of call: Call, at now: Now) {
    guard let turn = table.calls[call.row.lastTurnID] else { return }
    guard turn.row.state.isOpen else {
      return cancel(turn, because: "the call of this last turn has been erased", at: now)
    }
    var row: QueueCall = turn.row
    row.lastTurnTerms?.isErased = true
    write(row, holding: turn.holdsUntil, at: now)
  }

  // MARK: children

  /// Leaves the receipt of a cancellation that has overtaken a child, which `submit` then refuses.
  func forestallChild(
    _ id: [UInt8], _ request: RepeatableRequest, of caller: QueueClient, at now: Now
  ) {
    guard exists, !isLane, diskSpace == .enough, !isFull, !lacksMemory(for: caller),
      table.pages.count < PageTable.mostPages,
      (try? meter.admit(QueuePiece(), of: caller.tenant, table.sums)) != nil
    else { return }
    let end: Int64 = now.unixMilliseconds + Self.tombstoneMilliseconds
    var row: QueueCall = QueueCall(
      id: id, tenant: caller.tenant, agent: caller.agent, submission: request.tag, keyed: true,
      createdUnixMs: now.unixMilliseconds)
    row.receipts = [QueueReceipt(tag: request.tag, untilUnixMs: end)]
    write(
      row.tombstone(code: "cancelled", reason: "the call's parent has ended", untilUnixMs: end),
      at: now)
  }
}
