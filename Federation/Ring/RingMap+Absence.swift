public import Base

// What depends on a node that is down, or has lost its disk. Lanes never count: they have no replica outside their region, so
// they may be unable to fail over, and their callers submit the calls again.
extension RingMap {
  /// The slots that hold only lanes.
  public var laneSlots: Set<UInt16> { regions.slotsOnlyOfPools }

  /// Returns the number of slots that `node` owns, without those that hold only lanes.
  public func ownedCountWithoutLanes(of node: NodeID) -> Int {
    load(of: node).owned - laneSlots.count { owner(of: $0) == node }
  }

  /// Whether an empty disk can take the place of the node's last one without an operator. The node's slots must have failed
  /// over. Its other replicas must be on nodes that serve, as the last disk's vote may be needed for a node that does not.
  public func canRefill(_ node: NodeID, serving: Set<NodeID>) -> Bool {
    let lanes: Set<UInt16> = laneSlots
    return (0..<UInt16(clamping: slotCount)).allSatisfy { slot in
      if lanes.contains(slot) { return true }
      if owner(of: slot) == node { return false }
      let followers: ArraySlice<NodeID> = followerSlice(of: slot)
      guard followers.contains(node) else { return true }
      return serving.contains(owner(of: slot))
        && followers.allSatisfy { $0 == node || serving.contains($0) }
    }
  }
}
