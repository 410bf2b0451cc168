public import Base
internal import Codec
public import P2P
public import TaskMessages

/// What peers say. An envelope is acknowledged once its rows are written, and so is every copy of it: upstream's daemon and ours
/// send until they hear that. Nothing is acknowledged that found no room, or that a later version may understand.
extension TaskEngine {
  /// Takes an envelope from the peer that the connection has proved.
  public mutating func receive(
    _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    guard TaskEngine.isID(envelope.envelopeID), let payload = envelope.payload else {
      counts.refused += 1
      return
    }
    switch payload {
    case .ack(let ack):
      receiveAck(ack.acknowledgedEnvelopeID, envelope, from: peer, at: now, into: &effects)
    case .sendTask(let task): receiveTask(task, envelope, from: peer, at: now, into: &effects)
    case .taskStatusUpdate(let report):
      let isAuth = report.status == .inputRequired && report.authRequired
      receiveReport(
        report.taskID, isAuth ? .authRequired : report.status, report.message, [], envelope,
        from: peer, at: now,
        into: &effects)
    case .taskComplete(let report):
      receiveReport(
        report.taskID, .completed, report.message, report.artifacts, envelope, from: peer, at: now,
        into: &effects)
    case .taskFail(let report):
      receiveReport(
        report.taskID, .failed, report.message ?? TaskEngine.note(report.errorMessage), [],
        envelope, from: peer, at: now, into: &effects)
    case .taskCancel(let cancel):
      receiveCancel(cancel, envelope, from: peer, at: now, into: &effects)
    case .getTask(let question):
      receiveQuestion(question.taskID, envelope, from: peer, at: now, into: &effects)
    case .getTaskResponse(let response):
      receiveNews(response.task, envelope, from: peer, at: now, into: &effects)
    case .streamStart, .streamChunk, .streamEnd:
      receiveStream(envelope, from: peer, at: now, into: &effects)
    }
  }

  // MARK: sending

  /// Acknowledges an envelope. Those of one turn for one peer leave together.
  mutating func acknowledge(
    _ envelope: AnycastEnvelope, to peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    say(
      .ack(AnycastAckPayload(acknowledgedEnvelopeID: envelope.envelopeID)),
      sequence: max(envelope.sequence, 1), to: peer, at: now, into: &effects)
  }

  /// Sends an envelope once, behind others of this turn for the peer. Nobody misses it when it is lost.
  mutating func say(
    _ payload: AnycastEnvelope.Payload, sequence: UInt64 = 0, attempt: UInt32 = 0, to peer: PeerID,
    at now: Now,
    into effects: inout TaskEffects
  ) {
    let bytes = AnycastEnvelope(
      envelopeID: makeID(at: now), type: payload.type, timestamp: TaskEngine.timestamp(now),
      payload: payload, sequence: sequence, attempt: attempt
    ).encoded()
    if let last = effects.mail.indices.last, effects.mail[last].peer == peer,
      effects.mail[last].isWord, bytes.count < TaskMail.wordBytes
    {
      effects.mail[last].envelopes.append(bytes)
    } else {
      effects.mail.append(
        TaskMail(peer: peer, envelopes: [bytes], isWord: bytes.count < TaskMail.wordBytes))
    }
  }

  // MARK: tasks for the own agent

  private mutating func receiveTask(
    _ payload: AnycastSendTaskPayload, _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    // Without an id the envelope's stands for it: a copy then finds its task.
    let taskID = payload.taskID.isEmpty ? envelope.envelopeID : payload.taskID
    guard allows(peer) else {
      refuse(
        taskID, TaskEngine.notAllowed, as: .rejected, envelope, to: peer, at: now, into: &effects)
      return
    }
    let known = records[taskID]
    let isSame = known?.role == .received && known?.peer == peer
    let returns = isSame && known?.isCurrent(envelope) == false
    if graves[taskID] != nil || graves[TaskEngine.grave(taskID, attempt: envelope.attempt)] != nil
      || returns && envelope.attempt < known?.attempt ?? 0
    {
      counts.duplicates += 1
      acknowledge(envelope, to: peer, at: now, into: &effects)
      return
    }
    if known != nil, !returns {
      receiveAnswer(taskID, payload, envelope, from: peer, at: now, into: &effects)
      return
    }
    admit(taskID, payload, envelope, from: peer, at: now, into: &effects)
  }

  static let notAllowed = "the sender is not in the agent's allowed_peers"

  func allows(_ sender: PeerID) -> Bool { settings.allowedPeers?.contains(sender) ?? true }

  /// Takes a new task, or one that returns from another worker.
  private mutating func admit(
    _ taskID: String, _ payload: AnycastSendTaskPayload, _ envelope: AnycastEnvelope,
    from peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    let message = payload.message ?? AnycastMessage()
    let size = message.encodedSize
    guard TaskEngine.isID(taskID), size <= Limits.taskContentBytes,
      payload.contextID.utf8.count + payload.targetSkillID.utf8.count <= Limits.taskLabelBytes
    else {
      let reason = "the task has \(size) bytes, or an id that is not allowed"
      refuse(taskID, reason, envelope, to: peer, at: now, into: &effects)
      return
    }
    guard admits(size, from: peer, at: now, into: &effects) else {
      counts.crowded += 1
      return
    }
    let stamp = TaskEngine.timestamp(now)
    var record = TaskRecord(
      task: AnycastTask(
        taskID: taskID, contextID: payload.contextID, status: .submitted, messages: [message],
        createdAt: stamp, updatedAt: stamp, targetSkillID: payload.targetSkillID,
        originatorPeerID: peer.description),
      role: .received, peer: peer, changedAt: now.wall)
    _ = record.accepts(envelope)
    record.attempt = envelope.attempt
    if let earlier = records[taskID] {
      record.updates = earlier.updates
      record.stream = earlier.stream
      discard(taskID, at: now, into: &effects)
    }
    counts.received += 1
    add(&record, at: now, into: &effects)
    acknowledge(envelope, to: peer, at: now, into: &effects)
  }

  /// Tells a sender that its task ended before it began. Nothing is kept: each copy of the task gets the same word, and the
  /// acknowledgement arrives with it or not at all.
  private mutating func refuse(
    _ taskID: String, _ reason: String, as status: AnycastTaskStatus = .failed,
    _ envelope: AnycastEnvelope, to peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    counts.refused += 1
    var end = AnycastEnvelope.Payload.taskFail(.init(taskID: taskID, errorMessage: reason))
    if status == .rejected {
      end = .taskStatusUpdate(.init(taskID: taskID, status: status, message: Self.note(reason)))
    } else if envelope.sequence == 0 {
      // Upstream's daemon lets no submitted task fail.
      let update = AnycastTaskStatusUpdatePayload(taskID: taskID, status: .working)
      say(.taskStatusUpdate(update), to: peer, at: now, into: &effects)
    }
    say(end, attempt: envelope.attempt, to: peer, at: now, into: &effects)
    acknowledge(envelope, to: peer, at: now, into: &effects)
  }

  /// A task that is known: a copy, the sender's answer to INPUT_REQUIRED, or another peer's id.
  private mutating func receiveAnswer(
    _ taskID: String, _ payload: AnycastSendTaskPayload, _ envelope: AnycastEnvelope,
    from peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    guard var record = records[taskID], record.role == .received, record.peer == peer else {
      refuse(taskID, "the id is another task's", envelope, to: peer, at: now, into: &effects)
      return
    }
    if let message = payload.message, isNew(envelope, to: &record), !record.isEnded {
      guard message.encodedSize <= Limits.taskContentBytes,
        open.share(of: peer).bytes + message.encodedSize <= Limits.tasksBytes / 8
      else {
        counts.crowded += 1
        return
      }
      if record.task.status.awaitsSender { offer(&record, at: now, into: &effects) }
      apply(&record, .working, message, at: now, into: &effects)
    }
    records[taskID] = record
    acknowledge(envelope, to: peer, at: now, into: &effects)
  }

  private mutating func isNew(
    _ envelope: AnycastEnvelope, to record: inout TaskRecord
  ) -> Bool {
    if record.accepts(envelope) || settings.faults.contains(.duplicatesAccepted) { return true }
    counts.duplicates += 1
    return false
  }

  private mutating func receiveCancel(
    _ cancel: AnycastTaskCancelPayload, _ envelope: AnycastEnvelope, from peer: PeerID,
    at now: Now, into effects: inout TaskEffects
  ) {
    if var record = records[cancel.taskID], record.role == .received, record.peer == peer {
      if record.isCurrent(envelope), isNew(envelope, to: &record), !record.isEnded {
        if cancel.ifUnassigned {
          receiveRecall(&record, at: now, into: &effects)
        } else {
          dropLetters(of: &record, at: now, into: &effects)
          apply(&record, .canceled, nil, at: now, into: &effects)
        }
      }
      records[record.id] = record
    } else {
      counts.refused += 1
    }
    acknowledge(envelope, to: peer, at: now, into: &effects)
  }

  // MARK: news of the own agent's tasks

  private mutating func receiveReport(
    _ taskID: String, _ status: AnycastTaskStatus, _ message: AnycastMessage?,
    _ artifacts: [AnycastArtifact], _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    guard var record = records[taskID], record.role == .sent, record.peer == peer,
      record.isCurrent(envelope)
    else {
      counts.refused += 1
      acknowledge(envelope, to: peer, at: now, into: &effects)
      return
    }
    let isNews = isNew(envelope, to: &record)
    // Whoever speaks of a task has it.
    if let first = record.letters.first, taskLetter(of: record)?.tries ?? 0 > 0 {
      dequeueLetter(first, of: &record, into: &effects)
    }
    if isNews, case .taskStatusUpdate(let update)? = envelope.payload,
      receiveAssignment(update.assignment, of: &record, at: now, into: &effects)
    {
      // The task's status is the same as before.
    } else if isNews, !record.isEnded, status.rawValue != 0, status.name != nil,
      TaskRules.allows(record.task.status, status),
      record.task.status != status || message != nil
    {
      take(&record, status, message, artifacts, at: now, into: &effects)
    } else if isNews, record.dialect == .upstream {
      // Only its id tells a late copy from a new report; and that it is upstream's, how long to wait for it.
      keep(record, into: &effects)
    }
    records[taskID] = record
    acknowledge(envelope, to: peer, at: now, into: &effects)
    pump(peer, at: now, into: &effects)
  }

  /// Applies the executor's word. What the agent could not take fails here, with the reason.
  private mutating func take(
    _ record: inout TaskRecord, _ status: AnycastTaskStatus, _ message: AnycastMessage?,
    _ artifacts: [AnycastArtifact], at now: Now, into effects: inout TaskEffects
  ) {
    if TaskRules.isTerminal(status) { dropLetters(of: &record, at: now, into: &effects) }
    let size = (message?.encodedSize ?? 0) + artifacts.reduce(0) { $0 + $1.encodedSize }
    if size <= Limits.taskContentBytes {
      apply(&record, status, message, artifacts, at: now, into: &effects)
    } else if TaskRules.isTerminal(status) {
      let reason = TaskFault.tooLarge("the result", size).description
      apply(&record, .failed, TaskEngine.note(reason), at: now, into: &effects)
    } else {
      apply(&record, status, nil, at: now, into: &effects)
    }
  }

  /// Asks a peer that came back about its open tasks: it may have lost them with its disk, or its word may have been too old to
  /// be sent.
  mutating func askForNews(
    of peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    let asked = open.ids(with: peer).sorted().lazy.compactMap { [records] in records[$0] }
      .filter { $0.role == .sent && $0.dialect == .counted && $0.letters.isEmpty }
    for record in Array(asked.prefix(Limits.taskQuestions)) {
      say(
        .getTask(AnycastGetTaskPayload(taskID: record.id)), attempt: record.attempt, to: peer,
        at: now, into: &effects)
    }
  }

  private mutating func receiveQuestion(
    _ taskID: String, _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    var answer = AnycastTask(taskID: taskID)
    if let record = records[taskID], record.peer == peer, !record.letters.isEmpty {
      // Its letters tell the same, in their order.
      acknowledge(envelope, to: peer, at: now, into: &effects)
      return
    }
    if let record = records[taskID], record.peer == peer {
      answer = TaskEngine.fit(record.task, into: Limits.taskContentBytes)
    }
    var answered = peers[peer]?.answers ?? (bytes: 0, since: now.monotonic)
    if answered.since + .seconds(1) <= now.monotonic { answered = (bytes: 0, since: now.monotonic) }
    answered.bytes += answer.encodedSize
    guard answered.bytes <= Limits.taskAnswerBytes else {
      counts.crowded += 1
      return
    }
    peers[peer]?.answers = answered
    acknowledge(envelope, to: peer, at: now, into: &effects)
    say(
      .getTaskResponse(AnycastGetTaskResponsePayload(task: answer)), attempt: envelope.attempt,
      to: peer, at: now,
      into: &effects)
  }

  /// Ends a task that has ended at the peer, or that it does not know. Everything else comes with its own envelope.
  private mutating func receiveNews(
    _ task: AnycastTask?, _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    acknowledge(envelope, to: peer, at: now, into: &effects)
    guard let task, var record = records[task.taskID], record.role == .sent, record.peer == peer,
      record.isCurrent(envelope), !record.isEnded, record.letters.isEmpty
    else { return }
    if TaskRules.isTerminal(task.status) {
      let isLonger = task.messages.count > record.task.messages.count
      let note = isLonger ? task.messages.last : nil
      take(&record, task.status, note, task.artifacts, at: now, into: &effects)
    } else if task.status.rawValue == 0 {
      let note = TaskEngine.note("the peer does not know the task any more")
      apply(&record, .failed, note, at: now, into: &effects)
    }
    records[task.taskID] = record
  }
}
