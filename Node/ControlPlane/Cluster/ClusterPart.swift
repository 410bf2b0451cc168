import DataPlane
import NodeCore
import PeerRpc
import SlotStore

/// A part of the control plane. It owns its state, which belongs to the cluster's loop. It calls the lower parts that its `init`
/// takes, and reaches higher ones only by its events, the properties named `on...`.
///
/// `ClusterHost` owns all parts, and ends the loop before it goes. Their own references are unowned, so that a timer or a call
/// that is left over keeps no store and no loop alive.
///
/// Events run at once, so a part must be consistent before it raises one. `make check` refuses a cycle of types with more than
/// 1,500 lines, and `ops/dev/type_cycles.py Node/ControlPlane` lists the cycles.
package class ClusterPart: @unchecked Sendable {
  unowned let local: LocalNode
  init(_ local: LocalNode) { self.local = local }

  final var node: NodeContext { local.node }
  final var plane: DataPlaneHost { local.plane }
  final var settings: NodeSettings.Cluster { local.settings }
  final var own: NodeID { local.own }
  final var name: String { local.name }
  final var loop: EventLoop { local.loop }
  final var calls: ClusterCalls { local.calls }
  final var rows: ClusterRows { local.rows }
  final var map: Guarded<RingMap> { local.map }
  final var standing: Guarded<ClusterStanding> { local.standing }
  final var gate: SlotGate { local.gate }
  final var status: NodeStatus { local.status }
  final var isSealed: Bool { status.isSealed }
}
