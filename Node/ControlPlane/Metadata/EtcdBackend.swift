import ClusterMessages
import NodeCore

/// Every node reads and changes the metadata in etcd, and a lease names the coordinator.
struct EtcdBackend: MetadataBackend {
  let id: UInt64
  let deliversChanges: Bool

  func keeperNode(own: NodeID, host: NodeID) -> NodeID { own }

  /// The lease names the coordinator, and a version without etcd must not take it for the host of an embedded store.
  func lastingHost(_ named: NodeID) -> NodeID { .none }

  func shownPlace(host: String) -> String { "etcd" }

  func movesWithGrowth(_ settings: NodeSettings.MetadataStorage) -> Bool { false }

  func ownsCluster(isHost: Bool, nodeCount: Int) -> Bool { nodeCount == 1 }

  func isForeign(_ other: ClusterState, own: NodeID, founding: UInt64) -> Bool {
    other.founding != founding
  }

  var isWatched: Bool { true }

  func syncTarget(host: NodeID?, isSilent: Bool, peerInTurn: @autoclosure () -> NodeID?) -> NodeID?
  {
    host == nil || isSilent ? peerInTurn() : host
  }

  /// Each node shows the ring itself, with the loads: in a small cluster they are cheap to keep fresh.
  func needsFreshLoads(nodeCount: Int) -> Bool { nodeCount <= 16 }

  func acceptsPush(_ state: ClusterState, isFromHost: Bool) -> Bool { state.etcd?.id == id }

  func syncRefusal(by name: String, isBehind: Bool, removal: String?) -> Fault? {
    if isBehind { return Fault(.unavailable, "\(name) has an older list of nodes than the caller") }
    // The caller must not take this node's exile for its own.
    return removal.map { Fault(.unavailable, $0) }
  }

  /// New nodes go to the coordinator, so that each join is planned after the one before.
  func refersJoin(reachesHost: Bool) -> Bool { reachesHost }

  func keySource(host: NodeID, peer: @autoclosure () -> NodeID?) -> NodeID { peer() ?? host }

  func keyHolders(among others: [NodeID]) -> [NodeID] { others }

  func passesKeys(involvingHost: Bool) -> Bool { true }

  func acceptsKeys(areNewer: Bool) -> Bool { areNewer }

  var missingKeyHost: String { "etcd names no coordinator now: a new key waits" }
}
