import AdminMessages
import NodeCore

/// The lines `recovery` and `rollback` of `posthouse check`: the slots that wait for voters, and for an operator.
struct RecoveryReport {
  static let logLine = "another node has newer replicas of slots than this node's disk"

  /// The reason why the last verdict could not be carried out.
  var fault: Fault?
  private var waitingSince: Instant?
  private var hasLoggedDispute = false

  mutating func update(
    waiting count: Int, for voters: [String], _ dispute: AdminResolveRestoreResponse,
    on node: NodeContext, at now: Instant
  ) {
    update(dispute, on: node)
    waitingSince = count > 0 ? waitingSince ?? now : nil
    guard let waitingSince, now - waitingSince > .seconds(1) else {
      return node.problems.end("recovery")
    }
    var cause = "the map records their election"
    if let fault {
      cause += ", which fails: \(fault)"
    } else if !voters.isEmpty {
      cause = "their replicas on \(voters.joined(separator: ", ")) are compared"
    }
    node.problems.say(
      "recovery", "\(count) slots acknowledge nothing since the start, until \(cause)",
      cure: "start the nodes that are down, and see the other lines")
  }

  private mutating func update(_ dispute: AdminResolveRestoreResponse, on node: NodeContext) {
    if dispute.slots == 0 { return node.problems.end("rollback") }
    let text =
      "\(dispute.slots) restored slots are not served: \(dispute.newer.joined(separator: ", ")) "
      + "\(dispute.newer.count == 1 ? "has" : "have") replicas that are newer than the backup"
    let cure =
      "decide: posthouse backup resolve \(dispute.node) --keep replicas (continues from the newer "
      + "replicas), or --keep backup (drops them)"
    node.problems.say("rollback", text, cure: cure)
    if !exchange(&hasLoggedDispute, with: true) {
      node.log.error(Self.logLine, ["found": .of(text), "do": .of(cure)])
    }
  }
}
