internal import AdminMessages
internal import Base

/// The directory of a cluster's stopped node. It answers from its own slots alone, and every command says so.
struct PartialDirectory {
  /// The cluster's other nodes; at least one.
  private let unasked: [String]

  /// Returns nil for a running node, and for a directory that has all data of its cluster.
  init?(_ link: any AdminLink) {
    guard link.isOffline,
      let status: AdminNodeStatus = try? link.call(
        AdminService.getStatus, AdminGetStatusRequest(), timeout: .seconds(30)),
      !status.unaskedNodes.isEmpty
    else { return nil }
    unasked = status.unaskedNodes
  }

  /// Follows the answer of a command.
  func tell(_ renderer: Renderer) {
    let why: String = "not asked, because the node of this directory is down"
    renderer.showMissing(unasked.map { ($0, why) }, "this answer lacks the data of")
  }

  /// What this directory lacks may exist on another node.
  func qualify(notFound fault: Fault) -> Fault {
    Fault(
      .unreachable,
      "the node of this directory is down, and its part of the cluster's data gives no answer (\(fault)): "
        + "start the node, or ask \(unasked.joined(separator: " or "))")
  }
}
