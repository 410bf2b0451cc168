internal import AdminMessages
internal import Base
internal import Checks
internal import Json
internal import Settings

/// Keeps a command from going below the cluster's intent, or adding a region to it, by mistake. A person at a terminal is asked
/// first. A script is not, and gets a warning on standard error.
struct IntentGuard {
  private let call: Call

  init(_ call: Call) { self.call = call }

  var asks: Bool {
    let terminal: any Terminal = call.renderer.terminal
    return terminal.isInputTerminal && terminal.isErrorTerminal && !call.parsed.has("--yes")
  }

  func ring() throws(Fault) -> AdminRing {
    try call.ask(AdminService.getRing, AdminGetRingRequest())
  }

  // MARK: before a change

  /// Returns the clause that a question about the departure of these nodes ends with. It is empty if they are not missed,
  /// or if nobody is asked.
  func effect(ofRemoving names: [String]) throws(Fault) -> String {
    guard asks else { return "" }
    let ring: AdminRing = try ring()
    let others: [AdminRingNode] = ring.nodes.filter {
      !names.contains($0.name) && !names.contains($0.nodeID)
    }
    let after: Shortfall = Shortfall(of: others, below: ring.intended)
    guard after.exceeds(ring.shortfall), let text = after.text else { return "" }
    return "; afterwards \(text)"
  }

  func confirmDrain(of name: String) throws(Fault) {
    let effect: String = try effect(ofRemoving: [name])
    if !effect.isEmpty { try call.confirm(question: "This drains \(name)\(effect)", name: name) }
  }

  /// Asks about the staged change, unless `ring apply` will refuse it for its version.
  func confirmPlan(version: UInt64) throws(Fault) {
    guard asks else { return }
    let ring: AdminRing = try ring()
    let plan: AdminRingPlan = try call.ask(AdminService.planRing, AdminPlanRingRequest())
    guard plan.version == version, let intent = plan.intent else { return }
    let after: Shortfall = Shortfall(of: plan.nodes, below: intent)
    var effects: [String] = intent.regions.filter { !ring.intended.regions.contains($0) }.map {
      "the cluster has the new region \($0)"
    }
    if after.exceeds(ring.shortfall), let text = after.text { effects.append(text) }
    if effects.isEmpty { return }
    try call.confirm(
      question: "After this change, \(effects.joined(separator: "; "))", name: "apply")
  }

  /// Asks or warns if a node would join outside the intended regions. An empty `region` is none.
  func confirm(region: String, of node: String, among regions: [String]) throws(Fault) {
    if regions.contains(region) || region.isEmpty && regions.isEmpty { return }
    let known: String =
      regions.isEmpty ? "has no regions yet" : "is in \(regions.joined(separator: ", "))"
    let text: String =
      region.isEmpty
      ? "\(node) has no --region, although the cluster \(known)"
      : "\(node) adds the new region \(region) to a cluster that \(known)"
    guard asks else { return warn(text) }
    try call.confirm(question: text, name: region.isEmpty ? node : region)
  }

  // MARK: after it

  func warn(of plan: AdminRingPlan) {
    guard let intent = plan.intent, let text = Shortfall(of: plan.nodes, below: intent).text
    else { return }
    warn(plan.staged ? "after the staged change, \(text)" : text)
  }

  func warn(_ text: String) {
    let json: JsonValue = .object([JsonMember("warning", .string(text))])
    call.renderer.note(call.renderer.isJson ? json.compact : "warning: \(text)")
  }
}
