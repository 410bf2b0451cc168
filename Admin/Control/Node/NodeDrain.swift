internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// Ends a node so that another can go on: its agents are asked to connect anew.
enum NodeDrain: Command {
  static let form = CommandForm(
    "node drain",
    "Stop a node gracefully, or move NODE's slots away. Without NODE, running calls finish, streams close with OK, "
      + "and the node exits. With NODE, that node hands its slots to the others and keeps running. "
      + "That is refused while another node is down or full. A stop is refused with exit code 6 while etcd requires "
      + "the node for its quorum; a signal stops it regardless.",
    arguments: [CommandArgument("NODE", required: false)],
    options: [
      CommandOption(
        "--grace", value: "DURATION",
        "For calls under way (a bare number: seconds). Default: the node's setting drain."),
      Call.yes,
    ],
    examples: ["posthouse node drain --grace 5s --yes", "posthouse node drain n3"])

  static func run(_ call: Call) throws(Fault) {
    if let name = call.parsed.argument(0) { return try handOver(name, call) }
    let grace = try grace(call)
    let link = try call.link()
    if link.isOffline { throw Fault(.unreachable, "no node runs on this data directory") }
    if !call.parsed.has("--yes") {
      let status: AdminNodeStatus = try link.call(
        AdminService.getStatus, AdminGetStatusRequest(), timeout: try call.timeout())
      try call.confirm(
        question: "This stops the node \(status.nodeName) (data \(status.dataDirectory), gRPC "
          + "\(Shown.orDash(status.grpcAddress))); to empty another one: posthouse node drain NODE",
        name: status.nodeName)
    }
    let begun: AdminDrainNodeResponse = try link.call(
      AdminService.drainNode, AdminDrainNodeRequest(graceMs: grace), timeout: try call.timeout())
    call.renderer.show(
      .record(
        [
          Field("Process", "\(begun.pid)"),
          Field("Grace", "\(Double(begun.graceMs) / 1000) s"),
        ],
        .object([
          JsonMember("pid", .unsigned(UInt64(begun.pid))),
          JsonMember("grace_ms", .unsigned(UInt64(begun.graceMs))),
        ]), name: "\(begun.pid)",
        notes: [
          Note("Draining: the node accepts nothing new and exits by itself.", .good),
          Note("Next: \(call.again("posthouse status"))"),
        ]))
  }

  /// The ring's part of it: the node owns nothing once its slots are elsewhere.
  private static func handOver(_ name: String, _ call: Call) throws(Fault) {
    if call.parsed.has("--grace") {
      throw Fault(.usage, "--grace is for ending the asked node; \(name) hands its slots over")
    }
    try DrainTargets.requireFit(forDraining: name, call)
    StrandedCredentials.warn(without: [name], call)
    try IntentGuard(call).confirmDrain(of: name)
    var request = AdminStageRingRequest()
    request.node = name
    request.state = "draining"
    request.apply = true
    let plan: AdminRingPlan = try call.link().call(
      AdminService.stageRing, request, timeout: try call.timeout())
    call.renderer.show(
      .record(
        RingView.fields(plan), RingView.json(plan), name: name,
        notes: plan.notes.map { Note($0, .bad) } + [
          Note("\(name) gets no slots any more, and hands over those it has.", .good),
          Note(
            "When \(call.again("posthouse node show \(name)")) says 0 slots, stop it: posthouse node drain --yes, asked there."
          ),
        ]))
    IntentGuard(call).warn(of: plan)
  }

  /// Milliseconds; 0: the node decides.
  private static func grace(_ call: Call) throws(Fault) -> UInt32 {
    guard let text = call.parsed.value("--grace") else { return 0 }
    let words = text.allSatisfy(\.isNumber) ? text + "s" : text
    guard let interval = SettingText.duration(words), interval.nanoseconds >= 1_000_000 else {
      throw Fault(.usage, "--grace requires a duration such as 5s, not \"\(text)\"")
    }
    return UInt32(clamping: interval.nanoseconds / 1_000_000)
  }
}
