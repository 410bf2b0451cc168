internal import AdminMessages
internal import Base

// Checks of what the asked node says of its cluster.
extension Check {
  static let tenants = Check(name: "tenants") { health in
    switch health.tenants {
    case .notAsked: []
    case .unknown(let fault):
      [
        Finding(
          check: "tenants", grade: .warning, text: "\(fault.code.rawValue): \(fault)",
          advice: "a node that keeps tenants is away")
      ]
    case .none:
      [
        Finding(
          check: "tenants", grade: .warning, text: "none: nobody can open a stream",
          advice: "posthouse tenant create NAME")
      ]
    case .some:
      [
        Finding(
          check: "tenants", grade: .ok,
          text: "there are some, \(health.status.tenants) on this node")
      ]
    }
  }

  /// A check of a node in a cluster. `nodes` without those that were forgotten.
  private static func clustered(
    _ name: String,
    _ look: @escaping @Sendable (_ nodes: [AdminClusterNode], AdminRing, Health) -> Finding?
  ) -> Check {
    Check(name: name) { health in
      guard let members = health.members else { return [] }
      return look(members.nodes.filter { !$0.forgotten }, health.ring, health).map { [$0] } ?? []
    }
  }

  /// One that left on purpose and owns nothing is not missed; one that was never heard from is.
  static func isAway(_ n: AdminClusterNode) -> Bool {
    switch n.member {
    case "self", "alive": false
    case "left": n.owned > 0
    default: true
    }
  }

  static let members = clustered("members") { nodes, ring, health in
    // A node whose slots have failed over owns none, and is missed as a follower.
    let holders = Set(ring.nodes.filter { $0.copies > 0 }.map(\.nodeID))
    let away = nodes.filter { isAway($0) || $0.member == "left" && holders.contains($0.nodeID) }
    if away.isEmpty {
      return Finding(
        check: "members", grade: .ok, text: "\(nodes.count) of \(nodes.count) there")
    }
    return Finding(
      check: "members", grade: .bad,
      text: away.map { "\($0.name) \($0.member == "unknown" ? "never heard from" : $0.member)" }
        .joined(separator: ", "),
      advice: "start them (systemctl start posthoused); for one that is lost: "
        + (isMetadataWritable(health)
          ? "posthouse node forget NODE --allow-loss" : "repair the metadata first"))
  }

  /// Nodes that run on another data directory than the cluster knows, or twice.
  static let data = Check(name: "data") { health in
    (health.members?.nodes ?? []).filter { !$0.held.isEmpty }.map {
      Finding(check: "data", grade: .bad, text: $0.held, advice: $0.advice)
    }
  }

  /// Owners add a finding of their own for slots without a quorum.
  static let slots = clustered("slots") { nodes, ring, _ in
    let ownerless = nodes.filter { isAway($0) && $0.member != "suspect" && $0.owned > 0 }
    if !ownerless.isEmpty {
      let slots = ownerless.reduce(0) { $0 + Int($1.owned) }
      return Finding(
        check: "slots", grade: .bad,
        text: "\(slots) of \(ring.slots) belong to nodes that are away",
        advice: "start those nodes: nobody else serves these channels; the log of a follower says "
          + "why they do not fail over")
    }
    if ring.moving > 0 {
      return Finding(
        check: "slots", grade: .warning, text: "\(ring.moving) of \(ring.slots) wait to move",
        advice: "posthouse ring show")
    }
    return Finding(
      check: "slots", grade: .ok, text: "\(ring.slots), map version \(ring.version)")
  }

  /// Replicas of slots on other nodes.
  static let copies = clustered("copies") { nodes, ring, health in
    let owners = nodes.filter { $0.owned > 0 }
    if ring.replicas < 2 || owners.count < 2 { return nil }
    // A node that does not serve replicates nothing, whatever its version and settings.
    let unready = Set(health.reports.filter { $0.status?.ready == false }.map(\.nodeID))
    let idle = nodes.filter { !isAway($0) && (!$0.held.isEmpty || unready.contains($0.nodeID)) }
    let quiet = owners.filter { $0.copiesWanted == 0 && $0.hasLoad && !isAway($0) }
    let silent = quiet.filter { !idle.contains($0) }
    if !silent.isEmpty {
      return Finding(
        check: "copies", grade: .warning,
        text: "\(silent.map(\.name).joined(separator: ", ")) keeps its slots to itself",
        advice: "upgrade it, or take cluster.copies = false out of its configuration")
    }
    let behind = nodes.filter { $0.copiesWhole < $0.copiesWanted }
    let wanted = nodes.reduce(0) { $0 + Int($1.copiesWanted) }
    if behind.isEmpty, !quiet.isEmpty {
      return Finding(
        check: "copies", grade: .warning,
        text: "the slots of \(Readable.list(quiet.map(\.name))) are not replicated",
        advice: copiesAdvice(away: [], idle: quiet))
    }
    if behind.isEmpty {
      return Finding(check: "copies", grade: .ok, text: "all \(wanted) are whole")
    }
    let missing = behind.map { "\($0.name) lacks \($0.copiesWanted - $0.copiesWhole)" }
    return Finding(
      check: "copies", grade: .warning, text: "of \(wanted), \(missing.joined(separator: ", "))",
      advice: copiesAdvice(away: nodes.filter(isAway), idle: idle))
  }

  /// `idle`: nodes that run and do not serve. One look shows no progress, so none is promised.
  private static func copiesAdvice(away: [AdminClusterNode], idle: [AdminClusterNode]) -> String {
    var steps: [String] = []
    if !away.isEmpty { steps.append("start \(Readable.list(away.map(\.name)))") }
    if !idle.isEmpty {
      steps.append("see the lines node and data for \(Readable.list(idle.map(\.name)))")
    }
    return steps.isEmpty
      ? "check again in a minute; if the numbers do not fall, read the logs of these nodes"
      : steps.joined(separator: "; ")
  }

  static let versions = clustered("versions") { nodes, _, _ in compareVersions(nodes) }

  static func compareVersions(_ nodes: [AdminClusterNode]) -> Finding {
    let known = nodes.filter { !$0.version.isEmpty }
    let builds = Dictionary(grouping: known, by: \.build).sorted { $0.key < $1.key }
    // A node that does not know its commit may run any.
    let commits = Set(known.map(\.commit)).subtracting([""])
    if Set(known.map(\.version)).count < 2, commits.count < 2 {
      return Finding(check: "versions", grade: .ok, text: Readable.list(builds.map(\.key)))
    }
    let groups = builds.map { "\($0.key) on \(Readable.list($0.value.map(\.name)))" }
    return Finding(
      check: "versions", grade: .warning, text: groups.joined(separator: "; "),
      advice: "finish the upgrade: neighbouring versions work together, others do not")
  }

  static let ring = clustered("ring") { _, ring, _ in
    guard ring.staged else { return nil }
    return Finding(
      check: "ring", grade: .warning, text: "a change is staged", advice: "posthouse ring plan")
  }

  /// Nodes that are there by all accounts, and yet do not say how they are. Older ones cannot.
  static let reports = Check(name: "reports") { health in
    if let fault = health.fault {
      return [
        Finding(
          check: "reports", grade: .warning, text: "not gathered: \(fault.code.rawValue): \(fault)",
          advice: "try again with a longer --timeout")
      ]
    }
    let alive = Set((health.members?.nodes ?? []).filter { !isAway($0) }.map(\.nodeID))
    return health.missing.filter { $0.code != "unimplemented" && alive.contains($0.nodeID) }.map {
      Finding(
        check: "reports", grade: .warning, text: "does not say how it is: \($0.why)",
        advice: "ask it itself: posthouse check", node: $0.name)
    }
  }
}
