import ClusterMessages
import NodeCore

// The version's text in a node's entry decides, as a keeper of 0.2.0 would drop a new field when it stores the entry.
extension [NodeID: ClusterRelay] {
  /// The lowest version that any node last ran. Nodes that are down count, and forgotten nodes do not.
  var lowestVersion: ClusterVersion {
    values.filter { !$0.forgotten }.map { ClusterVersion(release: $0.version) }.min() ?? .unrecorded
  }

  /// Returns the names of the nodes that keep the cluster below a version, in ascending order.
  func names(olderThan version: ClusterVersion) -> [String] {
    values.filter { !$0.forgotten && ClusterVersion(release: $0.version) < version }.map(\.name)
      .sorted()
  }
}
