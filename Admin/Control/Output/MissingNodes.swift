internal import AdminMessages

/// The nodes of the cluster that did not answer, so that a list lacks their part. They are named
/// beside the list, so that programs read the list as ever, and by the exit code.
struct MissingNodes {
  private(set) var nodes: [AdminMissingNode] = []

  /// Pages of one list name the same nodes.
  mutating func add(_ more: [AdminMissingNode]) {
    for one in more where !nodes.contains(where: { $0.nodeID == one.nodeID }) { nodes.append(one) }
  }

  var names: String { nodes.map(\.name).joined(separator: ", ") }

  /// Behind the list. `what` they have: `channels`.
  func tell(_ call: Call, _ what: String) {
    if nodes.isEmpty { return }
    call.renderer.showMissing(
      nodes.map { ($0.name, $0.why) }, "not listed: the \(what) of")
    call.outcome = .unreachable
  }
}
