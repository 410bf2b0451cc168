import ClusterMessages
import ControlPlane
package import DataPlane
import NodeCore

// Any thread may ask these questions.
extension OperatedNode {
  package var entryFitness: EntryFitness {
    // While the node starts, another thread may be setting `cluster`.
    guard readiness.isServing, let cluster else { return .unknown }
    if readiness.withheld != nil { return .isolated }
    let nodes = cluster.standing.value.nodes.filter { !$0.value.forgotten }
    let heard: Set<NodeID> = cluster.heardNodes
    return EntryFitness(
      region: nodes[cluster.own]?.region ?? "",
      nodes: nodes.map { (region: $0.value.region, isHeard: heard.contains($0.key)) },
      hasQuorum: heard.count == nodes.count || cluster.map.value.hasQuorum(among: heard))
  }

  /// Whether a tenant is bound to this node's region.
  package var hasBoundTenants: Bool {
    regions.value.bindings.contains { $0.isBound && $0.region == settings.cluster?.region }
  }

  /// Whether a write to a channel, a queue's log or a tenant can succeed through this node.
  package func canCommit(to name: String) -> Bool {
    guard readiness.isServing, readiness.withheld == nil, let cluster else { return false }
    return cluster.map.value.canCommit(toName: name, among: cluster.heardNodes)
  }
}

extension ClusterHost {
  /// This node, and the peers that it hears.
  var heardNodes: Set<NodeID> {
    Set(standing.value.nodes.filter { !$0.value.forgotten }.keys).subtracting(links.silentPeers)
  }
}
