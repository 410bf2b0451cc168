internal import AdminMessages
internal import Base

/// A drain hands slots to every node that has a share. If one of those cannot take them, the drain would never finish.
enum DrainTargets {
  /// Throws `conflict` if the node has slots to hand over, and another node with a share is down or has a full disk.
  static func requireFit(forDraining name: String, _ call: Call) throws(Fault) {
    let nodes: [AdminClusterNode] = try NodeView.list(call).nodes.filter { !$0.forgotten }
    // Draining a node that is down is the remedy, whatever the state of the others.
    guard let source = nodes.first(where: { $0.name == name || $0.nodeID == name }),
      source.owned > 0, !NodeView.isDown(source)
    else { return }
    let targets: [AdminClusterNode] = nodes.filter {
      $0.nodeID != source.nodeID && $0.ring == "serving" && $0.weight > 0
    }
    func refusal(_ target: AdminClusterNode, _ state: String, remedy: String) -> Fault {
      Fault(
        .conflict,
        "\(source.name) cannot be drained, because \(target.name) would get some of its slots and \(state). "
          + "\(remedy), or drain that node first: posthouse node drain \(target.name)")
    }
    if let down = targets.first(where: NodeView.isDown) {
      throw refusal(down, "is down", remedy: "Start \(down.name)")
    }
    let full: Set<String> = nodesWithDiskProblems(call)
    if let target = targets.first(where: { full.contains($0.nodeID) }) {
      throw refusal(target, "cannot store them", remedy: "Free space on \(target.name)'s disk")
    }
  }

  /// Returns ids. A node that does not report counts as healthy.
  private static func nodesWithDiskProblems(_ call: Call) -> Set<String> {
    let answer: AdminGetReportsResponse? = try? call.link().call(
      AdminService.getReports, AdminGetReportsRequest(), timeout: try call.timeout())
    let reports: [AdminNodeReport] = (answer?.reports ?? []).filter {
      $0.status?.notReadyCauses.contains(UnreadyCause.disk.rawValue) == true
    }
    return Set(reports.map(\.nodeID))
  }
}
