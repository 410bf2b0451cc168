internal import Activity
internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum QueueRetry: Command {
  static let form = CommandForm(
    "queue retry",
    "Run a queue's dead letters or failed jobs again. CALL names one job, in any failed state. "
      + "Each job gets all its attempts again, and its original timeout or one hour, whichever is longer. The node "
      + "finishes the change even after Ctrl-C. If the queue moves meanwhile, the command exits with 5: run it again "
      + "for the rest. A group's jobs keep their order, unless over 16,384 jobs would have to wait in memory for that.",
    arguments: JobFilter.arguments, options: JobFilter.options + [QueueSource.credential],
    examples: [
      "posthouse queue retry acme/translate",
      "posthouse queue retry acme/translate --failed --since 30m --dry-run",
      "posthouse queue retry acme/translate --failed --worker-version 2.1",
    ])

  static func run(_ call: Call) throws(Fault) {
    let filter = try JobFilter(call)
    try QueueSource.open(for: call) { source in
      let changed = try retry(filter, at: source)
      let label = filter.isDryRun ? "Would retry" : "Retried"
      var notes: [Note] = hints(after: filter, at: source)
      if changed.calls == 0, notes.isEmpty, filter.namesWorkerVersion {
        notes.append(Note("No job matches. --worker-version requires the worker's exact version."))
      }
      call.show(changed, of: filter, label: label, notes: notes)
    }
  }

  private static func retry(_ filter: JobFilter, at source: QueueSource) throws
    -> AdminChangeQueueResponse
  {
    guard !filter.id.isEmpty, !filter.namesStates else { return try source.change(filter.retry) }
    do {
      return try source.change(filter.selecting(CallState.retryable).retry)
    } catch let fault as Fault where fault.code == .unimplemented {
      return try retryAtOlderNode(filter, at: source)
    }
  }

  private static func retryAtOlderNode(_ filter: JobFilter, at source: QueueSource) throws
    -> AdminChangeQueueResponse
  {
    do {
      return try source.change(filter.retry)
    } catch let fault as Fault where fault.code == .notFound {
      throw Fault(.notFound, "\(fault); to retry more than dead letters, upgrade all nodes")
    }
  }

  /// Points to the failed jobs that a retry of dead letters has left out.
  private static func hints(after filter: JobFilter, at source: QueueSource) -> [Note] {
    guard filter.id.isEmpty, !filter.namesStates else { return [] }
    var others = filter.selecting(CallState.retryable.filter { $0 != .dead })
    others.isDryRun = true
    guard let count = try? source.change(others.retry).calls, count > 0 else { return [] }
    let jobs = count == 1 ? "1 other failed job" : "\(count) other failed jobs"
    return [Note("Only dead letters were selected. Add --failed to include \(jobs).")]
  }
}

enum QueuePurge: Command {
  static let form = CommandForm(
    "queue purge",
    "Delete a queue's dead letters or failed jobs, or cancel waiting calls. "
      + "A call must match every option. Pause the queue first, or a waiting job may start before the purge reaches "
      + "it. The node finishes the change even after Ctrl-C.",
    arguments: JobFilter.arguments,
    options: [JobFilter.waiting] + JobFilter.options + [QueueSource.credential, Call.yes],
    examples: [
      "posthouse queue purge acme/translate --waiting --caller globex",
      "posthouse queue purge acme/translate --state refused,expired --until 2h",
    ])

  static func run(_ call: Call) throws(Fault) {
    let filter = try JobFilter(call)
    if !filter.isDryRun {
      try call.confirm("Purging \(filter.summary) of \(filter.queue)", name: filter.queue)
    }
    try QueueSource.open(for: call) { source in
      let changed = try source.change(filter.purge)
      call.show(changed, of: filter, label: filter.isDryRun ? "Would purge" : "Purged")
    }
  }
}

enum QueueErase: Command {
  static let form: CommandForm = CommandForm(
    "queue erase",
    "Erase one call with its request, result and history. A running call is cancelled. "
      + "Its children are cancelled, but not erased. Usage figures, logs and backups are not changed. After exit code "
      + "5, repeat the command later.",
    arguments: [CommandArgument("QUEUE"), CommandArgument("CALL")],
    options: [QueueSource.credential, Call.yes],
    examples: ["posthouse queue erase acme/translate 6f1c0a9e5b7d4c32a8e1f0b39d2c7a54"])

  static func run(_ call: Call) throws(Fault) {
    let queue: String = call.word(0)
    guard QueueName(queue) != nil else { throw QueueName.fault(queue) }
    guard let id = CallID.stored(call.word(1)).map({ Text.hex($0) }) else {
      throw Fault(.usage, "\(CallID.rule): `posthouse queue calls` lists them")
    }
    try call.confirm("Erasing call \(id) of \(queue)", name: queue)
    try QueueSource.open(for: call) { source in
      let changed: AdminChangeQueueResponse = try source.change(
        AdminChangeQueueRequest(name: queue, change: QueueChangeKind.erase.rawValue, id: id))
      let fields: [Field] = [
        Field("Queue", queue), Field("Call", id),
        Field("Erased", changed.calls > 0 ? "yes" : "no: the call was not found"),
      ]
      let members: [JsonMember] = [
        ("queue", .string(queue)), ("id", .string(id)), ("erased", .bool(changed.calls > 0)),
      ]
      call.renderer.show(.record(fields, .object(members), name: id))
      call.reportMissing(changed.missing, "perhaps not erased at")
    }
  }
}

extension Call {
  fileprivate func show(
    _ changed: AdminChangeQueueResponse, of filter: JobFilter, label: String, notes: [Note] = []
  ) {
    var notes = notes
    if changed.calls == 0, filter.namesAgent {
      notes.append(
        Note("--caller TENANT/AGENT matches only callers whose keys are bound to that name."))
    }
    let fields = [Field("Queue", filter.queue), Field(label, "\(changed.calls)")]
    let members: [JsonMember] = [
      ("queue", .string(filter.queue)), ("calls", .unsigned(changed.calls)),
      ("dry_run", .bool(filter.isDryRun)),
    ]
    renderer.show(.record(fields, .object(members), name: filter.queue, notes: notes))
    reportMissing(
      changed.missing, "\(filter.isDryRun ? "not counted" : "perhaps not changed"): the calls at")
  }
}
