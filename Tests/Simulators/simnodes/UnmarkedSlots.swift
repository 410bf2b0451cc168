import Base
import Replication
import Ring

@testable import Relay
@testable import ReplicationHost

/// Finds the slots whose owner's disk has failed before it has marked their present followers in sync. Those followers can
/// prove nothing, so the election may be unclean (see `SlotElection`). It must still lose no message.
struct UnmarkedSlots {
  private(set) var unprovable: Set<UInt16> = []
  /// The map version in which a plan, a hand-over or a failover has last changed each slot's replicas.
  private var changedIn: [UInt16: UInt64] = [:]

  mutating func receive(_ map: RingMap, after before: RingMap, nodes: [SimulatedNode]) {
    for slot in 0..<UInt16(map.slotCount) {
      let isHandOver = map.epoch(of: slot) == before.epoch(of: slot) + 1
      let hasOtherFollowers =
        map.epoch(of: slot) == before.epoch(of: slot)
        && Set(map.followerSlice(of: slot)) != Set(before.followerSlice(of: slot))
      if hasOtherFollowers || map.epoch(of: slot) != before.epoch(of: slot) {
        changedIn[slot] = map.version
      }
      guard isHandOver || hasOtherFollowers else { continue }
      let owner = nodes.first { $0.id == map.owner(of: slot) }
      if owner?.awaitsElectionOnNewDisk(of: slot) == true { unprovable.insert(slot) }
    }
  }

  mutating func receiveFailedDisk(of owner: NodeID, in map: RingMap, nodes: [SimulatedNode]) {
    for (slot, version) in changedIn where map.owner(of: slot) == owner {
      let followers = nodes.filter { map.followerSlice(of: slot).contains($0.id) }
      let areMarked = followers.allSatisfy { node in
        guard let replica = node.host?.slots?.follower.read({ $0.replicas[slot] }) else {
          return false
        }
        return replica.isMarked(in: map.epoch(of: slot)) && replica.standing.layout >= version
      }
      if !areMarked { unprovable.insert(slot) }
    }
  }
}
