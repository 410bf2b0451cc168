internal import AdminMessages

extension Health {
  /// A node's report names the setting in these words.
  public static let manualFailover: String = "cluster.failover_after = 0s"

  /// The setting is the operator's choice if all nodes have it. On some nodes only, it is a mistake or is left from a restore.
  fileprivate var isFailoverManual: Bool {
    !reports.isEmpty
      && reports.allSatisfy { $0.settingsAgainstFailover == [Self.manualFailover] }
  }
}

// These checks say whether the cluster would survive a restart, and the loss of a node.
extension Check {
  /// The line names the nodes that have tested their files. A failure is among a node's own problems, and replaces this finding.
  static let restart: Check = Check(name: "restart") { health in
    let tested: [String] = health.reports.filter(\.testsStart).map(\.name).sorted()
    if tested.isEmpty { return [] }
    let others: [String] =
      health.reports.filter { !$0.testsStart }.map(\.name) + health.missing.map(\.name)
    let rest: String = others.isEmpty ? "" : "; not tested: \(Readable.list(others.sorted()))"
    return [
      Finding(check: "restart", grade: .ok, text: "\(Readable.list(tested)) can start again\(rest)")
    ]
  }

  /// A quorum survives the loss of one member from this size on.
  private static let leastForFailover: Int = 3

  /// The line only warns, because the cluster still serves. A node that is meant to be alone gets no line.
  static let failover: Check = Check(name: "failover") { health in
    let intended: UInt32 = health.ring.intended.replicas
    guard intended > 1 || health.ring.nodes.count(where: { $0.state != "gone" }) > 1 else {
      return []
    }
    if intended < leastForFailover, health.ring.shortfall.replicaText == nil {
      let replicas: String = intended == 1 ? "1 replica" : "\(intended) replicas"
      let text: String = "no slot fails over, because the cluster intends only \(replicas)"
      return [Finding(check: "failover", grade: .ok, text: text)]
    }
    let lasting: [Finding] = obstaclesToFailover(health)
    if !lasting.isEmpty { return lasting }
    // Slots that wait to move still fail over.
    let unwell: [String] = [members, data, metadata, slots, replicas].filter { check in
      check.look(health).contains { $0.grade >= (check.name == slots.name ? .bad : .warning) }
    }.map(\.name)
    if unwell.isEmpty {
      let text: String =
        health.isFailoverManual
        ? "failover is manual (\(Health.manualFailover)): a lost node's slots wait for an operator"
        : "any one node can fail"
      return [Finding(check: "failover", grade: .ok, text: text)]
    }
    var finding: Finding = noFailover(
      "the loss of a node may stop slots now", "see the lines: \(Readable.list(unwell))")
    finding.causes = unwell.compactMap { CheckName(rawValue: $0) }
    return [finding]
  }

  /// Returns the obstacles that follow from the cluster's size and settings.
  private static func obstaclesToFailover(_ health: Health) -> [Finding] {
    var found: [Finding] = []
    let holders: Int = health.ring.nodes.count { $0.copies > 0 }
    let shortfall: Shortfall = health.ring.shortfall
    if let text = shortfall.replicaText {
      let effect: String =
        shortfall.takerCount < leastForFailover ? ", and failover requires three nodes" : ""
      found.append(noFailover(text + effect, shortfall.advice()))
    } else if holders < leastForFailover {
      found.append(
        noFailover(
          "failover requires three nodes with replicas, and the ring has \(holders)",
          "wait until the slots have moved"))
    } else if let store = health.members?.metadata, store.store == "embedded",
      store.mode == "embedded", !health.isFailoverManual
    {
      found.append(
        noFailover(
          "no slot fails over while the metadata's host is down",
          "set cluster.metadata = \"auto\" on all nodes, then: posthouse metadata move"))
    }
    if health.isFailoverManual { return found }
    for report in health.reports where !report.settingsAgainstFailover.isEmpty {
      var finding: Finding = noFailover(
        "failover is off (\(Readable.list(report.settingsAgainstFailover)))",
        "remove the setting and restart the node")
      finding.node = report.name
      found.append(finding)
    }
    return found
  }

  private static func noFailover(_ text: String, _ advice: String) -> Finding {
    Finding(check: "failover", grade: .warning, text: text, advice: advice)
  }
}
