internal import AdminMessages

// Checks of the slots' owners, quorums and replicas, by what each owner has measured.
extension Check {
  /// Nanoseconds without progress from which replicas are stuck, and below which they are catching up.
  private static let stuckAfter: Int64 = 60_000_000_000
  private static let progressWithin: Int64 = 10_000_000_000

  static let slots = Check(name: "slots") { health in
    guard let nodes = health.members?.nodes.filter({ !$0.forgotten }) else { return [] }
    return [placement(nodes, health)] + health.reports.flatMap { quorums($0, nodes, health) }
  }

  private static func placement(_ nodes: [AdminClusterNode], _ health: Health) -> Finding {
    let ring = health.ring
    let ownerless = nodes.filter { $0.owned > 0 && (isDown($0) || health.isSilent($0)) }
    let slots = ownerless.reduce(0) { $0 + Int($1.owned) }
    if ownerless.contains(where: isUnreachable) {
      return Finding(
        check: "slots", grade: .bad,
        text: "\(slots) of \(ring.slots) belong to nodes that are down",
        advice: "start those nodes: nobody else serves these channels; the log of a follower says "
          + "why they do not fail over", causes: health.causes(ofNodes: ownerless.map(\.name)))
    }
    if !ownerless.isEmpty {
      return Finding(
        check: "slots", grade: .warning,
        text: "\(slots) of \(ring.slots) belong to nodes that did not answer "
          + "(\(Readable.list(ownerless.map(\.name))))",
        advice: "check again in a few seconds")
    }
    let down = Set(nodes.filter { isDown($0) || health.isSilent($0) }.map(\.nodeID))
    let awaited = ring.nodes.filter { $0.incoming > 0 && down.contains($0.nodeID) }
    if !awaited.isEmpty {
      let count = awaited.reduce(0) { $0 + Int($1.incoming) }
      let names = Readable.list(awaited.map(\.name))
      return Finding(
        check: "slots", grade: .warning,
        text: "\(count) of \(ring.slots) are served by other nodes in place of \(names)",
        advice: "start \(names)", causes: health.causes(ofNodes: awaited.map(\.name)))
    }
    if ring.moving > 0 {
      return Finding(
        check: "slots", grade: .warning, text: "\(ring.moving) of \(ring.slots) wait to move",
        advice: "posthouse ring show")
    }
    return Finding(check: "slots", grade: .ok, text: "\(ring.slots), map version \(ring.version)")
  }

  private static func quorums(
    _ report: AdminNodeReport, _ nodes: [AdminClusterNode], _ health: Health
  ) -> [Finding] {
    guard let replication = report.replication else { return [] }
    let lagging = replication.followers.filter { $0.stalled || $0.inSync < $0.wanted }
    let cause = "(followers out of sync: \(Readable.list(lagging.map(\.name))))"
    return [
      (replication.slotsWithoutQuorum, "have no quorum and acknowledge nothing"),
      (replication.slotsAlone, "acknowledge without a quorum, so one lost disk loses messages"),
    ].filter { $0.0 > 0 }.map { count, state in
      Finding(
        check: "slots", grade: .bad, text: "\(count) slots of \(report.name) \(state) \(cause)",
        advice: remedies(lagging, nodes, idle: []), causes: health.causes(ofNodes: names(lagging)))
    }
  }

  /// Replicas of slots on other nodes.
  static let replicas = Check(name: "copies") { health in
    guard let nodes = health.members?.nodes.filter({ !$0.forgotten }), health.ring.replicas > 1
    else { return [] }
    // After a failover one node may own all slots, and still have followers.
    let isReplicated =
      nodes.count { $0.owned > 0 } > 1 || nodes.contains { $0.owned > 0 && $0.copiesWanted > 0 }
    guard isReplicated else { return [] }
    // A node that does not serve replicates nothing, whatever its version and settings.
    let unready = Set(health.reports.filter { $0.status?.ready == false }.map(\.nodeID))
    let idle = nodes.filter {
      !isUnreachable($0) && (!$0.held.isEmpty || unready.contains($0.nodeID))
    }
    let found =
      unreplicated(nodes, idle, health) + [outOfSync(nodes, idle, health)].compactMap(\.self)
    if !found.isEmpty { return found }
    let wanted = nodes.reduce(0) { $0 + Int($1.copiesWanted) }
    return [
      outdated(health)
        ?? Finding(check: "copies", grade: .ok, text: "all \(wanted) replicas in sync")
    ]
  }

  /// Owners that have measured other replicas than the ring names. An owner gets a map late, and measures only at each tick.
  private static func outdated(_ health: Health) -> Finding? {
    let owners: [AdminRingNode] = health.ring.nodes.filter { node in
      let report = health.reports.first { $0.nodeID == node.nodeID }
      let measured: UInt64 = report?.replication?.placementDigest ?? 0
      return measured != 0 && node.placementDigest != 0 && measured != node.placementDigest
    }
    if owners.isEmpty { return nil }
    let names: String = Readable.list(owners.map(\.name))
    return Finding(
      check: "copies", grade: .warning,
      text: "the replicas of \(names) are not measured since the last change of the ring",
      advice: "check again in a few seconds")
  }

  /// Owners that send their slots to no follower.
  private static func unreplicated(
    _ nodes: [AdminClusterNode], _ idle: [AdminClusterNode], _ health: Health
  ) -> [Finding] {
    func measured(_ node: AdminClusterNode) -> AdminReplicationReport {
      health.reports.first { $0.nodeID == node.nodeID }?.replication ?? AdminReplicationReport()
    }
    var quiet = nodes.filter {
      $0.owned > 0 && $0.copiesWanted == 0 && $0.hasLoad && !isUnreachable($0)
    }
    var findings: [Finding] = []
    func explain(
      _ applies: (AdminClusterNode) -> Bool, _ words: (String) -> (text: String, advice: String)
    ) {
      let names = quiet.filter(applies).map(\.name)
      if names.isEmpty { return }
      quiet.removeAll(where: applies)
      let (text, advice) = words(Readable.list(names))
      findings.append(
        Finding(
          check: "copies", grade: .warning, text: text, advice: advice,
          causes: health.causes(ofNodes: names)))
    }
    explain(idle.contains) {
      ("the slots of \($0) are not replicated", "see the lines node and data for \($0)")
    }
    explain({ measured($0).slotsHeld > 0 }) {
      (
        "the slots of \($0) are not replicated until their election",
        "see the line recovery or rollback"
      )
    }
    // A node's load is seconds older than its report.
    explain({ !measured($0).followers.isEmpty || health.isSilent($0) }) {
      ("the slots of \($0) were not replicated a moment ago", "check again in a few seconds")
    }
    explain({ _ in true }) {
      (
        "\($0) keeps its slots to itself",
        "upgrade it, or take cluster.copies = false out of its configuration"
      )
    }
    return findings
  }

  private static func outOfSync(
    _ nodes: [AdminClusterNode], _ idle: [AdminClusterNode], _ health: Health
  ) -> Finding? {
    var wanted = 0
    var missing = 0
    var lagging: [AdminFollowerReport] = []
    // Owners that are known to have such replicas only by their load, which says nothing of progress.
    var unmeasured: [String] = []
    for node in nodes {
      let all = health.reports.first { $0.nodeID == node.nodeID }?.replication?.followers ?? []
      let behind = all.filter { $0.inSync < $0.wanted }
      if behind.isEmpty {
        wanted += Int(node.copiesWanted)
        guard node.copiesWhole < node.copiesWanted, node.owned > 0 else { continue }
        missing += Int(node.copiesWanted - node.copiesWhole)
        unmeasured.append(node.name)
      } else {
        wanted += all.reduce(0) { $0 + Int($1.wanted) }
        missing += behind.reduce(0) { $0 + Int($1.wanted - $1.inSync) }
        lagging += behind
      }
    }
    if missing == 0 { return nil }
    let places = names(lagging).map { "on \($0)" } + unmeasured.map { "of \($0)'s slots" }
    let text = "\(missing) of \(wanted) replicas out of sync (\(Readable.list(places)))"
    let causes = health.causes(ofNodes: names(lagging) + unmeasured)
    let stuck = lagging.filter { $0.idleNs >= stuckAfter }
    if let longest = stuck.map(\.idleNs).max() {
      return Finding(
        check: "copies", grade: .bad,
        text: "\(text); no progress on \(Readable.list(names(stuck))) for "
          + "\(longest / 1_000_000_000) s",
        advice: remedies(stuck, nodes, idle: idle), causes: causes)
    }
    return Finding(
      check: "copies", grade: .warning, text: text,
      advice: remedies(lagging, nodes, idle: idle, isComplete: unmeasured.isEmpty), causes: causes)
  }

  private static func names(_ followers: [AdminFollowerReport]) -> [String] {
    Set(followers.map(\.name)).sorted()
  }

  /// Returns a step for each cause that keeps these followers out of sync. `idle`: nodes that run and do not serve.
  /// `isComplete`: no other replicas are out of sync.
  private static func remedies(
    _ followers: [AdminFollowerReport], _ nodes: [AdminClusterNode], idle: [AdminClusterNode],
    isComplete: Bool = true
  ) -> String {
    let ids = Set(followers.map(\.nodeID))
    let unreachable = nodes.filter { isUnreachable($0) || isDown($0) && ids.contains($0.nodeID) }
      .filter { !isComplete || ids.contains($0.nodeID) }
    let idle = idle.filter { !isComplete || ids.contains($0.nodeID) }
    let explained = Set((unreachable + idle).map(\.nodeID))
    let others = followers.filter { !explained.contains($0.nodeID) }
    var steps: [String] = []
    func add(_ names: [String], _ step: (String) -> String) {
      if !names.isEmpty { steps.append(step(Readable.list(names))) }
    }
    add(unreachable.map(\.name)) { "start \($0)" }
    add(idle.map(\.name)) { "see the lines node and data for \($0)" }
    add(names(others.filter(\.tooOld))) { "upgrade \($0)" }
    add(names(others.filter { $0.newer > 0 })) {
      "replicas on \($0) are newer than a restored backup: see the line rollback"
    }
    let rest = others.filter { !$0.tooOld && $0.newer == 0 }
    let slow = rest.filter { $0.stalled || !$0.hasProgressed || $0.idleNs >= progressWithin }
    let failing = slow.filter { $0.stalled || $0.idleNs >= stuckAfter }
    add(names(failing)) { names in
      let reason = failing.first { !$0.trouble.isEmpty }.map { " (\($0.trouble))" } ?? ""
      return "see the other lines and the log of \(names)\(reason)"
    }
    if !steps.isEmpty { return steps.joined(separator: "; ") }
    return isComplete && slow.isEmpty && !rest.isEmpty
      ? "wait: the replicas are catching up" : "check again in a minute"
  }
}
