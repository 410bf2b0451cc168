internal import Base

/// The redundancy that operators intend, against which `posthouse check` judges the ring. It plays no part in plans.
///
/// The intent rises with the nodes that join. It does not fall when nodes are drained, lost or forgotten, but only when an
/// operator accepts the smaller cluster.
public struct RingIntent: Hashable, Sendable {
  /// So many replicas are enough while the ring has no more nodes than that. nil: all of the map's replicas are intended.
  public private(set) var acceptedReplicas: Int?
  /// The regions that have had a node with a weight. No name is empty.
  public private(set) var regions: Set<String>

  /// The defaults are the intent of a cluster that has stored none. Raised by its nodes, it is what that cluster has.
  public init(acceptedReplicas: Int? = 1, regions: Set<String> = []) {
    self.acceptedReplicas = acceptedReplicas
    self.regions = regions
  }

  /// The intent that asks for no more than the map's nodes can provide.
  public init(accepting map: RingMap) {
    let count: Int = max(1, map.nodes.count { $0.state != .gone && $0.weight > 0 })
    self = RingIntent(acceptedReplicas: count < map.replicas ? count : nil).raised(by: map.nodes)
  }

  /// Returns the intent with these nodes. A drained node counts, because it may be away only for maintenance.
  public func raised(by nodes: [RingNode]) -> RingIntent {
    let members: [RingNode] = nodes.filter { $0.state != .gone && $0.weight > 0 }
    var next: RingIntent = self
    if let acceptedReplicas, members.count > acceptedReplicas { next.acceptedReplicas = nil }
    next.regions.formUnion(members.filter { !$0.region.isEmpty }.map(\.region))
    return next
  }

  /// Returns the intended replicas of each slot in a ring that is set to `configured` replicas.
  public func replicas(of configured: Int) -> Int {
    min(configured, acceptedReplicas ?? configured)
  }
}

extension RingMap {
  /// The fewest replicas that the map gives a slot outside bindings and pools, the owner's counted.
  public var placedReplicas: Int {
    regions.freeSlots(of: slotCount, among: nodes).map { 1 + followerSlice(of: $0).count }.min()
      ?? 0
  }
}
