package import ClusterMessages
package import NodeCore

/// The rules in which the embedded store and etcd differ for the rest of a node. Pure, so usable from any thread.
///
/// *Host* stands for the host of the embedded store, or for etcd's coordinator.
package protocol MetadataBackend: Sendable {
  // MARK: changes

  /// The node that changes the map for this one; `.none`: not known.
  func keeperNode(own: NodeID, host: NodeID) -> NodeID
  /// The host that a node may store, or take from another node's word; `.none`: there is no such host.
  func lastingHost(_ named: NodeID) -> NodeID
  /// The place of the metadata, as operators are shown it.
  func shownPlace(host: String) -> String
  /// Whether the metadata moves to another store once the cluster has enough nodes.
  func movesWithGrowth(_ settings: NodeSettings.MetadataStorage) -> Bool

  // MARK: two clusters

  /// Whether the cluster is this node's own, to give up or to keep apart.
  func ownsCluster(isHost: Bool, nodeCount: Int) -> Bool
  /// Whether a seed's state is of another cluster than the one that this node owns.
  func isForeign(_ other: ClusterState, own: NodeID, founding: UInt64) -> Bool

  // MARK: news

  /// Nodes read changes from the store itself. Otherwise they ask the host.
  var isWatched: Bool { get }
  /// Changes reach this node at present without a `Sync`.
  var deliversChanges: Bool { get }
  /// The node to send the next `Sync` to; nil: a seed.
  func syncTarget(host: NodeID?, isSilent: Bool, peerInTurn: @autoclosure () -> NodeID?) -> NodeID?
  /// Whether every `Sync` asks for the nodes' loads.
  func needsFreshLoads(nodeCount: Int) -> Bool
  /// Whether the sender of a pushed state may change the metadata.
  func acceptsPush(_ state: ClusterState, isFromHost: Bool) -> Bool
  /// The reason why this node leaves a `Sync` to others. `isBehind`: it lists the caller as forgotten, by an older list than
  /// the caller's. `removal`: the text that says that it is forgotten itself.
  func syncRefusal(by name: String, isBehind: Bool, removal: String?) -> Fault?
  /// Whether a node with a keeper sends a new node on to the host.
  func refersJoin(reachesHost: Bool) -> Bool

  // MARK: signing keys

  /// The node to fetch the keys from. `peer`: another one that may have them.
  func keySource(host: NodeID, peer: @autoclosure () -> NodeID?) -> NodeID
  /// The nodes that may have newer keys than the host.
  func keyHolders(among others: [NodeID]) -> [NodeID]
  /// Whether two nodes may exchange the keys.
  func passesKeys(involvingHost: Bool) -> Bool
  /// Whether fetched keys replace this node's.
  func acceptsKeys(areNewer: Bool) -> Bool
  /// The reason why no key is rotated while no host is known.
  var missingKeyHost: String { get }
}
