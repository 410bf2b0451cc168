internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// The command begins a replacement and watches it. The nodes take all further steps by themselves.
enum TlsReplaceCA: Command {
  static let form: CommandForm = CommandForm(
    "tls replace-ca",
    "Replace a managed cluster's CA, or wait for the replacement under way. "
      + "If the wait runs out, the command names the awaited nodes and exits with 7. The nodes finish even if the "
      + "command or a node is killed.",
    options: [
      CommandOption("--status", "Only show the CA, and the credentials that embed an earlier one."),
      CommandOption(
        "--wait", value: "DURATION",
        "The longest wait for the nodes. Default: 5m, or 2s if a node is down."),
    ], examples: ["posthouse tls replace-ca", "posthouse tls replace-ca --status"])

  static let backupAdvice: Note = Note(
    "Earlier backups would restore the old keys. Next: posthouse cluster backup DIR")

  static func run(_ call: Call) throws(Fault) {
    let replaces: Bool = !call.parsed.has("--status")
    let isStalled: Bool = replaces ? try isAdmittedNodeDown(call) : false
    var watch: RosterWatch = try RosterWatch(call, usual: isStalled ? .seconds(2) : .minutes(5))
    if replaces { try replace(call, &watch) }
    try show(call, watch)
  }

  /// Every step waits for such a node, so the command waits only until the other nodes have answered.
  private static func isAdmittedNodeDown(_ call: Call) throws(Fault) -> Bool {
    let admitted: [String] = try RosterWatch.read(call).keys.filter { $0.status == "admitted" }
      .map(\.nodeID)
    return try NodeView.list(call).nodes.contains {
      admitted.contains($0.nodeID) && ($0.forgotten || NodeView.isDown($0))
    }
  }

  /// Throws `deadline_exceeded` at the end of the watch.
  static func replace(_ call: Call, _ watch: inout RosterWatch) throws(Fault) {
    // A node that is evicted meanwhile may have the new key, which then is replaced too.
    repeat { try replaceOnce(call, &watch) } while watch.roster.exposed
  }

  private static func replaceOnce(_ call: Call, _ watch: inout RosterWatch) throws(Fault) {
    if !watch.roster.replacing {
      watch.roster = try call.link().call(
        AdminService.replaceCa, AdminReplaceCaRequest(generation: watch.roster.generation),
        timeout: try call.timeout())
    }
    while watch.roster.replacing {
      guard try watch.wait(state(watch)) else {
        throw Fault(
          .deadlineExceeded,
          "the CA is not replaced (\(state(watch))). Start each such node, and the replacement continues. "
            + "For one that is forgotten or gone: posthouse node evict NODE")
      }
    }
  }

  private static func state(_ watch: RosterWatch) -> String {
    guard watch.roster.replacing else { return "all nodes trust only this CA" }
    let step: String =
      switch watch.roster.phase {
      case "trusted": "step 1 of 3, trust the new CA"
      case "signing": "step 2 of 3, use the new CA"
      default: "step 3 of 3, drop the old CA"
      }
    let awaited: [String] = watch.names(where: \.awaited)
    return awaited.isEmpty ? step : "\(step): waiting for \(awaited.joined(separator: ", "))"
  }

  private static func show(_ call: Call, _ watch: RosterWatch) throws(Fault) {
    let roster: AdminKeyRoster = watch.roster
    let fingerprint: String = Text.hex(roster.fingerprint)
    let admitted: [AdminRosterKey] = roster.keys.filter { $0.status == "admitted" }
    var (notes, holders) = FormerCAHolders.report(call, by: roster, problemKey: "problem")
    if !call.parsed.has("--status") { notes.append(backupAdvice) }
    if roster.exposed {
      notes.append(Note("An evicted node has this CA's key. Run: posthouse tls replace-ca", .bad))
    }
    call.renderer.show(
      .record(
        [
          Field("CA", fingerprint), Field("Generation", "\(roster.generation)"),
          Field("State", state(watch)),
          Field("Nodes", admitted.map { "\($0.name) (\($0.nodeID))" }.joined(separator: ", ")),
        ],
        .object(
          [
            JsonMember("fingerprint", .string(fingerprint)),
            JsonMember("generation", .unsigned(UInt64(roster.generation))),
            JsonMember("phase", .string(roster.phase)),
            JsonMember("replacing", .bool(roster.replacing)),
            JsonMember("exposed", .bool(roster.exposed)),
            JsonMember("nodes", .strings(admitted.map(\.name))),
            JsonMember("awaited", .strings(watch.names(where: \.awaited))),
          ] + holders), name: fingerprint, notes: notes))
  }
}
