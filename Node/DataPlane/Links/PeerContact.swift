import NodeCore

/// The peers that a node hears. It tells an owner that is down from a node that is cut off itself.
struct PeerContact: Sendable {
  /// Time after which a peer counts as silent. A link that works, or replication, carries something every 1.5 s at least.
  static let timeout = Interval.milliseconds(2_500)

  /// Time without a link after which a peer counts as lost.
  static let lossTimeout = Interval.seconds(5)

  var peerCount = 0
  var silent: Set<NodeID> = []
  /// The silent peers whose link is down.
  var down: Set<NodeID> = []
  /// The silent peers whose link has been down for `lossTimeout`.
  var lost: Set<NodeID> = []

  /// Whether other nodes may well reach `owner` while this one does not. `none`: no owner is known.
  ///
  /// With detours a node reaches all that its neighbours do, so it is enough to hear a majority of the nodes beside the owner.
  func isCutOff(from owner: NodeID, hasDetours: Bool) -> Bool {
    let reached = 1 + peerCount - silent.count
    if owner == .none { return 2 * reached < 1 + peerCount }
    // Half of a cluster cannot fail a slot over, and the owner may be working in the other half.
    if lost.contains(owner), 2 * reached <= 1 + peerCount { return true }
    guard silent.contains(owner), peerCount > 1 else { return false }
    return !hasDetours || 2 * reached <= peerCount
  }

  /// Whether, in a cluster of several regions, the other nodes of this node's region cannot reach `owner` either. Agents then
  /// stay, as the region's lanes still work. `regions` has the region of each node, this one included.
  func sharesFault(
    withRegion own: String, owner: NodeID, regions: [NodeID: String], hasDetours: Bool
  ) -> Bool {
    let near = regions.filter { $0.value == own }.keys
    guard !own.isEmpty, near.count < regions.count,
      2 * near.count(where: silent.contains) < near.count
    else { return false }
    return hasDetours || regions.allSatisfy { $1 != regions[owner] || silent.contains($0) }
  }
}
