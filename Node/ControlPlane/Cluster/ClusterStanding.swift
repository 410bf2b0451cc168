package import ClusterMessages
package import Membership
package import NodeCore

/// What the cluster's loop publishes for other threads, and for `/metrics`.
package struct ClusterStanding: Sendable {
  /// Has a map, and so serves.
  var isIn = false
  /// A fault that no waiting can fix.
  var fault: Fault?
  package var nodes: [NodeID: ClusterRelay] = [:]
  package var members: [NodeID: MemberState] = [:]
  package var absentMembers: [NodeID] { members.filter { $0.value != .alive }.map(\.key) }
  package var roundTrips: [NodeID: (least: Int64, median: Int64)] = [:]
  package var host = NodeID.none
  /// As the metadata had it when this node last heard of it.
  var intent: RingIntent = RingIntent()
  package var backend: any MetadataBackend = EmbeddedBackend()
  package var isEtcdDown = false
  package var etcdAlarms = 0
  package var detours = 0
  var mapPushes = 0
  package var syncFailures = 0
  /// A backup requires one map at all nodes, so no exchange of slots begins before this monotonic time.
  package var quietUntil: Instant = .zero
  /// The largest certain difference between another node's clock and this one's.
  package var clockDifference = Interval(nanoseconds: 0)
}
