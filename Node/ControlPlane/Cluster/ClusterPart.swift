import DataPlane
import NodeCore
import PeerRpc
import SlotStore

/// A part of the `ClusterHost`. Each part owns its state, which belongs to the cluster's loop; the others read it, and change it
/// through its methods.
package class ClusterPart: @unchecked Sendable {
  unowned let cluster: ClusterHost
  init(_ cluster: ClusterHost) { self.cluster = cluster }

  final var node: NodeContext { cluster.node }
  final var plane: DataPlaneHost { cluster.plane }
  final var settings: NodeSettings.Cluster { cluster.settings }
  final var own: NodeID { cluster.own }
  final var name: String { cluster.name }
  final var loop: EventLoop { cluster.loop }
  final var calls: ClusterCalls { cluster.calls }
  final var rows: ClusterRows { cluster.rows }
  final var map: Guarded<RingMap> { cluster.map }
  final var standing: Guarded<ClusterHost.Standing> { cluster.standing }
  final var gate: SlotGate { cluster.gate }
  final var etcd: EtcdHost { cluster.etcd }
  final var usesEtcd: Bool { cluster.usesEtcd }
  final var hostsMetadata: Bool { cluster.hostsMetadata }
  final var isSealed: Bool { cluster.isSealed }
  final var roster: Roster { cluster.roster }
  final var maps: MapReceiver { cluster.maps }
  final var members: MembershipHost { cluster.members }
  final var proof: DirectoryProver { cluster.proof }
  final var witness: DirectoryWitness { cluster.witness }
  final var bootstrap: Bootstrap { cluster.bootstrap }
  final var seeds: Seeds { cluster.seeds }
  final var exile: Exile { cluster.exile }
}
