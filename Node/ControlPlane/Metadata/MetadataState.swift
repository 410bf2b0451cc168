import ClusterMessages
package import NodeCore

/// Where the cluster's metadata is, and this node's way to it. Belongs to the cluster's loop.
package final class MetadataState: @unchecked Sendable {
  /// The newest record of the etcd that holds the metadata, on disk too; nil: the metadata is embedded.
  var record: ClusterEtcd?
  /// With etcd every node has a keeper; with the embedded store only its host. `KeeperHost` sets it.
  var keeper: RingKeeper?
  /// The reason why the last read of the store failed; nil: it answers. `EtcdHost` sets it.
  package internal(set) var outage: Fault?

  init(record: ClusterEtcd?) { self.record = record }

  /// The rules of the store that holds the metadata at this moment.
  var backend: any MetadataBackend {
    guard let record else { return EmbeddedBackend() }
    return EtcdBackend(id: record.id, deliversChanges: outage == nil)
  }

  /// The metadata has left the embedded store for good, so no node may open or recover that store.
  var hasMoved: Bool { record != nil }

  /// This node's disk holds the only copy of the metadata.
  var isHostedHere: Bool { keeper?.isShared == false }
}
