internal import Base
internal import TaskMessages
internal import Tasks
internal import WellKnownMessages

/// The tasks that callers over HTTP and gRPC have begun, and the rules by which they see and change them. A value: the host
/// (`A2ADesk`) hands in what the task engine tells, and asks it about each call.
struct A2AService {
  struct Entry {
    /// The caller that has begun the task; nobody else sees it.
    let caller: Caller
    var contextID: String
    var status = AnycastTaskStatus.submitted
    var changedAt: Instant
    /// Orders the changes of all tasks.
    var change: UInt64
    /// The agent's word that came with the status.
    var note: AnycastMessage?
    var line = A2ALine()
    var pieces = A2APieces()
    var hooks: [A2AHook] = []
    /// The agent's whole answer, when it has ended the task at once with words alone.
    var reply: AnycastMessage?
    fileprivate var isNew = true
    /// The fingerprint of the caller's last message; a key of `received` unless nil.
    fileprivate var fingerprint: [UInt8]?
    /// The task is in `keepers`.
    fileprivate var isKeeper = false
  }

  private struct RequestBudget {
    var tasks = 0
    var bytes = 0
  }

  private(set) var entries: [String: Entry] = [:]
  /// Each change with its task, the oldest first; those that a later one has replaced are passed over.
  private var changes: [(number: UInt64, taskID: String)] = []
  private var lastChange: UInt64 = 0
  private var retainedBytes = 0
  /// Ended tasks, and tasks that have kept pieces of artifacts, in the order in which they give way. `keepers` may name tasks
  /// that are forgotten.
  private var ended: ArraySlice<String> = []
  private var keepers: ArraySlice<String> = []
  /// The task of each message that a caller may repeat, by the message's fingerprint.
  private var received: [[UInt8]: String] = [:]
  /// The bytes of the callers' messages in each open task that is not parked, and their sum.
  private var open: [String: Int] = [:]
  private var openBytes = 0
  /// Taken by messages that the task engine is about to take.
  private var asked = RequestBudget()
  /// Webhooks may be set.
  let hasHooks: Bool

  init(hasHooks: Bool) { self.hasHooks = hasHooks }

  // MARK: what callers may do

  func entry(_ taskID: String) throws(A2AFault) -> Entry {
    guard let entry = entries[taskID] else { throw .noTask }
    return entry
  }

  /// Checks the task and context that a message names, and fills in what follows from them.
  func admit(_ message: A2AMessage) throws(A2AFault) -> A2AMessage {
    var message = message
    if message.hook != nil { try checkHooks() }
    guard hasSpace(for: message) else {
      throw A2AFault(.busy, "callers have too many open tasks: \(open.count)")
    }
    guard !message.taskID.isEmpty else { return message }
    let entry = try entry(message.taskID)
    if !message.contextID.isEmpty, message.contextID != entry.contextID {
      throw .parameter("message.contextId", "the task belongs to another context")
    }
    if entry.status.isTerminal {
      throw A2AFault(.unsupported, "the task has ended; it accepts no more messages")
    }
    if !entry.status.awaitsSender {
      throw A2AFault(.unsupported, "the agent works on the task; it accepts messages when it asks")
    }
    message.contextID = entry.contextID
    return message
  }

  func hasSpace(for message: A2AMessage) -> Bool {
    (!message.taskID.isEmpty || open.count + asked.tasks < Limits.a2aOpenTasks)
      && openBytes + asked.bytes + message.message.encodedSize <= Limits.a2aOpenBytes
  }

  /// Stops counting the open tasks that the task engine has parked: their handlers may have raised.
  mutating func release(where isParked: (String) -> Bool) {
    for taskID in open.keys.filter(isParked) { release(taskID) }
  }

  /// Checks that a task can be followed.
  func admitFollower(_ taskID: String) throws(A2AFault) {
    if try entry(taskID).status.isTerminal {
      throw A2AFault(.unsupported, "the task has ended; ask for it with GetTask")
    }
  }

  /// The task as callers see it: as far as its events have come.
  func shown(_ task: AnycastTask, history: Int? = nil) -> A2ATask {
    var shown = A2ATask(task: task)
    guard let entry = entries[task.taskID] else { return shown }
    shown.task.contextID = entry.contextID
    shown.task.status = entry.status
    shown.task.updatedAt = ProtoTimestamp(
      seconds: entry.changedAt.nanoseconds / 1_000_000_000,
      nanos: Int32(entry.changedAt.nanoseconds % 1_000_000_000))
    shown.note = entry.note
    if !entry.status.isTerminal { shown.task.artifacts = [] }
    if entry.status != task.status { shown.task.artifacts = Self.carried(shown.task.artifacts) }
    let known = Set(shown.task.artifacts.map(\.artifactID))
    shown.task.artifacts += entry.pieces.retained.filter { !known.contains($0.artifactID) }
    // The word of the present status stands there, not in the history.
    if let note = entry.note, let last = shown.task.messages.last, last.parts == note.parts {
      shown.task.messages.removeLast()
    }
    if let history { shown.task.messages = shown.task.messages.suffix(history) }
    return shown
  }

  /// The tasks of a page: the last changed first.
  func page(_ query: A2AQuery) throws(A2AFault) -> (taskIDs: [String], token: String, total: Int) {
    var before = UInt64.max
    if !query.token.isEmpty {
      guard let number = UInt64(query.token) else {
        throw .parameter("pageToken", "is none of this agent's")
      }
      before = number
    }
    var found: [String] = []
    var last: UInt64 = 0
    var total = 0
    var left = 0
    for (number, taskID) in changes.reversed() {
      guard let entry = entries[taskID], entry.change == number, entry.caller == query.caller,
        query.contextID.isEmpty || entry.contextID == query.contextID,
        query.status == nil || entry.status == query.status,
        query.since.map({ entry.changedAt >= $0 }) ?? true
      else { continue }
      total += 1
      guard number < before else { continue }
      if found.count < query.size {
        found.append(taskID)
        last = number
      } else {
        left += 1
      }
    }
    return (found, left > 0 ? String(last) : "", total)
  }

  /// The token of the page that begins behind a task.
  func token(after taskID: String) -> String { entries[taskID].map { String($0.change) } ?? "" }

  // MARK: repeated messages

  /// The task that the same message has begun or answered before.
  func task(repeatedBy fingerprint: [UInt8]?) -> String? { fingerprint.flatMap { received[$0] } }

  /// Notes the task that a message has gone to, as soon as the engine has it: a repetition may come before `begin`.
  mutating func remember(_ fingerprint: [UInt8]?, for taskID: String) {
    if let fingerprint { received[fingerprint] = taskID }
  }

  /// Replaces the message that may be repeated for a task. A caller who answers or cancels a task has had the reply to its
  /// last message, so that the same message once more is a new one.
  mutating func setLastMessage(_ fingerprint: [UInt8]?, of taskID: String) {
    if let old = entries[taskID]?.fingerprint, old != fingerprint, received[old] == taskID {
      received[old] = nil
    }
    entries[taskID]?.fingerprint = fingerprint
  }

  // MARK: webhooks

  private func checkHooks() throws(A2AFault) {
    if !hasHooks { throw A2AFault(.noPush, "this agent calls no webhooks") }
  }

  private func storedHooks(of taskID: String) throws(A2AFault) -> [A2AHook] {
    try checkHooks()
    return try entry(taskID).hooks
  }

  /// The webhooks as callers see them.
  func hooks(of taskID: String) throws(A2AFault) -> [A2AHook] {
    try storedHooks(of: taskID).map(\.withoutSecrets)
  }

  func hook(_ id: String, of taskID: String) throws(A2AFault) -> A2AHook {
    let all = try hooks(of: taskID)
    guard let hook = id.isEmpty ? all.first : all.first(where: { $0.id == id }) else {
      throw A2AFault(.noTask, "The task has no such webhook")
    }
    return hook
  }

  /// Sets a webhook, in place of one with the same id.
  mutating func set(_ hook: A2AHook) throws(A2AFault) -> A2AHook {
    var all = try storedHooks(of: hook.taskID)
    var hook = hook
    if hook.id.isEmpty { hook.id = hook.taskID }
    all.removeAll { $0.id == hook.id }
    guard all.count < Limits.a2aHooks else {
      throw .parameter("id", "a task has at most \(Limits.a2aHooks) webhooks")
    }
    entries[hook.taskID]?.hooks = all + [hook]
    return hook
  }

  mutating func deleteHook(_ id: String, of taskID: String) throws(A2AFault) {
    let all = try storedHooks(of: taskID)
    entries[taskID]?.hooks = all.filter { $0.id != id }
  }

  // MARK: what happens

  /// Keeps room for a message until the task engine has answered: then `endAsking` follows, whatever it says.
  mutating func beginAsking(_ message: A2AMessage) {
    asked.tasks += message.taskID.isEmpty ? 1 : 0
    asked.bytes += message.message.encodedSize
  }

  mutating func endAsking(_ message: A2AMessage) {
    asked.tasks -= message.taskID.isEmpty ? 1 : 0
    asked.bytes -= message.message.encodedSize
  }

  /// `bytes`: of the message.
  mutating func begin(
    _ taskID: String, contextID: String, of caller: Caller = .anonymous, bytes: Int = 0,
    at wall: Instant
  ) {
    if entries[taskID] != nil { return }
    entries[taskID] = Entry(caller: caller, contextID: contextID, changedAt: wall, change: 0)
    count(bytes, for: taskID)
    note(taskID, at: wall)
    forgetEnded()
  }

  /// The caller has answered the agent's question.
  mutating func resume(_ taskID: String, bytes: Int = 0, at wall: Instant) {
    guard entries[taskID]?.status.isTerminal == false else { return }
    count(bytes, for: taskID)
    entries[taskID]?.status = .working
    entries[taskID]?.note = nil
    note(taskID, at: wall)
  }

  /// Takes a change of a task.
  /// - Returns: events for webhooks; followers find them in their line.
  mutating func receive(
    _ reported: AnycastSubscribeTaskUpdatesResponse, at wall: Instant
  ) -> [A2AEvent] {
    let update = Self.carried(reported)
    let taskID = update.taskID
    // A message with this status may be the caller's own.
    let word = update.message?.role == .agent ? update.message : nil
    guard let known = entries[taskID]?.status, known != update.status || word != nil,
      var entry = entries.removeValue(forKey: taskID)
    else { return [] }
    var events: [A2AEvent] = []
    if update.status.isTerminal {
      for (index, artifact) in update.artifacts.enumerated() {
        var artifact = artifact
        if artifact.artifactID.isEmpty { artifact.artifactID = "artifact-\(index + 1)" }
        events.append(.artifact(artifact, continues: false, isLast: true))
      }
      if entry.isNew, update.status == .completed, events.isEmpty, entry.pieces.retained.isEmpty {
        entry.reply = word
      }
    }
    entry.isNew = false
    if update.status.isTerminal, !known.isTerminal {
      release(taskID)
      ended.append(taskID)
    }
    entry.status = update.status
    entry.note = word
    events.append(.status(update.status, word, at: wall))
    for event in events { entry.line.append(event) }
    entries[taskID] = entry
    note(taskID, at: wall)
    return events
  }

  /// A result that A2A cannot carry is a failure with the reason, and with the parts that it can.
  private static func carried(
    _ update: AnycastSubscribeTaskUpdatesResponse
  ) -> AnycastSubscribeTaskUpdatesResponse {
    let parts = update.artifacts.flatMap(\.parts) + (update.message?.parts ?? [])
    guard update.status == .completed, let flaw = parts.compactMap(\.flaw).first else {
      return update
    }
    let reason = AnycastPart(text: "the agent's result cannot be carried: \(flaw)")
    return AnycastSubscribeTaskUpdatesResponse(
      taskID: update.taskID, status: .failed,
      message: AnycastMessage(role: .agent, parts: [reason]), artifacts: carried(update.artifacts))
  }

  private static func carried(_ artifacts: [AnycastArtifact]) -> [AnycastArtifact] {
    artifacts.compactMap { artifact in
      var artifact = artifact
      artifact.parts.removeAll { $0.flaw != nil }
      return artifact.parts.isEmpty ? nil : artifact
    }
  }

  /// Takes a piece of an artifact that the agent streams.
  mutating func receive(
    _ piece: AnycastSubscribeTaskStreamResponse, of taskID: String
  ) -> [A2AEvent] {
    guard var entry = entries.removeValue(forKey: taskID) else { return [] }
    entry.isNew = false
    retainedBytes -= entry.pieces.retainedBytes
    let event = entry.pieces.receive(piece)
    retainedBytes += entry.pieces.retainedBytes
    if let event { entry.line.append(event) }
    if !entry.isKeeper { keepers.append(taskID) }
    entry.isKeeper = true
    entries[taskID] = entry
    trimRetained(but: taskID)
    return event.map { [$0] } ?? []
  }

  // MARK: followers

  mutating func follow(_ taskID: String, _ reader: UInt64) { entries[taskID]?.line.join(reader) }
  mutating func leave(_ taskID: String, _ reader: UInt64) { entries[taskID]?.line.leave(reader) }
  mutating func next(_ taskID: String, for reader: UInt64) -> A2AEvent? {
    entries[taskID]?.line.next(for: reader)
  }

  // MARK: bounds

  private mutating func note(_ taskID: String, at wall: Instant) {
    lastChange += 1
    entries[taskID]?.change = lastChange
    entries[taskID]?.changedAt = wall
    changes.append((lastChange, taskID))
    if changes.count > 2 * entries.count + 64 {
      changes.removeAll { entries[$0.taskID]?.change != $0.number }
    }
  }

  private mutating func count(_ bytes: Int, for taskID: String) {
    open[taskID, default: 0] += bytes
    openBytes += bytes
  }

  private mutating func release(_ taskID: String) {
    openBytes -= open.removeValue(forKey: taskID) ?? 0
  }

  /// Forgets ended tasks over the bound, the oldest first. One that somebody follows goes to the end of the line.
  private mutating func forgetEnded() {
    var left = ended.count
    while entries.count > Limits.anycastBridgeTasks, left > 0, let taskID = ended.popFirst() {
      left -= 1
      if entries[taskID]?.line.isRead == true {
        ended.append(taskID)
        continue
      }
      setLastMessage(nil, of: taskID)
      retainedBytes -= entries.removeValue(forKey: taskID)?.pieces.retainedBytes ?? 0
    }
    if keepers.count > 2 * entries.count { keepers = keepers.filter { entries[$0] != nil }[...] }
  }

  private mutating func trimRetained(but newest: String) {
    var left = keepers.count
    while retainedBytes > Limits.a2aRetainedTotalBytes, left > 0, let taskID = keepers.popFirst() {
      left -= 1
      if taskID == newest {
        keepers.append(taskID)
        continue
      }
      retainedBytes -= entries[taskID]?.pieces.retainedBytes ?? 0
      entries[taskID]?.pieces.forget()
      entries[taskID]?.isKeeper = false
    }
  }
}
