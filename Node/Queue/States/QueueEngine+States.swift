import Base
import CallRules
import ChannelMessages
import Rights

// A saved state preserves the result so far. A question is a saved state and a wait (docs/specification/parked-calls.md).
//
// A parked call is a waiting call whose delay ends at its deadline. So it is paged out with the delayed calls, holds its
// group, and is no backlog. The answer ends the delay, and the call keeps its place in its caller's order. A question ends
// its lease like an uncounted retry, and counts as a success of the worker. A job that times out while it asks keeps its
// question, and asks again after an operator's retry.
//
// States, questions and answers count in the queue's bytes, and in a partner's share of them. The daily quota counts an
// answer like a piece of a request, and states and questions only for calls of the skill's own tenant. On a nearly full
// disk, a state may exceed the request and the earlier state by 4 KiB, and a larger one makes its call a dead letter. An
// answer of up to 4 KiB is always stored.
//
// A lane stores states, and takes no questions. A state does not move with its call, so a closed or draining lane keeps such
// a call. If the lane is lost, the skill gets a `rate` or `max_running`, or the caller recalls the call, the call begins again
// in the main queue without its state.
extension QueueEngine {
  // MARK: workers

  /// Stores the lease's next piece, which belongs to a state. The entry of the last piece replaces the earlier state.
  func save(
    _ piece: QueuePiece, _ part: StatePart, of call: Call, _ worker: Worker, at now: Now
  ) throws(Fault) {
    if call.row.isLastTurn { throw Fault(.badRequest, "a last turn has no state of its own") }
    try makeSpace(for: piece, of: call, at: now)
    var row: QueueCall = call.row
    let stored: QueuePiece = QueuePiece(index: row.draftPieces, data: piece.data)
    try admit(stored, bytes: 0, of: name.tenant)
    row.progress = []
    row.rolePieces &+= 1
    meter.noteResult(stored, for: row.tenant)
    if part != .inner, let party = workerParties.all[worker.id] { row.addAuthor(party) }
    if case .question(let question, let staysWithWorker) = part {
      guard row.draftPieces > 0, !isLane else {
        throw Fault(.badRequest, "a question requires a state before it, and the main queue")
      }
      row.commitDraft(endedBy: piece, outputCost: call.output.cost, question: question)
      if staysWithWorker { row.address = worker.address }
      return ask(stored, for: piece.lapseMs, of: call, as: row, worker, at: now)
    }
    guard row.draftPieces < Limits.queueStatePieces else {
      throw Fault(.tooLarge, "a saved state has at most \(Limits.queueStatePieces) pieces")
    }
    row.draftPieces += 1
    if part == .last {
      row.commitDraft(endedBy: piece, outputCost: call.output.cost, question: nil)
    }
    write(QueueEntry(stored, part == .last ? .saved : .draft, of: row), at: now)
  }

  /// Ends the lease and parks the call, in the entry that completes the state.
  private func ask(
    _ question: QueuePiece, for milliseconds: UInt32, of call: Call, as leased: QueueCall,
    _ worker: Worker, at now: Now
  ) {
    let end: LeaseEnd = .retry(pause: .seconds(0), counts: false)
    guard
      var row = leased.waitingAgain(
        after: end, QueueCall.askedReason, table.config, time: call.time(now))
    else { invariantFailure("a question uses up an attempt") }
    let lapse: Int64 = row.questionLapses ? call.time(now) + Int64(milliseconds) : .max
    row.notBeforeUnixMs = min(row.untilUnixMs, lapse)
    // The scheduler avoids a call's last worker, and this one has not failed.
    row.worker = 0
    table.preserveAttempt(of: call, in: &row)
    // The question is about the parts so far, also if the next attempt replaces them.
    row.keepUnsavedOutput(of: call.row)
    if !call.refusedBy.isEmpty { route(call, to: worker, at: now) }
    scheduler.noteAnswer(to: call, hasFailed: false, at: now.monotonic)
    unfollow(call) { $0.side == .input }
    write(QueueEntry(question, .saved, of: row), at: now)
    noteChange(of: call, holding: nil, at: now)
    history.noteQuestion(of: call, &totals, at: now)
  }

  /// Ends the wait for a question whose original, in a child, has expired. The worker gets an answer that has only the name.
  func closeQuestion(of call: Call, at now: Now) {
    var row: QueueCall = call.row
    let name: QueuePiece = QueuePiece(
      index: row.statePieces + 1, data: bigEndianBytes(row.question))
    row.acceptAnswer(tag: row.answerTag, time: call.time(now))
    row.reason = "the question has closed, as the child that has asked it has ended"
    write(QueueEntry(name, .saved, of: row), at: now)
    noteChange(of: call, holding: nil, at: now)
    history.noteAnswer(to: call, at: now)
  }

  // MARK: callers

  /// Answers a caller's ANSWER.
  func receiveAnswer(
    _ piece: QueuePiece, _ label: [UInt8], to question: UInt64, of callID: [UInt8],
    _ request: RepeatableRequest,
    from id: UInt64,
    at now: Now
  ) {
    let tag: UInt64 = request.tag
    var refusal: (code: String, reason: String) = (
      "question_closed", "the question has another answer, or its call has ended"
    )
    do throws(Fault) {
      let caller: QueueClient = clients[id]!.identity
      if try answer(question, of: callID, with: piece, label, request, by: caller, at: now) {
        return sendStored(1, after: piece, tag: tag, to: id, isAwaited: true, at: now)
      }
    } catch {
      refusal = (error.code.rawValue, error.detail)
    }
    // The commit proves that no newer owner has the question.
    write(QueueEntry(), at: now)
    sendEnded(tag, refusal.code, refusal.reason, to: id, frees: piece.cost)
  }

  /// Returns false if the question is not open. A repetition of an accepted answer succeeds, whatever has happened since.
  private func answer(
    _ question: UInt64, of callID: [UInt8], with piece: QueuePiece, _ label: [UInt8],
    _ request: RepeatableRequest,
    by caller: QueueClient,
    at now: Now
  ) throws(Fault) -> Bool {
    let tag: UInt64 = request.tag
    guard let call = table.calls[callID], caller.owns(call.row), call.row.isVisible(to: tag) else {
      throw Fault(.notFound, "the queue does not have the call")
    }
    if call.row.answerTag == tag || call.row.receipt(tag) != nil { return true }
    if caller.party.hasExpired(atUnix: now.unixSeconds) {
      throw Ruling.expired(atUnix: caller.party.expiresUnix).fault(
        for: caller.party, skill: name.main.description)
    }
    cancelIfWithdrawn(call, at: now)
    // The call's timer may be late.
    if call.row.isAsking { expire(call, at: now) }
    guard call.row.isAsking, call.row.question == question || fault == .answersAnyQuestion else {
      return false
    }
    // A small answer lets a call end, which frees space.
    guard diskSpace == .enough || piece.data.count <= DiskSpace.resultSlackBytes else {
      throw Fault(.diskFull, "the node of queue \(name) has no space for the answer")
    }
    var row: QueueCall = call.row
    let stored: QueuePiece = QueuePiece(index: row.statePieces + 1, data: piece.data)
    if piece.data.count > DiskSpace.resultSlackBytes { try admit(stored, bytes: 0, of: row.tenant) }
    try meter.admit(stored, of: row.tenant, table.sums)
    row.acceptAnswer(tag: tag, label: label, time: call.time(now))
    call.addReceipt(tag, lasting: request.milliseconds, to: &row, at: now)
    write(QueueEntry(stored, .saved, of: row), at: now)
    noteChange(of: call, holding: nil, at: now)
    history.noteAnswer(to: call, at: now)
    return true
  }

  /// Sends the open question to a reader that has the result so far.
  func sendQuestion(of call: Call, to cursor: inout Call.Cursor) {
    guard cursor.askingStart != call.row.askingStart, cursor.next >= call.output.count,
      clients[cursor.client]!.features.hasQuestions,
      let piece = takePiece(call.questionSource, as: 0, of: call, for: cursor.client)
    else { return }
    cursor.askingStart = call.row.askingStart
    var response: QueueResponse = QueueResponse(
      kind: .question, tag: cursor.tag, piece: piece, lease: cursor.shownLease)
    response.state(laterDigest: call.row.laterDigest)
    emit(.send(response, to: cursor.client))
  }

  /// Returns false if a caller's request has to wait: for a page, for its group, or for the question and the credit that a
  /// STATUS needs.
  func prepare(_ request: QueueRequest, from id: UInt64, at now: Now) -> Bool {
    let needsLastTurn: Bool = request.kind == .status || request.kind == .erase
    guard needsLastTurn ? pageInWithLastTurn(request.id, at: now) : pageIn(request.id, at: now),
      !awaitsRefusal(request, from: id, at: now)
    else { return false }
    guard request.kind == .status, let call = table.calls[request.id], call.row.isAsking,
      let client = clients[id], client.features.hasQuestions, client.identity.owns(call.row),
      !heldRequests.hasEnded(id)
    else { return true }
    guard client.credit > 0 else { return false }
    if cachedPiece(call.row.questionIndex, .saved, of: call) != nil { return true }
    readPieces(from: call.row.questionIndex, .saved, of: call)
    return false
  }

  /// Completes the STATUS of an asking call, after `prepare`.
  func addQuestion(of call: Call, to status: inout QueueResponse, for id: UInt64) {
    guard clients[id]!.features.hasQuestions else { return status.stage = .delayed }
    status.piece = pieceToSend(call.questionSource, as: 0, of: call)
    clients[id]!.credit -= status.piece?.cost ?? 0
  }
}
