internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum QueueRetry: Command {
  static let form = CommandForm(
    "queue retry", "Hand a queue's dead letters, or one of them, to its workers again.",
    arguments: [CommandArgument("QUEUE"), CommandArgument("CALL", required: false)],
    examples: ["posthouse queue retry acme/translate"])

  static func run(_ call: Call) throws(Fault) { try call.changeQueue("retry", label: "Retried") }
}

enum QueuePurge: Command {
  static let form = CommandForm(
    "queue purge", "Delete a queue's dead letters, or one of them.",
    arguments: [CommandArgument("QUEUE"), CommandArgument("CALL", required: false)],
    options: [
      CommandOption("--waiting", "Cancel the calls that wait for a worker instead."), Call.yes,
    ], examples: ["posthouse queue purge acme/translate --waiting"])

  static func run(_ call: Call) throws(Fault) {
    let isWaiting = call.parsed.has("--waiting")
    try call.confirm(
      "Purging \(isWaiting ? "waiting calls" : "dead letters") of \(call.word(0))",
      name: call.word(0))
    try call.changeQueue(isWaiting ? "purge_waiting" : "purge_dead", label: "Purged")
  }
}

enum QueueDelete: Command {
  static let form = CommandForm(
    "queue delete", "Erase a queue with its calls and keys; the next worker makes it anew.",
    arguments: [CommandArgument("QUEUE")], options: [Call.yes],
    examples: ["posthouse queue delete acme/translate"])

  static func run(_ call: Call) throws(Fault) {
    let text = call.word(0)
    guard let name = QueueName(text) else { throw QueueName.fault(text) }
    try call.confirm("Deleting queue \(name)", name: text)
    let deleted: AdminDeleteChannelResponse = try call.link().call(
      AdminService.deleteChannel,
      AdminDeleteChannelRequest(name: ChannelName(logOf: name).description, confirm: true),
      timeout: try call.timeout())
    call.renderer.show(
      .record([Field("Deleted", text)], .object([JsonMember("queue", .string(text))]), name: text))
    call.reportMissing(deleted.missing, "perhaps not deleted: the calls at")
  }
}

extension Call {
  fileprivate func changeQueue(_ change: String, label: String) throws(Fault) {
    // An empty id, as from an unset variable, must not stand for all calls.
    if parsed.argument(1) == "" { throw Fault(.usage, "the call's id is empty") }
    let changed: AdminChangeQueueResponse = try link().call(
      AdminService.changeQueue, AdminChangeQueueRequest(name: word(0), change: change, id: word(1)),
      timeout: try timeout())
    renderer.show(
      .record(
        [Field("Queue", word(0)), Field(label, "\(changed.calls)")],
        .object([
          JsonMember("queue", .string(word(0))), JsonMember("calls", .unsigned(changed.calls)),
        ]), name: word(0)))
    reportMissing(changed.missing, "perhaps not changed: the calls at")
  }

  /// Names the parts of a queue that a command has not reached.
  func reportMissing(_ nodes: [AdminMissingNode], _ lead: String) {
    if nodes.isEmpty { return }
    renderer.showMissing(nodes.map { ($0.name, $0.why) }, lead)
    outcome = .unreachable
  }
}
