internal import Activity
internal import AdminMessages
internal import Base
internal import Settings

enum QueueList: Command {
  static let form = CommandForm(
    "queue ls",
    "List the queues of skills, each with its likeliest problem. "
      + "The counts of ended calls start from zero after a restart or a failover, and may do so while a skill has no "
      + "clients. Control calls count as running, so more calls can run than there are slots.",
    arguments: [CommandArgument("PREFIX", required: false)],
    options: [
      CommandOption("--unserved", "Only skills that were called, but that no worker has served."),
      QueueSource.credential,
    ], examples: ["posthouse queue ls acme/", "posthouse queue ls --unserved"])

  static func run(_ call: Call) throws(Fault) {
    try QueueSource.open(for: call) { source in
      var queues = [AdminQueue]()
      var missing = MissingNodes()
      var after = ""
      repeat {
        let page = try source.list(AdminListQueuesRequest(prefix: call.word(0), after: after))
        guard page.next.isEmpty || page.next > after else {
          throw Fault(.internal, "the node repeats a page of queues")
        }
        missing.add(page.missing)
        queues += page.queues
        after = page.next
      } while !after.isEmpty
      call.renderer.show(
        call.parsed.has("--unserved")
          ? QueueView.unserved(among: queues) : .list(QueueView.columns, queues.map(QueueView.row)))
      missing.tell(call, "queues")
    }
  }
}

enum QueueShow: Command {
  static let form = CommandForm(
    "queue show",
    "Show a queue's figures, and why its calls are slow or fail. "
      + "The likeliest cause comes first, and does not change the exit code. Means are exact, and percentiles are "
      + "estimates. If a node does not answer within 5 seconds, the command shows the rest and exits with 5. "
      + "A run of 1 second or more counts as a slow handler, even if it is a stream. Its time includes the network.",
    arguments: [CommandArgument("QUEUE")], options: [QueueSource.credential],
    examples: [
      "posthouse queue show acme/translate",
      "posthouse queue show acme/translate --credential-file worker.credential",
    ])

  static func run(_ call: Call) throws(Fault) {
    try QueueSource.open(for: call) { source in
      let queue = try source.queue(call.word(0))
      call.renderer.show(QueueView.record(queue, again: call.again))
      call.reportMissing(queue.missing, "not counted: the calls at")
    }
  }
}

enum QueueWorkers: Command {
  static let form = CommandForm(
    "queue workers",
    "List a queue's present and recent workers, with their health. "
      + "A silent worker is frozen or cut off. A sick one is connected but accepts no calls. One that is set_aside "
      + "fails where others succeed. If a worker stays joining, check its credential.",
    arguments: [CommandArgument("QUEUE")], options: [QueueSource.credential],
    examples: ["posthouse queue workers acme/translate"])

  static func run(_ call: Call) throws(Fault) {
    try QueueSource.open(for: call) { source in
      let found = try source.activity(AdminGetQueueActivityRequest(name: call.word(0)))
      let rows = (found.activity?.workers ?? []).map(WorkerView.row)
      call.renderer.show(.list(WorkerView.columns, rows))
      call.reportMissing(found.missing, "not listed: the workers at")
    }
  }
}

enum QueueCalls: Command {
  static let form = CommandForm(
    "queue calls",
    "List a queue's open and recent calls, the newest first. "
      + "A slow call has waited and run for 1 second or more. A restart or a failover empties the list of finished "
      + "calls. A queue remembers at most 500 failed calls, 100 slow or retried ones, and 200 others.",
    arguments: [CommandArgument("QUEUE")],
    options: [
      CommandOption(
        "--outcome", value: "STATE",
        "Only calls that are open, failed or slow, or in one state such as errored."),
      CommandOption("--limit", value: "N", "At most so many calls, up to 1000. Default: 20."),
      QueueSource.credential,
    ], examples: ["posthouse queue calls acme/translate --outcome failed --limit 5"])

  static func run(_ call: Call) throws(Fault) {
    let filter = AdminCallFilter(
      state: call.parsed.value("--outcome") ?? "",
      limit: try call.number("--limit", in: 1...Limits.queueListRows) ?? 20)
    do { _ = try CallSelection(filter) } catch { throw Fault(.usage, "--outcome: \(error.detail)") }
    try QueueSource.open(for: call) { source in
      let found = try source.activity(
        AdminGetQueueActivityRequest(name: call.word(0), filter: filter, omitEvents: true))
      call.renderer.show(CallView.list(found.activity ?? AdminQueueActivity()))
      call.reportMissing(found.missing, "not listed: the calls at")
    }
  }
}

enum QueueCallShow: Command {
  static let form = CommandForm(
    "queue call",
    "Show one call's timeline, by the id in an error or a log. "
      + "Exit code 3 means that the call never reached the relay, or has left the history (queues.history).",
    arguments: [CommandArgument("CALL")],
    options: [
      CommandOption("--queue", value: "QUEUE", "Look only in this queue. Default: in all."),
      QueueSource.credential,
    ], examples: ["posthouse queue call 5f0c1d7e9a2b4c68b3e1f7a09d4c2e81"])

  static func run(_ call: Call) throws(Fault) {
    guard let id = CallID.stored(call.word(0).lowercased()).map({ Text.hex($0) }) else {
      throw Fault(.usage, "\(CallID.rule); `posthouse queue calls QUEUE` lists ids")
    }
    try QueueSource.open(for: call) { source in
      let found = try find(id, in: call.parsed.value("--queue"), at: source)
      if let newest = found.calls.first {
        call.renderer.show(CallView.record(newest, alsoIn: found.calls.dropFirst().map(\.queue)))
        // The call may have further events in a lane at a silent node.
        return call.reportMissing(found.missing, "not searched: the calls at")
      }
      if found.missing.isEmpty { throw Fault(.notFound, "no call \(id) is known") }
      let nodes = found.missing.map { "\($0.name) (\($0.why))" }.joined(separator: ", ")
      throw Fault(.unavailable, "call \(id) was not found, but may be at \(nodes)")
    }
  }

  private static func find(_ id: String, in queue: String?, at source: QueueSource) throws
    -> AdminFindCallResponse
  {
    guard let queue else { return try source.find(AdminFindCallRequest(id: id)) }
    let found = try source.activity(
      AdminGetQueueActivityRequest(name: queue, filter: AdminCallFilter(id: id, limit: 1)))
    return AdminFindCallResponse(calls: found.activity?.calls ?? [], missing: found.missing)
  }
}
