internal import Base
internal import Codec
internal import P2P
internal import TaskMessages

/// Artifacts in pieces, received: each stream's envelopes count from 1, and are taken in that order. One that finds the log full
/// is taken, and acknowledged once a subscriber has read on: until then its sender sends no more. Streams live in memory: one
/// whose sender's or receiver's daemon ends is over, and both agents hear of it.
extension TaskEngine {
  mutating func receiveStream(
    _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    guard let (taskID, artifactID, event) = TaskEngine.streamEvent(envelope) else { return }
    guard var record = records[taskID], record.role == .sent, record.peer == peer else {
      receiveRefusal(taskID, artifactID, envelope, from: peer, into: &effects)
      acknowledge(envelope, to: peer, at: now, into: &effects)
      return
    }
    defer { records[taskID] = record }
    let isStart = if case .streamStart? = event.event { true } else { false }
    if record.stream.incoming[artifactID] == nil, isStart, envelope.sequence == 1 {
      if record.stream.incoming.count >= Limits.taskStreams {
        record.stream.incoming = record.stream.incoming.filter { !$0.value.isOver }
      }
      if record.stream.incoming.count < Limits.taskStreams {
        record.stream.incoming[artifactID] = .init(movedAt: now.monotonic)
      }
    }
    guard var stream = record.stream.incoming[artifactID],
      event.encodedSize <= 2 * Limits.taskChunkBytes
    else {
      refuse(taskID, artifactID, to: peer, at: now, into: &effects)
      acknowledge(envelope, to: peer, at: now, into: &effects)
      return
    }
    if envelope.sequence <= stream.acknowledged || stream.isOver {
      acknowledge(envelope, to: peer, at: now, into: &effects)
      return
    }
    guard envelope.sequence == stream.taken + 1 else {
      // A copy: its sender waits for an acknowledgement that was held back.
      release(&record, at: now, into: &effects)
      return
    }
    counts.chunks += 1
    stream.taken += 1
    stream.movedAt = now.monotonic
    // The piece itself stands in the log.
    stream.lastEnvelope = AnycastEnvelope(
      envelopeID: envelope.envelopeID, sequence: envelope.sequence)
    if case .streamEnd? = event.event { stream.isOver = true }
    record.stream.incoming[artifactID] = stream
    streaming.insert(taskID)
    append(event, to: &record, into: &effects)
    release(&record, at: now, into: &effects)
    expect(at: now.monotonic + .seconds(Limits.taskStreamStillSeconds))
  }

  private static func streamEvent(
    _ envelope: AnycastEnvelope
  ) -> (taskID: String, artifactID: String, event: AnycastSubscribeTaskStreamResponse)? {
    switch envelope.payload {
    case .streamStart(let start)?:
      (start.taskID, start.artifactID, .init(event: .streamStart(start)))
    case .streamChunk(let chunk)?:
      (chunk.taskID, chunk.artifactID, .init(event: .streamChunk(chunk)))
    case .streamEnd(let end)?: (end.taskID, end.artifactID, .init(event: .streamEnd(end)))
    default: nil
    }
  }

  mutating func append(
    _ event: AnycastSubscribeTaskStreamResponse, to record: inout TaskRecord,
    into effects: inout TaskEffects
  ) {
    streamBytes += record.stream.append(event)
    effects.wakes += record.stream.watchers.map { TaskSubscription(number: $0) }
  }

  private func isCrowded(_ record: TaskRecord) -> Bool {
    record.stream.isFull || streamBytes >= Limits.taskStreamsBytes
  }

  /// Acknowledges what was held back, if there is room again.
  private mutating func release(
    _ record: inout TaskRecord, at now: Now, into effects: inout TaskEffects
  ) {
    guard let peer = record.peer, !isCrowded(record) else { return }
    for (id, stream) in record.stream.incoming where stream.taken > stream.acknowledged {
      record.stream.incoming[id]?.acknowledged = stream.taken
      record.stream.incoming[id]?.movedAt = now.monotonic
      acknowledge(stream.lastEnvelope, to: peer, at: now, into: &effects)
    }
  }

  /// Forgets pieces that all subscribers have read, when others need the room.
  mutating func trimStream(
    of taskID: String, at now: Now, into effects: inout TaskEffects
  ) {
    guard var record = records[taskID] else { return }
    let next = record.stream.watchers.compactMap { number -> Int? in
      if case .stream(_, let next)? = subscriptions[number] { next } else { nil }
    }
    streamBytes -= record.stream.forget(before: next.min() ?? record.stream.first)
    release(&record, at: now, into: &effects)
    records[taskID] = record
    if record.role != .sent { wakeSendings(of: taskID, at: now, into: &effects) }
  }

  /// Tells a sender that its stream is over, without keeping that: it hears it again if it goes on.
  private mutating func refuse(
    _ taskID: String, _ artifactID: String, to peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    counts.refused += 1
    say(
      .streamEnd(AnycastStreamEnd(taskID: taskID, artifactID: artifactID, reason: .error)),
      to: peer, at: now, into: &effects)
  }

  // MARK: time

  mutating func tickStreams(at now: Now, into effects: inout TaskEffects) {
    let still = Interval.seconds(Limits.taskStreamStillSeconds)
    for id in streaming.sorted() {
      guard var record = records[id], let peer = record.peer, record.stream.isOpen else {
        streaming.remove(id)
        continue
      }
      // Room may have come from the streams of other tasks.
      release(&record, at: now, into: &effects)
      let isAlone = record.isEnded || peers[peer]?.isConnected != true
      for (artifactID, stream) in record.stream.incoming where !stream.isOver {
        expect(at: max(stream.movedAt, now.monotonic) + still)
        guard isAlone || stream.taken > stream.acknowledged, stream.movedAt + still <= now.monotonic
        else { continue }
        record.stream.incoming[artifactID]?.isOver = true
        let end = AnycastStreamEnd(taskID: id, artifactID: artifactID, reason: .error)
        append(.init(event: .streamEnd(end)), to: &record, into: &effects)
        refuse(id, artifactID, to: peer, at: now, into: &effects)
      }
      records[id] = record
    }
    tickSendings(at: now, into: &effects)
  }

  /// Frees the pieces of tasks that ended some minutes ago and that nobody reads; when others need the room, all that nobody has
  /// read for half a minute, the oldest first.
  mutating func forgetStreams(at now: Now) {
    let unread = records.values.filter { record in
      record.stream.bytes > 0 && record.stream.watchers.isEmpty && !record.stream.isOpen
        && (record.isEnded || !record.stream.incoming.isEmpty)
    }
    let pause = Interval.seconds(Limits.taskStreamStillSeconds / 2)
    for record in unread.sorted(by: { ($0.changedAt, $0.id) < ($1.changedAt, $1.id) }) {
      let isLeft =
        record.isEnded
        ? record.changedAt + pause < now.wall
        : record.stream.incoming.values.allSatisfy { $0.movedAt + pause < now.monotonic }
      let isOld =
        record.isEnded
        && record.changedAt + .seconds(Limits.taskStreamRetentionSeconds) < now.wall
      if isOld || (isLeft && streamBytes >= Limits.taskStreamsBytes / 2) {
        forgetStream(of: record.id)
      }
    }
  }

  /// Frees a task's pieces. A subscriber who comes while the task goes on finds that they are lost.
  private mutating func forgetStream(of taskID: String) {
    guard var record = records[taskID] else { return }
    streamBytes -= record.stream.removeAll()
    if !record.isEnded {
      for artifactID in record.stream.incoming.keys.sorted() {
        let end = AnycastStreamEnd(taskID: taskID, artifactID: artifactID, reason: .error)
        streamBytes += record.stream.append(.init(event: .streamEnd(end)))
      }
      record.stream.incoming = [:]
    }
    records[taskID] = record
  }
}
