import ClusterMessages
package import NodeCore

// The version's text in a node's entry decides, as a keeper of 0.2.0 would drop a new field when it stores the entry.
extension [NodeID: ClusterRelay] {
  /// The lowest version that any node last ran. Nodes that are down count, and forgotten nodes do not.
  var lowestVersion: ClusterVersion {
    values.filter { !$0.forgotten }.map { ClusterVersion(release: $0.version) }.min() ?? .unrecorded
  }
}

extension ClusterHost {
  /// Returns the name of a node that keeps the cluster below a version; nil: the cluster has that version. From any thread.
  package func node(olderThan version: ClusterVersion) -> String? {
    if map.value.clusterVersion >= version { return nil }
    return standing.value.nodes.values
      .filter { !$0.forgotten && ClusterVersion(release: $0.version) < version }.map(\.name).min()
  }
}
