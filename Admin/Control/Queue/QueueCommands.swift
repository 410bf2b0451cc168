internal import Activity
internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum QueuePause: Command {
  static let form = CommandForm(
    "queue pause",
    "Start no further calls of a skill. Running calls finish, and new calls wait until their deadlines. "
      + "The pause outlasts restarts and deployments. A handler that calls its own skill cannot finish meanwhile.",
    arguments: [CommandArgument("QUEUE")], options: [QueueSource.credential],
    examples: ["posthouse queue pause acme/translate"])

  static func run(_ call: Call) throws(Fault) { try call.setQueuePaused(true) }
}

enum QueueResume: Command {
  static let form = CommandForm(
    "queue resume", "Let a paused queue start calls again. This also ends a handler's pause.",
    arguments: [CommandArgument("QUEUE")], options: [QueueSource.credential],
    examples: ["posthouse queue resume acme/translate"])

  static func run(_ call: Call) throws(Fault) { try call.setQueuePaused(false) }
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
  fileprivate func setQueuePaused(_ isPaused: Bool) throws(Fault) {
    let queue = word(0)
    let kind: QueueChangeKind = isPaused ? .pause : .resume
    try QueueSource.open(for: self) { source in
      let changed = try source.change(AdminChangeQueueRequest(name: queue, change: kind.rawValue))
      // An older node reports the lanes' success, even if the main queue does not know the request.
      if let older = changed.missing.first(where: { $0.code == FaultCode.badRequest.rawValue }) {
        throw Fault(
          .unimplemented, "node \(older.name) knows no pauses: upgrade it to 0.4.0 or later")
      }
      let fields = [
        Field(isPaused ? "Paused" : "Resumed", queue), Field("Waiting", "\(changed.calls)"),
      ]
      let members: [JsonMember] = [
        ("queue", .string(queue)), ("paused", .bool(isPaused)), ("calls", .unsigned(changed.calls)),
      ]
      let next = Note("To start calls again: \(again("posthouse queue resume \(queue)"))")
      renderer.show(.record(fields, .object(members), name: queue, notes: isPaused ? [next] : []))
      reportMissing(changed.missing, "perhaps not \(isPaused ? "paused" : "resumed"): the calls at")
    }
  }
}
