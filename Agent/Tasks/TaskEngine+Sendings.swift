public import Base
internal import Codec
internal import P2P
public import TaskMessages

/// How the agent's call goes on that sends an artifact in pieces.
public enum TaskSendingState: Equatable, Sendable {
  /// It can take more from the agent.
  case ready
  /// The host reads no further from the agent, until the engine names the call in `TaskEffects.sendings`.
  case full
  /// The receiver has all of it.
  case done
  case failed(TaskFault)
}

/// An artifact that the agent sends in pieces.
struct Sending: Sendable {
  struct Piece: Sendable {
    var sequence: UInt64
    var envelopeID: String
    var envelope: [UInt8]
  }
  var taskID: String
  var artifactID: String
  /// nil: the subscribers are here.
  var peer: PeerID?
  var pieces: [Piece] = []
  var bytes = 0
  /// The first of them, sent in one go: the next leave once these have arrived.
  var underWay = 0
  var sequence: UInt64 = 0
  var tries = 0
  var dueAt = Instant.distantFuture
  var movedAt: Instant
  var isClosed = false
  /// The agent's call is over.
  var isOrphan = false
  var fault: TaskFault?
}

extension TaskEngine {
  // MARK: the agent's call

  /// Begins to stream an artifact to the task's sender. End the call with `endSending`, however it ends.
  public mutating func openStream(
    _ start: AnycastStreamStart, at now: Now, into effects: inout TaskEffects
  ) throws(TaskFault) -> TaskSending {
    guard let record = records[start.taskID] else { throw .unknown(start.taskID) }
    guard record.role != .sent else {
      throw TaskFault(.failedPrecondition, "the task is done by another agent")
    }
    guard !record.isEnded else {
      throw TaskFault(.failedPrecondition, "the task is \(record.task.status)")
    }
    guard record.dialect != .upstream else {
      throw TaskFault(
        .failedPrecondition,
        "the sender's daemon accepts no streams: complete the task with the artifact")
    }
    guard start.encodedSize <= Limits.taskChunkBytes else {
      throw .tooLarge("the start", start.encodedSize)
    }
    guard sendings.count < Limits.taskSendings,
      !sendings.values.contains(where: {
        $0.taskID == start.taskID && $0.artifactID == start.artifactID && $0.fault == nil
      })
    else {
      throw TaskFault(.resourceExhausted, "the artifact is being sent, or too many others are")
    }
    let number = makeNumber()
    sendings[number] = Sending(
      taskID: start.taskID, artifactID: start.artifactID, peer: record.peer, movedAt: now.monotonic)
    push(.streamStart(start), .init(event: .streamStart(start)), number, at: now, into: &effects)
    return TaskSending(number: number)
  }

  public mutating func send(
    _ chunk: AnycastStreamChunk, in sending: TaskSending, at now: Now,
    into effects: inout TaskEffects
  ) throws(TaskFault) {
    guard let state = sendings[sending.number], !state.isClosed else {
      throw TaskFault(.failedPrecondition, "the stream is closed")
    }
    if let fault = state.fault { throw fault }
    guard chunk.data.count <= Limits.taskChunkBytes else {
      throw TaskFault(
        .resourceExhausted,
        "a chunk of \(chunk.data.count) bytes; at most \(Limits.taskChunkBytes) are taken")
    }
    var chunk = chunk
    chunk.taskID = state.taskID
    chunk.artifactID = state.artifactID
    push(
      .streamChunk(chunk), .init(event: .streamChunk(chunk)), sending.number, at: now,
      into: &effects)
  }

  /// The agent has sent all, or gives up. The call is answered when the state is `done` or `failed`.
  public mutating func close(
    _ sending: TaskSending, _ reason: AnycastStreamEndReason, at now: Now,
    into effects: inout TaskEffects
  ) {
    guard let state = sendings[sending.number], !state.isClosed, state.fault == nil else { return }
    let end = AnycastStreamEnd(
      taskID: state.taskID, artifactID: state.artifactID, reason: reason)
    push(.streamEnd(end), .init(event: .streamEnd(end)), sending.number, at: now, into: &effects)
    sendings[sending.number]?.isClosed = true
  }

  public func state(of sending: TaskSending) -> TaskSendingState {
    guard let state = sendings[sending.number] else { return .done }
    if let fault = state.fault { return .failed(fault) }
    if state.isClosed, state.pieces.isEmpty { return .done }
    if state.bytes >= Limits.taskStreamBytesUnderWay * 2 { return .full }
    if state.peer == nil, records[state.taskID]?.stream.isFull == true { return .full }
    return .ready
  }

  /// The agent's call is over: answered, or broken off. An open stream ends as canceled; its last pieces still leave.
  public mutating func endSending(
    _ sending: TaskSending, at now: Now, into effects: inout TaskEffects
  ) {
    close(sending, .canceled, at: now, into: &effects)
    if state(of: sending) == .done || sendings[sending.number]?.fault != nil {
      drop(sending.number)
    } else {
      sendings[sending.number]?.isOrphan = true
    }
  }

  // MARK: pieces on their way

  private mutating func push(
    _ payload: AnycastEnvelope.Payload, _ event: AnycastSubscribeTaskStreamResponse,
    _ number: UInt64, at now: Now, into effects: inout TaskEffects
  ) {
    guard var sending = sendings[number], var record = records[sending.taskID] else { return }
    counts.chunks += 1
    if sending.peer == nil || !record.stream.watchers.isEmpty {
      append(event, to: &record, into: &effects)
      records[sending.taskID] = record
    }
    guard sending.peer != nil else {
      sendings[number]?.movedAt = now.monotonic
      expect(at: now.monotonic + .seconds(Limits.taskStreamStillSeconds))
      return
    }
    sending.sequence += 1
    let envelope = AnycastEnvelope(
      envelopeID: makeID(at: now), type: payload.type, timestamp: TaskEngine.timestamp(now),
      payload: payload, sequence: sending.sequence)
    let piece = Sending.Piece(
      sequence: sending.sequence, envelopeID: envelope.envelopeID, envelope: envelope.encoded())
    if sending.pieces.isEmpty { sending.movedAt = now.monotonic }
    sending.pieces.append(piece)
    sending.bytes += piece.envelope.count
    streamEnvelopes[piece.envelopeID] = number
    sendings[number] = sending
    if sending.underWay == 0 { sendPieces(number, at: now, into: &effects) }
  }

  /// Sends the first pieces, as one stream: only so they arrive in order.
  private mutating func sendPieces(
    _ number: UInt64, at now: Now, into effects: inout TaskEffects
  ) {
    guard var sending = sendings[number], let peer = sending.peer, !sending.pieces.isEmpty else {
      return
    }
    defer { sendings[number] = sending }
    if sending.underWay == 0 {
      var bytes = 0
      while sending.underWay < sending.pieces.count,
        sending.underWay == 0 || bytes < Limits.taskStreamBytesUnderWay
      {
        bytes += sending.pieces[sending.underWay].envelope.count
        sending.underWay += 1
      }
    }
    let envelopes = sending.pieces.prefix(sending.underWay).map(\.envelope)
    let bytes = envelopes.reduce(0) { $0 + $1.count }
    sending.dueAt = now.monotonic + TaskEngine.pause(after: sending.tries, bytes: bytes)
    sending.tries += 1
    expect(at: sending.dueAt)
    effects.mail.append(TaskMail(peer: peer, envelopes: envelopes))
  }

  /// An acknowledgement stands for all envelopes up to its own.
  mutating func receiveStreamAck(
    _ envelopeID: String, _ sequence: UInt64, from peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    guard let number = streamEnvelopes[envelopeID], var sending = sendings[number],
      sending.peer == peer,
      let last = sending.pieces.firstIndex(where: { $0.envelopeID == envelopeID })
    else { return }
    for piece in sending.pieces.prefix(last + 1) {
      streamEnvelopes[piece.envelopeID] = nil
      sending.bytes -= piece.envelope.count
    }
    sending.pieces.removeFirst(last + 1)
    sending.underWay = max(sending.underWay - last - 1, 0)
    sending.tries = 0
    sending.movedAt = now.monotonic
    sendings[number] = sending
    if sending.underWay == 0 { sendPieces(number, at: now, into: &effects) }
    finish(number, into: &effects)
  }

  /// Tells the host that a call can go on, or frees it when nobody waits for it.
  private mutating func finish(_ number: UInt64, into effects: inout TaskEffects) {
    guard let sending = sendings[number] else { return }
    if !sending.isOrphan {
      effects.sendings.append(TaskSending(number: number))
    } else if sending.fault != nil || sending.pieces.isEmpty {
      drop(number)
    }
  }

  private mutating func drop(_ number: UInt64) {
    guard let sending = sendings.removeValue(forKey: number) else { return }
    for piece in sending.pieces { streamEnvelopes[piece.envelopeID] = nil }
  }

  private mutating func fail(
    _ number: UInt64, _ fault: TaskFault, into effects: inout TaskEffects
  ) {
    guard var sending = sendings[number], sending.fault == nil else { return }
    for piece in sending.pieces { streamEnvelopes[piece.envelopeID] = nil }
    sending.pieces = []
    sending.bytes = 0
    sending.underWay = 0
    sending.fault = fault
    sendings[number] = sending
    finish(number, into: &effects)
  }

  /// A subscriber has read on.
  mutating func wakeSendings(of taskID: String, at now: Now, into effects: inout TaskEffects) {
    for (number, sending) in sendings where sending.taskID == taskID && !sending.isOrphan {
      if sending.peer == nil { sendings[number]?.movedAt = now.monotonic }
      effects.sendings.append(TaskSending(number: number))
    }
  }

  /// The receiver ends a stream that it does not take.
  mutating func receiveRefusal(
    _ taskID: String, _ artifactID: String, _ envelope: AnycastEnvelope, from peer: PeerID,
    into effects: inout TaskEffects
  ) {
    counts.refused += 1
    guard case .streamEnd? = envelope.payload else { return }
    let match = sendings.first {
      $0.value.taskID == taskID && $0.value.artifactID == artifactID && $0.value.peer == peer
    }
    guard let number = match?.key else { return }
    fail(
      number, TaskFault(.failedPrecondition, "the receiver does not read the stream"),
      into: &effects)
  }

  /// Sends at once what the lost connection may have swallowed.
  mutating func resumeSendings(
    to peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    for number in sendings.keys.sorted() where sendings[number]?.peer == peer {
      sendPieces(number, at: now, into: &effects)
    }
  }

  /// Ends a stream for subscribers of this daemon once nobody has read for a minute.
  private mutating func endUnread(
    _ number: UInt64, at now: Now, into effects: inout TaskEffects
  ) {
    guard let sending = sendings[number], !sending.isClosed, sending.fault == nil,
      var record = records[sending.taskID], record.stream.isFull
    else { return }
    let end = sending.movedAt + .seconds(Limits.taskStreamStillSeconds)
    if end > now.monotonic { return expect(at: end) }
    let word = AnycastStreamEnd(
      taskID: sending.taskID, artifactID: sending.artifactID, reason: .error)
    append(.init(event: .streamEnd(word)), to: &record, into: &effects)
    records[record.id] = record
    fail(number, TaskFault(.aborted, "nobody reads the stream"), into: &effects)
  }

  mutating func tickSendings(at now: Now, into effects: inout TaskEffects) {
    let still = Interval.seconds(2 * Limits.taskStreamStillSeconds)
    for number in sendings.keys.sorted() {
      if sendings[number]?.peer == nil { endUnread(number, at: now, into: &effects) }
      guard let sending = sendings[number], !sending.pieces.isEmpty else { continue }
      if sending.movedAt + still <= now.monotonic {
        fail(number, TaskFault(.aborted, "the receiver accepts no more"), into: &effects)
      } else if sending.dueAt <= now.monotonic {
        sendPieces(number, at: now, into: &effects)
      } else {
        expect(at: sending.dueAt)
      }
    }
  }
}
