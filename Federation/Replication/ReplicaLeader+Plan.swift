public import Base
public import Ring

extension ReplicaLeader.Plan {
  /// A reason why a slot is not replicated as the map says.
  public enum Restriction: Equatable, Sendable {
    /// The slot commits nothing.
    case held
    /// The replica on this node is sealed by an earlier run, and must stay as it is.
    case sealed(on: NodeID)
  }

  /// Whether writes may leave before the owner has synced them. After a power cut the replicas are then newer than the owner's
  /// disk, and only a failover goes on from them without a new base.
  public func sendsBeforeSync(mayFailOver: Bool) -> Bool {
    mayFailOver && layout > 0 && followerCounts.values.allSatisfy { $0 > 1 }
  }

  /// Whether a power cut that takes the owner's unsynced writes leaves its elections clean.
  public func toleratesUnsyncedWrites(mayFailOver: Bool) -> Bool {
    sendsBeforeSync(mayFailOver: mayFailOver) || followerCounts.values.allSatisfy { $0 == 0 }
  }

  /// Plans the replication of the slots that `own` has by the map.
  public init(
    _ map: RingMap, own: NodeID, waitsForQuorum: Bool, restriction: (UInt16) -> Restriction?
  ) {
    self.init()
    layout = waitsForQuorum ? map.version : 0
    placementDigest = map.placementDigest(of: own)
    levelsRanks = waitsForQuorum && Set(map.nodes.map(\.region)).count > 1
    far = Set(map.nodes.filter { $0.region != map.node(own)?.region }.map(\.id))
    for slot in 0..<UInt16(clamping: map.slotCount)
    where map.version > 0 && map.owner(of: slot) == own {
      let followers = map.followerSlice(of: slot)
      followerCounts[slot] = followers.count
      var spared: NodeID?
      switch restriction(slot) {
      case nil: break
      case .held:
        held.insert(slot)
        continue
      case .sealed(let node): spared = node
      }
      for follower in followers where follower != spared {
        slots[follower, default: [:]][slot] = map.epoch(of: slot)
      }
    }
  }
}
