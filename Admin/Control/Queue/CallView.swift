internal import Activity
internal import AdminMessages
internal import Json

/// A skill's calls in tables and in JSON.
enum CallView {
  private static let columns: [Column] = [
    .left("CALL"), .left("STATE"), .left("SUBMITTED"), .right("WAITED"), .right("RAN"),
    .right("ATTEMPTS"), .left("WORKER"), .wide("CALLER"), .wide("LANE"), .wide("REASON"),
  ]

  static func list(_ activity: AdminQueueActivity) -> View {
    var hints: [String] = []
    if activity.moreCalls { hints.append("There are more calls: use --limit or --outcome.") }
    if activity.historyOff { hints.append("Ended calls are missing, as queues.history is 0.") }
    return .list(
      columns, activity.calls.map(row), more: hints.isEmpty ? nil : hints.joined(separator: " "))
  }

  /// `others` are further queues that have a call with the same id.
  static func record(_ call: AdminCallRecord, alsoIn others: [String]) -> View {
    let fields = [
      Field("Call", call.id), Field("Queue", call.queue), Field("Lane", call.lane),
      Field("Caller", caller(call)), Field("State", call.state), Field("Code", call.code),
      Field("Reason", call.reason), Field("Submitted", Shown.exactTime(call.submittedUnixNs)),
      Field("Waited", Shown.duration(call.waitedNs)), Field("Ran", Shown.duration(call.ranNs)),
      Field("Attempts", "\(call.attempts)"), Field("Worker", call.worker),
    ]
    var notes = timeline(call.events)
    if call.omittedEvents > 0 { notes.append(Note("Events not stored: \(call.omittedEvents).")) }
    if CallState(rawValue: call.state) == .errored {
      notes.append(Note("The error's text is encrypted: see the caller's or the worker's log."))
    }
    if !others.isEmpty {
      notes.append(Note("The same id is also in \(Shown.list(others)): choose with --queue."))
    }
    let more: [JsonMember] = [
      ("events", .array(call.events.map(json))), ("omitted_events", .count(call.omittedEvents)),
      ("also_in", .strings(others)),
    ]
    return .record(
      fields.filter { !$0.text.isEmpty }, .object(members(call) + more), name: call.id, notes: notes
    )
  }

  /// Each line has the time since the first event.
  private static func timeline(_ events: [AdminCallEvent]) -> [Note] {
    let offsets = events.map { "+" + Shown.duration($0.unixNs &- events[0].unixNs) }
    let width = offsets.map(\.count).max() ?? 0
    return zip(events, offsets).map { event, offset in
      let fill = String(repeating: " ", count: width - offset.count)
      return Note("\(Shown.exactTime(event.unixNs))  \(fill)\(offset)  \(event.summary)")
    }
  }

  private static func caller(_ call: AdminCallRecord) -> String {
    call.agent.isEmpty ? call.tenant : "\(call.tenant)/\(call.agent)"
  }

  private static func row(_ call: AdminCallRecord) -> ViewRow {
    let cells: [String] = [
      call.id, call.state, Shown.time(call.submittedUnixNs), Shown.duration(call.waitedNs),
      Shown.duration(call.ranNs), "\(call.attempts)", Shown.orDash(call.worker), caller(call),
      Shown.orDash(call.lane), Shown.orDash(call.reason),
    ]
    return ViewRow(cells: cells, json: .object(members(call)), name: call.id)
  }

  private static func members(_ call: AdminCallRecord) -> [JsonMember] {
    [
      ("id", .string(call.id)), ("queue", .string(call.queue)), ("lane", .string(call.lane)),
      ("tenant", .string(call.tenant)), ("agent", .string(call.agent)),
      ("state", .string(call.state)), ("code", .string(call.code)),
      ("reason", .string(call.reason)), ("attempts", .count(call.attempts)),
      ("worker", .string(call.worker)), ("submitted", Shown.timeJson(call.submittedUnixNs)),
      ("finished", Shown.timeJson(call.finishedUnixNs)),
      ("waited_ms", Shown.millisecondsJson(call.waitedNs)),
      ("ran_ms", Shown.millisecondsJson(call.ranNs)),
    ]
  }

  private static func json(_ event: AdminCallEvent) -> JsonValue {
    .object([
      ("time", Shown.timeJson(event.unixNs)), ("kind", .string(event.kind)),
      ("attempt", .count(event.attempt)), ("worker", .string(event.worker)),
      ("worker_id", .string(event.workerID)), ("lane", .string(event.lane)),
      ("detail", .string(event.detail)),
    ])
  }
}
