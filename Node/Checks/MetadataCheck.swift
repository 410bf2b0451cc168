internal import AdminMessages

extension Check {
  /// Whether the map can change now, and whether it still could after the loss of a node.
  static let metadata = Check(name: "metadata") { health in
    guard let list = health.members else { return [] }
    let nodes = list.nodes.filter { !$0.forgotten }
    guard let status = list.metadata, status.store != "embedded" else {
      return [embedded(list.metadata, nodes)]
    }
    return [etcd(status, nodes, health)]
  }

  /// Whether commands that change the ring can succeed.
  static func isMetadataWritable(_ health: Health) -> Bool {
    metadata.look(health).allSatisfy { $0.grade != .bad }
  }

  private static func finding(_ grade: Finding.Grade, _ text: String, _ advice: String = "")
    -> Finding
  {
    Finding(check: "metadata", grade: grade, text: text, advice: advice)
  }

  private static func embedded(_ status: AdminMetadataStatus?, _ nodes: [AdminClusterNode])
    -> Finding
  {
    let host = nodes.first(where: \.hostsMetadata)
    guard let host, !isUnreachable(host) else {
      return finding(
        .bad, host.map { "\($0.name), its host, is down" } ?? "no node hosts it",
        "start its host: joins and changes of the ring wait for it")
    }
    guard let status, status.mode == "external" || (status.mode == "auto" && nodes.count >= 3)
    else {
      return finding(.ok, "on \(host.name)")
    }
    let reason = status.trouble.isEmpty ? "" : " (\(status.trouble))"
    return finding(
      .warning, "only on \(host.name)\(reason): while it is down, failover, joins and moves wait",
      (status.mode == "auto" ? "with etcd installed on three nodes: " : "")
        + "posthouse metadata move")
  }

  private static func etcd(
    _ status: AdminMetadataStatus, _ nodes: [AdminClusterNode], _ health: Health
  ) -> Finding {
    let isExternal = status.store == "external"
    let names = status.members.map(\.node).joined(separator: ", ")
    let place = isExternal ? "in an external etcd" : "in etcd on \(names)"
    if !status.trouble.isEmpty {
      return finding(
        .bad, "\(status.trouble): failover, joins and moves wait",
        (isExternal ? "bring etcd back" : "start a quorum of \(names)")
          + "; if it is lost for good: posthouse metadata recover")
    }
    if !status.alarms.isEmpty {
      return finding(
        .bad,
        "etcd has the alarm \(Readable.list(status.alarms)) and refuses writes: failover, joins and moves wait",
        (status.alarms == ["NOSPACE"]
          ? "free space in etcd (etcdctl compact, etcdctl defrag)" : "repair etcd's members")
          + ", then: etcdctl alarm disarm")
    }
    let unwell = status.members.filter { !["leader", "follower"].contains($0.state) }
    if !unwell.isEmpty {
      let down = nodes.filter { isUnreachable($0) || isDown($0) }.map(\.name)
        .filter { name in unwell.contains { $0.node == name } }
      var found: Finding = finding(
        .warning, "\(place); " + unwell.map { "\($0.node): \($0.state)" }.joined(separator: ", "),
        down.isEmpty
          ? "check again in a minute; if this lasts, read the log of "
            + Readable.list(unwell.map(\.node))
          : "start \(Readable.list(down)), or forget what is lost")
      found.causes = health.causes(ofNodes: unwell.map(\.node))
      return found
    }
    let staying = nodes.filter { $0.ring != "draining" }
    let drained = status.members.map(\.node).filter { name in
      nodes.contains { $0.name == name && $0.ring == "draining" }
    }
    if !drained.isEmpty, drained.count * 2 >= status.members.count {
      return finding(
        .warning, "\(place), which has no quorum without the drained \(Readable.list(drained))",
        "keep them running until their votes have moved; that requires etcd on the other nodes"
      )
    }
    if !isExternal, status.members.count < min(3, staying.count) {
      let unfit = staying.filter { isUnreachable($0) || !$0.held.isEmpty }
      return finding(
        .warning, "\(place) only: without one of them, failover, joins and moves wait",
        staying.count - unfit.count > status.members.count
          ? "if this lasts, see that three nodes have the same etcd: posthouse metadata show"
          : "bring back \(Readable.list(unfit.map(\.name))), or add a node")
    }
    if isExternal != (status.mode == "external") {
      return finding(.warning, "\(place), against cluster.metadata", "posthouse metadata move")
    }
    return finding(.ok, place)
  }
}
