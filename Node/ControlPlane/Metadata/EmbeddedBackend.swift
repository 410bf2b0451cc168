import ClusterMessages
import NodeCore

/// One node holds the metadata on its disk, and all others go by its word.
///
/// The host is the node that has bootstrapped the cluster, and no other is ever elected. While it is down, changes of the
/// metadata wait, and nothing else does.
struct EmbeddedBackend: MetadataBackend {
  func keeperNode(own: NodeID, host: NodeID) -> NodeID { host }

  func lastingHost(_ named: NodeID) -> NodeID { named }

  func shownPlace(host: String) -> String { host }

  func movesWithGrowth(_ settings: NodeSettings.MetadataStorage) -> Bool { settings.mode == .auto }

  func ownsCluster(isHost: Bool, nodeCount: Int) -> Bool { isHost }

  func isForeign(_ other: ClusterState, own: NodeID, founding: UInt64) -> Bool {
    if other.etcd != nil { return other.founding != founding }
    return NodeID(other.host) != own && other.host != 0
  }

  var isWatched: Bool { false }

  var deliversChanges: Bool { false }

  func syncTarget(host: NodeID?, isSilent: Bool, peerInTurn: @autoclosure () -> NodeID?) -> NodeID?
  {
    host
  }

  func needsFreshLoads(nodeCount: Int) -> Bool { false }

  func acceptsPush(_ state: ClusterState, isFromHost: Bool) -> Bool { isFromHost }

  func syncRefusal(by name: String, isBehind: Bool, removal: String?) -> Fault? { nil }

  func refersJoin(reachesHost: Bool) -> Bool { false }

  func keySource(host: NodeID, peer: @autoclosure () -> NodeID?) -> NodeID { host }

  func keyHolders(among others: [NodeID]) -> [NodeID] { [] }

  func passesKeys(involvingHost: Bool) -> Bool { involvingHost }

  func acceptsKeys(areNewer: Bool) -> Bool { true }

  var missingKeyHost: String { "nobody hosts the signing keys yet" }
}
