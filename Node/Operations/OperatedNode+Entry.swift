import ClusterMessages
import ControlPlane
package import DataPlane
import NodeCore

extension OperatedNode {
  /// From any thread.
  package var entryFitness: EntryFitness {
    // While the node starts, another thread may be setting `cluster`.
    guard readiness.isServing, let cluster, let silent = links?.silentPeers else { return .unknown }
    if readiness.withheld != nil { return .isolated }
    let nodes = cluster.standing.value.nodes.filter { !$0.value.forgotten }
    return EntryFitness(
      region: nodes[cluster.own]?.region ?? "",
      nodes: nodes.map { (region: $0.value.region, isHeard: !silent.contains($0.key)) })
  }
}
