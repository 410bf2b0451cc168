internal import Base
internal import Codec
internal import TaskMessages
internal import WellKnownMessages

/// How tasks begin, change, wait for an agent, and are forgotten.
extension TaskEngine {
  /// Takes a new task in.
  mutating func add(_ record: inout TaskRecord, into effects: inout TaskEffects) {
    if record.isOurs { offer(&record, into: &effects) }
    if record.role == .received, let peer = record.peer {
      peers[peer, default: TaskPeer()].tasks += 1
    }
    recount(&record)
    keep(record, messages: true, into: &effects)
    records[record.id] = record
    expect(at: sweepAt)
  }

  /// Changes a task, here and for its subscribers, and keeps the change. The caller stores the record.
  mutating func apply(
    _ record: inout TaskRecord, _ status: AnycastTaskStatus, _ message: AnycastMessage?,
    _ artifacts: [AnycastArtifact] = [], at now: Now, into effects: inout TaskEffects
  ) {
    record.task.status = status
    record.task.updatedAt = TaskEngine.timestamp(now)
    record.changedAt = now.wall
    record.hasNote = message != nil
    if let message { record.append(message) }
    if !artifacts.isEmpty { record.task.artifacts = artifacts }
    if message != nil || !artifacts.isEmpty { recount(&record) }
    record.updates.append(
      AnycastSubscribeTaskUpdatesResponse(
        taskID: record.id, status: status, message: message, artifacts: record.task.artifacts))
    effects.wakes += record.updates.watchers.map { TaskSubscription(number: $0) }
    if record.isEnded { end(&record, at: now, into: &effects) }
    keep(record, messages: message != nil, artifacts: !artifacts.isEmpty, into: &effects)
  }

  private mutating func end(
    _ record: inout TaskRecord, at now: Now, into effects: inout TaskEffects
  ) {
    leaveInbox(&record)
    if let made = record.task.createdAt {
      let start = Instant(nanoseconds: made.seconds &* 1_000_000_000 &+ Int64(made.nanos))
      effects.endings.append(
        TaskEnding(isReceived: record.role == .received, duration: now.wall - start))
    }
    counts.ended[record.task.status, default: 0] += 1
    if record.role == .received, let peer = record.peer {
      peers[peer]?.tasks -= 1
      peers[peer]?.taskBytes -= record.contentBytes
      dropIdle(peer)
    }
    effects.wakes += record.stream.watchers.map { TaskSubscription(number: $0) }
    ended.append((at: now.wall, taskID: record.id))
    endedBytes += record.contentBytes
    forgetEnded(but: record.id, at: now, into: &effects)
  }

  /// Measures the content again, after a change.
  func size(of record: TaskRecord) -> Int {
    record.task.messages.reduce(0) { $0 + $1.encodedSize }
      + record.task.artifacts.reduce(0) { $0 + $1.encodedSize }
  }

  private mutating func recount(_ record: inout TaskRecord) {
    let grown = size(of: record) - record.contentBytes
    record.contentBytes += grown
    bytes += grown
    if record.role == .received, let peer = record.peer {
      peers[peer]?.taskBytes += grown
    }
  }

  // MARK: the inbox

  /// Puts the task at the end of the line for agents.
  mutating func offer(_ record: inout TaskRecord, into effects: inout TaskEffects) {
    leaveInbox(&record)
    lastPlace += 1
    record.place = lastPlace
    inbox.append((place: lastPlace, taskID: record.id))
    effects.wakes += takers.sorted().map { TaskSubscription(number: $0) }
  }

  mutating func leaveInbox(_ record: inout TaskRecord) {
    if record.place == 0 { return }
    let at = firstInbox(from: record.place)
    if at < inbox.count, inbox[at].place == record.place { inbox.remove(at: at) }
    record.place = 0
  }

  /// Index of the first task in the inbox whose place is at least this.
  func firstInbox(from place: UInt64) -> Int {
    inbox.indices.partitionPoint { inbox[$0].place >= place }
  }

  // MARK: forgetting

  /// Forgets ended tasks over the bounds, the oldest first. Those with subscribers, or mail for a peer, stay; so do those of the
  /// last minute, as agents subscribe late, unless open tasks need their room.
  mutating func forgetEnded(
    but newest: String? = nil, at now: Now, into effects: inout TaskEffects
  ) {
    let old = now.wall.nanoseconds - Interval.seconds(Limits.tasksEndedSeconds).nanoseconds
    let recent = now.wall.nanoseconds - Interval.minutes(1).nanoseconds
    var index = 0
    while index < ended.count,
      ended[index].at.nanoseconds < recent || bytes > Limits.tasksBytes / 2,
      ended[index].at.nanoseconds < old || ended.count > Limits.tasksEnded
        || endedBytes > Limits.tasksEndedBytes
    {
      let taskID = ended[index].taskID
      guard taskID != newest, let record = records[taskID], record.letters.isEmpty,
        record.updates.watchers.isEmpty, record.stream.watchers.isEmpty
      else {
        index += 1
        continue
      }
      ended.remove(at: index)
      forget(record, at: now, into: &effects)
    }
  }

  private mutating func forget(
    _ record: TaskRecord, at now: Now, into effects: inout TaskEffects
  ) {
    endedBytes -= record.contentBytes
    bytes -= record.contentBytes
    streamBytes -= record.stream.bytes
    records[record.id] = nil
    for name in RowName.all(of: record.id) { effects.delete(name) }
    if record.role == .received {
      graves[record.id] = now.wall
      graveLine.append(record.id)
      effects.put(RowName.grave(record.id), bigEndianBytes(now.wall.nanoseconds))
      forgetGraves(at: now, into: &effects)
    }
  }

  /// A peer may send a task again for as long as its letters live; an hour more for clocks.
  mutating func forgetGraves(at now: Now, into effects: inout TaskEffects) {
    let life = Interval.seconds(Limits.taskLetterSeconds + 3_600)
    var count = 0
    while count < graveLine.count,
      graveLine.count - count > Limits.taskGraves
        || (graves[graveLine[count]] ?? .zero) + life < now.wall
    {
      graves[graveLine[count]] = nil
      effects.delete(RowName.grave(graveLine[count]))
      count += 1
    }
    graveLine.removeFirst(count)
  }
}
