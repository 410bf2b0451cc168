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
          advice: "a node that keeps tenants is down",
          causes: health.causes(ofNodes: health.missing.map(\.name)))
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
  static func isUnreachable(_ n: AdminClusterNode) -> Bool {
    switch n.member {
    case "self", "alive": false
    case "left": n.owned > 0
    default: true
    }
  }

  /// Whether membership has given the node up, or the node has said that it stops.
  static func isDown(_ n: AdminClusterNode) -> Bool { n.member == "dead" || n.member == "left" }

  static let members = clustered("members") { nodes, ring, health in
    // A node whose slots have failed over owns none, and is missed as a follower.
    let holders = Set(ring.nodes.filter { $0.copies > 0 }.map(\.nodeID))
    let unreachable = nodes.filter {
      isUnreachable($0) || $0.member == "left" && holders.contains($0.nodeID)
    }
    if unreachable.isEmpty {
      return Finding(
        check: "members", grade: .ok, text: "\(nodes.count) of \(nodes.count) nodes up")
    }
    let silentRegions: [String] = RegionOutage(health)?.regions ?? []
    return Finding(
      check: "members", grade: .bad,
      text: unreachable.map {
        "\($0.name) \($0.member == "unknown" ? "never heard from" : $0.member)"
      }
      .joined(separator: ", "),
      advice: RegionOutage(health)?.remedy
        ?? "start them (systemctl start posthoused); for one that is lost: "
        + (isMetadataWritable(health) ? forgetAdvice(unreachable) : "repair the metadata first"),
      causes: unreachable.allSatisfy { silentRegions.contains($0.region) } ? [.regions] : [])
  }

  /// Only a node that still owns slots takes data with it.
  private static func forgetAdvice(_ unreachable: [AdminClusterNode]) -> String {
    let owners = unreachable.filter { $0.owned > 0 }
    if owners.isEmpty { return "posthouse node forget NODE" }
    if owners.count == unreachable.count { return "posthouse node forget NODE --allow-loss" }
    return "posthouse node forget NODE, with --allow-loss for \(Readable.list(owners.map(\.name)))"
  }

  /// Nodes that run on another data directory than the cluster knows, or twice.
  static let data = Check(name: "data") { health in
    (health.members?.nodes ?? []).filter { !$0.held.isEmpty }.map {
      Finding(check: "data", grade: .bad, text: $0.held, advice: $0.advice)
    }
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
    let alive = Set((health.members?.nodes ?? []).filter { !isUnreachable($0) }.map(\.nodeID))
    return health.missing.filter { $0.code != "unimplemented" && alive.contains($0.nodeID) }.map {
      Finding(
        check: "reports", grade: .warning, text: "does not say how it is: \($0.why)",
        advice: "ask it itself: posthouse check", node: $0.name)
    }
  }
}
