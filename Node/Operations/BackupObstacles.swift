import ControlPlane
import NodeCore
import Replication

/// The slots for which a node's snapshot waits. None of them waits for a full disk, a node that is down, or lanes.
struct BackupObstacles {
  let map: RingMap
  let cluster: ClusterHost
  /// The slots of this node that wait for their election.
  let held: Set<UInt16>

  var texts: [String] {
    let counts: [(slots: Int, state: String)] = [
      (arrivingCount, "are moving to this node"),
      (held.subtracting(map.laneSlots).count, "wait for their recovery"),
    ]
    return counts.filter { $0.slots > 0 }.map { "\($0.slots) slots \($0.state)" }
  }

  /// Each node counts the moves to itself that can finish. The slot of any other move stays complete at its owner.
  private var arrivingCount: Int {
    if lacksSpace { return 0 }
    let absent: Set<NodeID> = Set(cluster.standing.value.absentMembers)
    return map.movingSlots.count {
      map.move(of: $0)?.target.owner == cluster.own && !absent.contains(map.owner(of: $0))
    }
  }

  /// Whether this node will decline slots until somebody frees space.
  private var lacksSpace: Bool {
    let node: NodeContext = cluster.node
    var pressure: DiskPressure = DiskPressure(minFree: node.settings.diskMinFreeBytes)
    pressure.observe(
      free: UInt64(clamping: node.store.diskFree()), isRefusing: node.readiness.isDiskFull,
      at: Timestamp.monotonic())
    return pressure.lacksSpace
  }
}
