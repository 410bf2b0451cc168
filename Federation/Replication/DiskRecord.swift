public import Base
public import Ring

/// What a node knows about its own rows of slots until they are elected or brought in sync. The host persists it, so that a
/// second start makes these rows neither newer nor more trustworthy.
public struct DiskRecord: Equatable, Sendable {
  /// The rank of each slot that needs an election if this node owns it. The map may be as old as the disk, so a start lists all.
  public var ranks: [UInt16: ReplicaRank] = [:]
  /// The trust of each slot that is not intact. The first slot behind the map stands for all that newer maps add.
  public private(set) var doubts: [UInt16: ReplicaTrust] = [:]
  /// The slots that this node has asked to transfer. It must not serve them while the map has `promisedVersion`.
  public var promised: Set<UInt16> = []
  public var promisedVersion: UInt64 = 0
  /// The slots that version 0.2.0 may have served from older rows, with the nodes that it has replicated those rows to.
  public var forked: [UInt16: Set<NodeID>] = [:]

  public init() {}

  public func trust(in slot: UInt16) -> ReplicaTrust { doubts[slot] ?? .intact }

  public mutating func lowerTrust(in slot: UInt16, to trust: ReplicaTrust) {
    if trust < self.trust(in: slot) { doubts[slot] = trust }
  }

  /// Turns the record that the last run has left into that of a new run. `lastRun`: that run's incarnation and last position.
  /// `arrived`: the epochs of hand-overs to this node that are complete.
  public mutating func start(
    as own: NodeID, in map: RingMap, trust found: ReplicaTrust, replicas: (UInt16) -> Replica?,
    lastRun: (incarnation: UInt64, position: UInt64), arrived: [(slot: UInt16, epoch: UInt64)] = []
  ) {
    // A hand-over that is complete has all of its epoch, and so has what its source keeps.
    func handedOver(in epoch: UInt64) -> ReplicaRank {
      ReplicaRank(epoch: epoch + 1, incarnation: 0, position: 0)
    }
    for slot in 0..<UInt16(clamping: map.slotCount) {
      lowerTrust(in: slot, to: found)
      guard let replica = replicas(slot) else {
        let written = ReplicaRank(
          epoch: map.epoch(of: slot), incarnation: lastRun.incarnation, position: lastRun.position)
        ranks[slot] = map.owner(of: slot) == own ? ranks[slot] ?? written : ReplicaRank.none
        continue
      }
      switch replica.state {
      case .partial: ranks[slot] = ReplicaRank.none
      // The seal in a backup may have been taken back since.
      case .sealed where trust(in: slot) > .replaced: ranks[slot] = handedOver(in: replica.epoch)
      // This rank counts only if the replica has won what it promised. The old owner's unacknowledged end is then no newer.
      case _ where replica.standing.promisedEpoch > 0 && trust(in: slot).isTrustworthy:
        ranks[slot] = ReplicaRank(epoch: replica.epoch, incarnation: .max, position: .max)
      case .sealed, .consistent, .ahead: ranks[slot] = replica.rank
      }
    }
    lowerTrust(in: map.nextSlot, to: found)
    for (slot, epoch) in arrived { ranks[slot] = max(ranks[slot] ?? .none, handedOver(in: epoch)) }
  }

  /// Lists the slots that `map` adds, as the start would have: this disk may be older than rows that the node had in them.
  mutating func addSlots(of map: RingMap, since before: RingMap) {
    for slot in before.nextSlot..<map.nextSlot {
      ranks[slot] = ranks[slot] ?? ReplicaRank.none
      lowerTrust(in: slot + 1, to: trust(in: before.nextSlot))
    }
  }

  /// Spares the slot an election of its own. `keepingDoubt`: its rows are still those of the start.
  /// - Returns: whether the record has changed.
  mutating func forget(_ slot: UInt16, keepingDoubt: Bool) -> Bool {
    promised.remove(slot)
    forked[slot] = nil
    let hadDoubt = !keepingDoubt && doubts.removeValue(forKey: slot) != nil
    return ranks.removeValue(forKey: slot) != nil || hadDoubt
  }
}
