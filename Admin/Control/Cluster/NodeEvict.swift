internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// The command bars a node's key first, which requires no quorum, forgets the node, and replaces the CA. The nodes replace
/// the signing key by themselves. Every step can be repeated.
enum NodeEvict: Command {
  static let form: CommandForm = CommandForm(
    "node evict",
    "Shut out a stolen or retired node. It is refused for ever and forgotten, and the signing key and the CA are replaced. "
      + "The nodes close their links to it even without a quorum. From the cluster's sixth CA on, the CA is replaced "
      + "only if no credential or peer trusts an earlier one.",
    arguments: [CommandArgument("NODE")],
    options: [
      CommandOption("--allow-loss", "Forget the node even if some of its slots cannot fail over."),
      CommandOption(
        "--wait", value: "DURATION",
        "The longest wait for the failover, the other nodes and the new keys. Default: 1m."),
      Call.yes,
    ], examples: ["posthouse node evict n3 --yes"])

  private static let nextSteps: [Note] = [
    Note(
      "If the node was stolen, its thief has been an operator. Look for what the thief has added:"),
    Note("  posthouse admin ls         (then admin revoke for each unknown token)"),
    Note("  posthouse node evict NODE  (for each unknown node under Admitted)"),
    Note("  posthouse key ls TENANT    (then key revoke for each unknown key)"),
    Note("  posthouse backup create-key FILE  (it fails if your recovery key was replaced)"),
  ]

  static func run(_ call: Call) throws(Fault) {
    let name: String = call.word(0)
    var watch: RosterWatch = try RosterWatch(call, usual: .minutes(1))
    let ids: Set<String> = Set(
      watch.roster.keys.filter { $0.name == name || $0.nodeID == name }.map(\.nodeID))
    if ids.isEmpty { throw Fault(.notFound, "no node \(name): posthouse node ls lists the nodes") }
    let effect: String = try IntentGuard(call).effect(ofRemoving: [name])
    try call.confirm(question: "Evicting \(name) cannot be taken back\(effect)", name: name)
    watch.roster = try call.link().call(
      AdminService.evictNode, AdminEvictNodeRequest(node: name), timeout: try call.timeout())
    // A stolen node is shut out first, because this waits for the reports of silent nodes.
    StrandedCredentials.warn(without: [name], call)
    do throws(Fault) {
      try finish(ids, &watch, call)
    } catch  where [.unauthorized, .forbidden].contains(error.code) {
      throw Fault(
        error.code,
        "\(name) is evicted, and that has revoked this command's admin token. "
          + "To forget the node and replace the CA, repeat the command on a node, or with a new token"
      )
    }
  }

  private static func finish(_ ids: Set<String>, _ watch: inout RosterWatch, _ call: Call)
    throws(Fault)
  {
    let name: String = call.word(0)
    var refusal: Fault? = forget(ids, watch.roster, call)
    while refusal != nil, refusal?.code != .conflict,
      try watch.wait("\(name) is evicted; waiting for its slots to fail over")
    {
      refusal = forget(ids, watch.roster, call)
    }
    var unaware: [String] = watch.names(where: \.lacksEvictions)
    while !unaware.isEmpty, try watch.wait("waiting for \(unaware.joined(separator: ", "))") {
      unaware = watch.names(where: \.lacksEvictions)
    }
    let secrets: SecretReplacement = try SecretReplacement(call, &watch)
    show(
      call, admitted: watch.names { $0.status == "admitted" }, unaware: unaware, refusal, secrets)
  }

  /// Returns the fault that keeps the node in the ring.
  private static func forget(_ ids: Set<String>, _ roster: AdminKeyRoster, _ call: Call) -> Fault? {
    do throws(Fault) {
      for node in try NodeView.list(call).nodes where ids.contains(node.nodeID) && !node.forgotten {
        if roster.keys.contains(where: { $0.nodeID == node.nodeID && $0.status == "admitted" }) {
          guard [node.name, node.nodeID].contains(call.word(0)) else { continue }
          throw Fault(.conflict, "it has another key: posthouse node evict \(node.nodeID)")
        }
        let plan: AdminRingPlan = try call.link().call(
          AdminService.forgetNode,
          AdminForgetNodeRequest(node: node.nodeID, allowLoss: call.parsed.has("--allow-loss")),
          timeout: try call.timeout())
        if plan.abandoned > 0 { plan.notes.forEach(call.renderer.note) }
        IntentGuard(call).warn(of: plan)
      }
      return nil
    } catch {
      return error
    }
  }

  private static func show(
    _ call: Call, admitted: [String], unaware: [String], _ refusal: Fault?,
    _ secrets: SecretReplacement
  ) {
    let name: String = call.word(0)
    var notes: [Note] = []
    if Set(admitted).count < admitted.count {
      notes.append(
        Note("Two keys have one name: posthouse tls replace-ca --status shows the ids.", .bad))
      call.outcome = .conflict
    }
    for node in unaware {
      let text: String =
        "\(node) has not confirmed the eviction, and accepts \(name) until it reaches another node. "
        + "Start it while another node is up, or block \(name) in its firewall. If \(node) is forgotten, evict it too."
      notes.append(Note(text, .bad))
      call.outcome = .timedOut
    }
    if let refusal {
      notes.append(Note("\(name) is evicted, but still in the ring: \(refusal)", .bad))
      call.outcome = ExitCode(refusal.code)
    }
    if notes.isEmpty {
      notes.append(
        Note("All nodes refuse \(name), its admin tokens, and all open join tokens.", .good))
    }
    call.renderer.show(
      .record(
        [Field("Evicted", name), Field("Admitted", admitted.joined(separator: ", "))],
        .object(
          [
            JsonMember("evicted", .string(name)), JsonMember("forgotten", .bool(refusal == nil)),
            JsonMember("problem", refusal.map { .string("\($0)") } ?? .null),
            JsonMember("admitted", .strings(admitted)),
            JsonMember("unconfirmed", .strings(unaware)),
          ] + secrets.members), name: name, notes: notes + secrets.notes + nextSteps))
  }
}
