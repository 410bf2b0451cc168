internal import AdminMessages

/// Regions of which the asked node reaches no node. It cannot tell whether they are down, or cut off and still serving.
struct RegionOutage {
  /// Ascending, at least one.
  let regions: [String]
  /// Membership misses some of their nodes too, so more than one late answer speaks for the outage.
  private let isConfirmed: Bool
  private let ownRegion: String
  private let reachesOthers: Bool

  /// Returns nil if every region answers.
  init?(_ health: Health) {
    let holders = Set(health.ring.nodes.filter { $0.copies > 0 }.map(\.nodeID))
    // A node that was drained and then stopped is not missed.
    let nodes = (health.members?.nodes ?? []).filter {
      !$0.forgotten && ($0.member != "left" || holders.contains($0.nodeID))
    }
    let members = Dictionary(grouping: nodes.filter { !$0.region.isEmpty }, by: \.region)
    let silent = members.filter { $0.value.allSatisfy(health.isSilent) }
    if silent.isEmpty || members.count < 2 { return nil }
    regions = silent.keys.sorted()
    isConfirmed = silent.values.joined().contains { $0.member != "alive" }
    ownRegion = nodes.first { $0.member == "self" }?.region ?? ""
    reachesOthers = members.count - silent.count > 1
  }

  var remedy: String {
    "restore the network to \(Readable.list(regions)), or start the nodes there"
  }

  func finding(_ losses: [RegionLoss]) -> Finding {
    var parts = ["no node answers in \(Readable.list(regions))"]
    if !reachesOthers, !ownRegion.isEmpty {
      parts.append("\(ownRegion), the region of this node, may be the one that is cut off")
    }
    if regions.count == 1, let loss = losses.first(where: { $0.region.name == regions[0] }) {
      parts.append("the loss of \(regions[0]) stops \(loss.stopped)")
    }
    return Finding(
      check: "regions", grade: isConfirmed ? .bad : .warning, text: parts.joined(separator: "; "),
      advice: remedy + ". They may still be serving, so remove none until you know that "
        + "they have stopped for good (docs/operating/runbooks/failures.md)")
  }

  /// Replaces advice that would split the cluster if the two sides of a cut followed it. Nodes send advice of their own as
  /// text, so the commands' words decide.
  func makeSafe(_ finding: Finding) -> Finding {
    let words = finding.advice.split { !$0.isLetter && $0 != "-" }
    if Set(words).isDisjoint(with: ["forget", "recover", "--allow-loss"]) { return finding }
    var safe = finding
    safe.advice = remedy
    return safe
  }
}

extension Health {
  /// Whether the node is down or has not answered this check. Membership alone takes many seconds over a wide-area network.
  func isSilent(_ node: AdminClusterNode) -> Bool {
    if reports.contains(where: { $0.nodeID == node.nodeID }) { return false }
    return Check.isUnreachable(node) || Check.isDown(node)
      || missing.contains { $0.nodeID == node.nodeID && $0.code != "unimplemented" }
  }
}
