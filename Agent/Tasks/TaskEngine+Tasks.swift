internal import Base
internal import Codec
internal import TaskMessages
internal import WellKnownMessages

/// How tasks begin, change, wait for an agent, and are forgotten.
extension TaskEngine {
  /// Takes a new task in.
  mutating func add(_ record: inout TaskRecord, at now: Now, into effects: inout TaskEffects) {
    record.heardAt = now.wall
    if record.isOurs { offer(&record, at: now, into: &effects) }
    recount(&record)
    open.update(record)
    keep(record, messages: true, into: &effects)
    records[record.id] = record
    if let peer = record.peer, peers[peer]?.isConnected != true, record.letters.isEmpty {
      pump(peer, at: now, into: &effects)
    }
    watchStart(of: record, at: now)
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
    record.heardAt = now.wall
    record.isUnassigned = false
    record.hasNote = message != nil
    if let message { record.append(message) }
    if !artifacts.isEmpty { record.task.artifacts = artifacts }
    if message != nil || !artifacts.isEmpty { recount(&record) }
    open.update(record)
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
    agents.setHolders([], of: &record)
    if let peer = record.peer { dropIdle(peer) }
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
  }

  // MARK: the inbox

  /// Puts the task at the end of the line for agents.
  mutating func offer(_ record: inout TaskRecord, at now: Now, into effects: inout TaskEffects) {
    leaveInbox(&record)
    if hasNewAgent { assignWaiting(at: now, into: &effects) }
    lastPlace += 1
    record.place = lastPlace
    inbox.append((place: lastPlace, taskID: record.id))
    effects.wakes += tools.sorted().map { TaskSubscription(number: $0) }
    assign(&record, at: now, into: &effects)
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
    while let (at, taskID) = ended.first, taskID != newest,
      at.nanoseconds < recent || bytes > Limits.tasksBytes / 2,
      at.nanoseconds < old || ended.count > Limits.tasksEnded || endedBytes > Limits.tasksEndedBytes
    {
      ended.pop()
      guard let record = records[taskID], record.isEnded, record.changedAt == at else { continue }
      if lingering.contains(taskID) { continue }
      endedBytes -= record.contentBytes
      if !forget(record, at: now, into: &effects) { lingering.insert(taskID) }
    }
  }

  /// Forgets the ended tasks whose subscribers or mail had kept them.
  mutating func forgetLingering(at now: Now, into effects: inout TaskEffects) {
    for id in lingering.sorted() {
      if let record = records[id], forget(record, at: now, into: &effects) { lingering.remove(id) }
    }
  }

  /// Returns false for a task that still has subscribers or mail.
  private mutating func forget(
    _ record: TaskRecord, at now: Now, into effects: inout TaskEffects
  ) -> Bool {
    guard record.letters.isEmpty, record.updates.watchers.isEmpty, record.stream.watchers.isEmpty
    else { return false }
    bytes -= record.contentBytes
    streamBytes -= record.stream.bytes
    records[record.id] = nil
    for name in RowName.all(of: record.id) { effects.delete(name) }
    if record.role == .received { bury(record, at: now, into: &effects) }
    return true
  }

  /// Removes the record of a task's earlier attempt, whose place the next one takes.
  mutating func discard(_ taskID: String, at now: Now, into effects: inout TaskEffects) {
    guard var record = records[taskID] else { return }
    dropLetters(of: &record, at: now, into: &effects)
    leaveInbox(&record)
    agents.setHolders([], of: &record)
    bytes -= record.contentBytes
    if record.isEnded, lingering.remove(taskID) == nil { endedBytes -= record.contentBytes }
    records[taskID] = nil
    effects.delete(RowName.artifacts(taskID))
    bury(record, at: now, into: &effects)
  }

  /// The name of an attempt's grave. No id has a space.
  static func grave(_ taskID: String, attempt: UInt32) -> String {
    attempt == 0 ? taskID : "\(taskID) \(attempt)"
  }

  private mutating func bury(_ record: TaskRecord, at now: Now, into effects: inout TaskEffects) {
    let name = TaskEngine.grave(record.id, attempt: record.attempt)
    graves[name] = now.wall
    graveLine.append(name)
    effects.put(RowName.grave(name), bigEndianBytes(now.wall.nanoseconds))
    forgetGraves(at: now, into: &effects)
  }

  /// A peer may send a task again for as long as its letters live; an hour more for clocks.
  mutating func forgetGraves(at now: Now, into effects: inout TaskEffects) {
    let life = Interval.seconds(Limits.taskLetterSeconds + 3_600)
    while let name = graveLine.first,
      graveLine.count > Limits.taskGraves || (graves[name] ?? .zero) + life < now.wall
    {
      graveLine.pop()
      graves[name] = nil
      effects.delete(RowName.grave(name))
    }
  }
}
