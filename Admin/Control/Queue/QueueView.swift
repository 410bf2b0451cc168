internal import Activity
internal import AdminMessages
internal import Base
internal import Json

/// A skill's queue in tables and in JSON.
enum QueueView {
  static let columns: [Column] = [
    .left("QUEUE"), .right("WORKERS"), .right("WAITING"), .right("RUNNING"), .right("ASKING"),
    .right("OLDEST"), .right("RETRIES"), .right("FAILED"),
    .right("DEAD"), .wide("SIZE", right: true), .wide("NODE"),
    .left("PROBLEM"),
  ]
  /// Dead letters that a table names; JSON has all that the node sends.
  private static let shownLetters = 20

  private static func oldest(_ queue: AdminQueue) -> String {
    queue.waiting == 0 ? "-" : "\(queue.oldestWaitingNs / 1_000_000_000) s"
  }

  static func row(_ queue: AdminQueue) -> ViewRow {
    let figures: AdminQueueFigures = queue.figures ?? AdminQueueFigures()
    let cells = [
      queue.name, "\(queue.workers)", "\(queue.waiting &+ figures.unsent)", "\(queue.running)",
      "\(figures.asking)", oldest(queue), "\(queue.retries)", "\(figures.failedJobs)",
      "\(queue.dead)", Shown.size(queue.bytes), queue.node,
      FiguresView(queue).problem,
    ]
    return ViewRow(cells: cells, json: .object(members(queue)), name: queue.name)
  }

  /// Lists the skills that were called, but never served.
  static func unserved(among queues: [AdminQueue]) -> View {
    let rows = queues.compactMap { queue -> ViewRow? in
      guard let figures = queue.figures, figures.unserved else { return nil }
      let cells = [queue.name, "\(figures.unsent)", Shown.time(figures.askedUnixNs)]
      return ViewRow(cells: cells, json: .object(members(queue)), name: queue.name)
    }
    let hasOlderNode = queues.contains { $0.figures == nil }
    return .list(
      [.left("QUEUE"), .right("WAITING"), .left("LAST CALLED")], rows,
      more: hasOlderNode ? "A node of version 0.2.0 does not record unserved skills." : nil)
  }

  private static func members(_ queue: AdminQueue) -> [JsonMember] {
    let counts: [(String, UInt64)] = [
      ("workers", queue.workers), ("slots", queue.slots), ("waiting", queue.waiting),
      ("running", queue.running),
      ("finished", queue.finished), ("dead", queue.dead), ("bytes", queue.bytes),
      ("completed", queue.completed),
      ("failed", queue.failed), ("retries", queue.retries),
      ("oldest_waiting_ms", UInt64(clamping: queue.oldestWaitingNs / 1_000_000)),
    ]
    var members = [
      JsonMember("queue", .string(queue.name)), JsonMember("node", .string(queue.node)),
    ]
    members += counts.map { JsonMember($0, .unsigned($1)) }
    members.append(JsonMember("lanes", .array(queue.lanes.map(json))))
    return members + FiguresView(queue).members
  }

  /// `again` completes a command for the same node or credential.
  static func record(_ queue: AdminQueue, again: (String) -> String) -> View {
    let figures = FiguresView(queue)
    let failedJobs = queue.figures?.failedJobs ?? 0
    let lastTurns: String =
      "\(queue.figures?.openLastTurns ?? 0) open, \(queue.figures?.failedLastTurns ?? 0) failed"
    let tenant = String(queue.name.prefix { $0 != "/" })
    let callers: String =
      queue.callers.contains("*") ? "all tenants" : Shown.list([tenant] + queue.callers)
    let fields = [
      Field("Queue", queue.name), Field("Node", queue.node),
      Field("Callers", "\(callers), unless the policy lists the callers"),
      Field("Fingerprint", queue.fingerprint),
      Field("Workers", "\(queue.workers), for \(queue.slots) calls at a time"),
      Field("Waiting", "\(queue.waiting)"), Field("Oldest", oldest(queue)),
      Field("Running", "\(queue.running)"), Field("Asking", "\(queue.figures?.asking ?? 0)"),
      Field("Stored results", "\(queue.finished)"), Field("Dead letters", "\(queue.dead)"),
      Field("Failed jobs", "\(failedJobs)"), Field("Last turns", lastTurns),
      Field("Limits", limits(queue)),
      Field("Attempts", "at most \(queue.maxAttempts)"),
      Field("Size", Shown.size(queue.bytes)),
    ]
    let lanes = queue.lanes.map {
      Field(
        "Lane \($0.region)",
        "\($0.waiting) waiting, \($0.running) running, \($0.asking) asking, \($0.failedJobs) failed, "
          + "\($0.dead) dead, \($0.completed) completed, at \($0.node)"
      )
    }
    let changes: [Field] = queue.changes.map { Field("In progress", $0.summary) }
    var notes = queue.deadLetters.prefix(shownLetters).map {
      Note(
        "dead letter \($0.id) from \($0.tenant), \(Shown.time($0.createdUnixNs)): \($0.reason)",
        .bad)
    }
    if queue.dead > 0 {
      notes.append(Note("To run them again: \(again("posthouse queue retry \(queue.name)"))"))
    }
    if failedJobs > 0 {
      let command = again("posthouse queue retry \(queue.name) --failed")
      notes.append(Note("To run all failed jobs again: \(command)"))
    }
    notes += figures.notes(again: again)
    let shown = queue.figures?.unserved == true ? Array(fields.prefix(2)) : fields
    let more = [
      JsonMember("callers", .array(queue.callers.map { .string($0) })),
      JsonMember("max_attempts", .unsigned(UInt64(queue.maxAttempts))),
      JsonMember("rate", queue.rate > 0 ? .number(queue.rate) : .null),
      JsonMember("max_running", json(limit: queue.maxRunning)),
      JsonMember("max_waiting", json(limit: queue.maxWaiting)),
      JsonMember("fingerprint", .string(queue.fingerprint)),
      JsonMember("dead_letters", .array(queue.deadLetters.map(json))),
      JsonMember("changes", .array(queue.changes.map(json))),
    ]
    return .record(
      shown + figures.fields + lanes + changes, .object(members(queue) + more), name: queue.name,
      notes: notes
    )
  }

  private static func limits(_ queue: AdminQueue) -> String {
    var limits: [String] = []
    if queue.rate > 0 {
      let rate = Int(exactly: queue.rate)?.description ?? queue.rate.description
      limits.append("rate \(rate) per second")
    }
    if queue.maxRunning > 0 { limits.append("max_running \(queue.maxRunning)") }
    if queue.maxWaiting > 0 { limits.append("max_waiting \(queue.maxWaiting)") }
    return limits.isEmpty ? "none" : Shown.list(limits)
  }

  private static func json(limit: UInt32) -> JsonValue { limit == 0 ? .null : .count(limit) }

  private static func json(_ lane: AdminQueueLane) -> JsonValue {
    .object([
      JsonMember("region", .string(lane.region)), JsonMember("node", .string(lane.node)),
      JsonMember("workers", .unsigned(lane.workers)),
      JsonMember("waiting", .unsigned(lane.waiting)),
      JsonMember("running", .unsigned(lane.running)), JsonMember("dead", .unsigned(lane.dead)),
      JsonMember("completed", .unsigned(lane.completed)),
      JsonMember("asking", .unsigned(lane.asking)),
      JsonMember("failed_jobs", .unsigned(lane.failedJobs)),
    ])
  }

  private static func json(_ change: AdminRunningChange) -> JsonValue {
    .object([
      JsonMember("change", .string(change.change)), JsonMember("lane", .string(change.lane)),
      JsonMember("dry_run", .bool(change.dryRun)), JsonMember("started", .bool(change.started)),
      JsonMember("matched", .unsigned(change.matched)),
      JsonMember("visited", .unsigned(change.visited)),
      JsonMember("total", .unsigned(change.total)),
    ])
  }

  private static func json(_ letter: AdminDeadLetter) -> JsonValue {
    .object([
      JsonMember("id", .string(letter.id)), JsonMember("tenant", .string(letter.tenant)),
      JsonMember("agent", .string(letter.agent)),
      JsonMember("created", Shown.timeJson(letter.createdUnixNs)),
      JsonMember("attempts", .unsigned(UInt64(letter.attempts))),
      JsonMember("reason", .string(letter.reason)),
    ])
  }
}
