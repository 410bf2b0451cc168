internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// Decides between a restored node's backup and replicas that are newer.
enum BackupResolve: Command {
  static let form = CommandForm(
    "backup resolve",
    "Choose between a backup and newer replicas. Without --keep, list the replicas on other nodes that are newer than "
      + "the restored node's backup. "
      + "If the node restarts before it serves those slots, decide again.",
    arguments: [CommandArgument("NODE")],
    options: [
      CommandOption(
        "--keep", value: "WHICH",
        "replicas: continue from the newer replicas. backup: drop the newer replicas."
      ),
      Call.yes,
    ],
    examples: ["posthouse backup resolve n2", "posthouse backup resolve n2 --keep replicas --yes"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    let word = call.parsed.value("--keep")
    let keep: AdminResolveRestoreRequestKeep
    switch word {
    case nil: keep = .unspecified
    case "backup": keep = .backup
    case "replicas": keep = .replicas
    case let other?: throw Fault(.usage, "--keep accepts replicas or backup, not \(other)")
    }
    let link = try call.link()
    let timeout = try call.timeout()
    var found: AdminResolveRestoreResponse = try link.call(
      AdminService.resolveRestore, AdminResolveRestoreRequest(node: name), timeout: timeout)
    if found.slots == 0 {
      return show(found, choice: nil, call, Note("No slot of \(found.node) waits for a decision."))
    }
    guard keep != .unspecified else {
      let command = call.again("posthouse backup resolve \(name) --keep replicas")
      return show(found, choice: nil, call, Note("To decide: \(command), or --keep backup"))
    }
    try call.confirm(
      keep == .backup
        ? "Dropping the newer replicas of \(found.slots) slots"
        : "Dropping the restored data of \(found.slots) slots of \(found.node)",
      name: found.node)
    found = try link.call(
      AdminService.resolveRestore, AdminResolveRestoreRequest(node: name, keep: keep),
      timeout: timeout)
    show(found, choice: word, call, Note("Next: \(call.again("posthouse check"))", .good))
  }

  private static func show(
    _ r: AdminResolveRestoreResponse, choice: String?, _ call: Call, _ note: Note
  ) {
    call.renderer.show(
      .record(
        [
          Field("Node", r.node), Field("Slots", "\(r.slots)"),
          Field("Newer on", Shown.list(r.newer)), Field("Not compared", Shown.list(r.unheard)),
          Field("Chosen", Shown.orDash(choice ?? "")),
        ],
        .object([
          JsonMember("node", .string(r.node)), JsonMember("slots", .unsigned(UInt64(r.slots))),
          JsonMember("newer", .strings(r.newer)), JsonMember("unheard", .strings(r.unheard)),
          JsonMember("kept", choice.map { .string($0) } ?? .null),
        ]), name: r.node, notes: [note]))
  }
}
