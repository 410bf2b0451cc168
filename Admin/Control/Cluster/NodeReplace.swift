internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// A node goes on without the data that it had: its disk is lost, or only an old copy is left.
enum NodeReplace: Command {
  static let form = CommandForm(
    "node replace",
    "Let a node continue after it has lost data. Lists what is lost.",
    arguments: [CommandArgument("NODE")],
    options: [
      CommandOption(
        "--allow-loss",
        "Continue from replicas on other nodes, and with the data directory it runs on now, or starts with next."
      ),
      Call.yes,
    ],
    examples: ["posthouse node replace n2", "posthouse node replace n2 --allow-loss --yes"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    let link = try call.link()
    let timeout = try call.timeout()
    let found: AdminReplaceNodeResponse = try link.call(
      AdminService.replaceNode, AdminReplaceNodeRequest(node: name), timeout: timeout)
    // A node without slots has nothing that the others lack.
    guard call.parsed.has("--allow-loss") || found.slots == 0 && call.parsed.has("--yes") else {
      show(
        found, call,
        [
          Note("Nothing was changed.", .bad),
          Note(
            found.slots == 0
              ? summary(found)
              : "Bring the disk. To go on without, from the remaining replicas: "
                + call.again("posthouse node replace \(name) --allow-loss")),
        ])
      call.outcome = .refused
      return
    }
    if !call.parsed.has("--yes") { call.renderer.note(summary(found)) }
    try call.confirm("Giving up what only \(found.node) had", name: found.node)
    let done: AdminReplaceNodeResponse = try link.call(
      AdminService.replaceNode, AdminReplaceNodeRequest(node: name, allowLoss: true),
      timeout: timeout)
    show(
      done, call,
      [
        Note(
          done.slots == 0
            ? summary(done)
            : done.inherited > 0
              ? "Other nodes serve its slots from replicas within seconds; it gets its share back while they are used."
              : done.held.isEmpty
                ? "\(done.node) serves its slots as soon as it starts, on whichever data directory that is."
                : "\(done.node) serves its slots again within seconds.", .good),
        Note("Next: \(call.again("posthouse check"))"),
      ])
  }

  private static func summary(_ r: AdminReplaceNodeResponse) -> String {
    if r.slots == 0 {
      return "Nothing is lost: \(r.node) is filled from replicas, and then gets its slots back."
    }
    let effect =
      r.clean == r.inherited
      ? "which have every acknowledged message" : "without messages that only it had"
    let replicaText =
      r.inherited == 0
      ? ""
      : "\(r.inherited) slots of \(r.node) go on from replicas, \(effect)"
    if r.slots == r.inherited { return replicaText }
    let lost = "\(r.slots - r.inherited) slots of \(r.node)"
    let names =
      r.channels.isEmpty && r.tenants.isEmpty
      ? "no node knows a channel or tenant in them by name"
      : "tenants known in them: \(Shown.list(r.tenants)); channels: \(Shown.list(r.channels))"
    return (replicaText.isEmpty ? "" : replicaText + ". ")
      + "What only its disk had of \(lost) is lost: \(names)"
  }

  private static func show(_ r: AdminReplaceNodeResponse, _ call: Call, _ notes: [Note]) {
    var notes = notes
    if !r.silent.isEmpty {
      notes.insert(
        Note("Did not say what they know: \(r.silent.joined(separator: ", "))", .bad), at: 0)
    }
    call.renderer.show(
      .record(
        [
          Field("Node", r.node), Field("Slots", "\(r.slots)"),
          Field("From replicas", "\(r.inherited)"), Field("Without loss", "\(r.clean)"),
          Field("State", Shown.orDash(r.held)),
          Field("Tenants known", Shown.list(r.tenants)),
          Field("Channels known", Shown.list(r.channels)),
        ],
        .object([
          JsonMember("node", .string(r.node)), JsonMember("done", .bool(r.done)),
          JsonMember("slots", .unsigned(UInt64(r.slots))),
          JsonMember("inherited", .unsigned(UInt64(r.inherited))),
          JsonMember("clean", .unsigned(UInt64(r.clean))),
          JsonMember("held", .string(r.held)),
          JsonMember("address", .string(r.address)), JsonMember("tenants", .strings(r.tenants)),
          JsonMember("channels", .strings(r.channels)), JsonMember("silent", .strings(r.silent)),
        ]), name: r.node, notes: notes))
  }
}
