public import Base
public import Ring

// A follower's part in failovers, in an owner's recovery, and in changes of the owner.
extension ReplicaFollower {
  /// Returns this node's votes on the slots that it follows for the owner.
  public func votes(on slots: [UInt16], of owner: NodeID, in view: View) -> [FailoverVote] {
    slots.compactMap { slot in
      let replica = replicas[slot] ?? Replica(owner: owner, epoch: 0, state: .partial)
      let trust = view.doubts[slot] ?? .intact
      guard follows(slot, of: owner, in: view), trust >= .unproven,
        replica.standing.mayVote(directoryLosses: view.losses)
      else { return nil }
      return FailoverVote(
        slot: slot, epoch: view.map.epoch(of: slot), rank: replica.rank,
        isPartial: replica.state == .partial, layout: replica.standing.layout,
        isUnproven: !trust.isTrustworthy)
    }
  }

  /// Accepts no more changes of these slots from their owner. The host persists the records of the slots that have a vote, and
  /// syncs, before it gives the votes. A replica that a write under way may change has no vote.
  public mutating func promise(_ slots: [UInt16], of owner: NodeID, version: UInt64, in view: View)
    -> [FailoverVote]
  {
    guard view.map.version == version, !isBusy(with: owner) else { return [] }
    let idle = slots.filter { !isBusy(with: replicas[$0]?.owner ?? owner) }
    let cast = votes(on: idle, of: owner, in: view)
    for vote in cast { promise(vote.slot, in: view.map) }
    return cast
  }

  /// Accepts no more changes of the slot in this version of the map. No write of its owner may be under way.
  public mutating func promise(_ slot: UInt16, in map: RingMap) {
    var replica =
      replicas[slot]
      ?? Replica(owner: map.owner(of: slot), epoch: map.epoch(of: slot), state: .partial)
    replica.run = 0
    replica.standing.promise(slot, in: map)
    set(replica, of: slot)
  }

  /// Whether this node still has the replicas with which it has won an owner's elections in these epochs.
  public func canAccept(_ won: [(slot: UInt16, epoch: UInt64, rank: ReplicaRank)], in map: RingMap)
    -> Bool
  {
    won.allSatisfy { slot, epoch, rank in
      guard Int(slot) < map.slotCount, map.epoch(of: slot) == epoch, let replica = replicas[slot]
      else { return false }
      return replica.state != .partial && replica.rank >= rank && !isBusy(with: replica.owner)
    }
  }

  /// The owners to whom a promise binds this node.
  public func promisedOwners(in map: RingMap) -> Set<NodeID> {
    Set(
      replicas.lazy.filter { $0.value.standing.isPromised($0.key, in: map) }.map {
        map.owner(of: $0.key)
      })
  }

  /// Whether a slot of the owner could fail over by a replica on this node.
  public func hasMarkedReplica(of owner: NodeID, in map: RingMap) -> Bool {
    replicas.contains {
      map.owner(of: $0.key) == owner && $0.value.isMarked(in: map.epoch(of: $0.key))
    }
  }

  /// Drops the in-sync marks of an owner that waits for no quorum. Returns the slots whose records are to be persisted.
  public mutating func abstain(for owner: NodeID, in map: RingMap) -> [UInt16] {
    let slots = replicas.keys.filter {
      map.owner(of: $0) == owner && replicas[$0]!.standing.layout > 0
    }
    for slot in slots {
      var replica = replicas[slot]!
      replica.standing.receiveMark(layout: 0, directoryLosses: 0)
      set(replica, of: slot)
    }
    return slots
  }

  /// Returns this node's vote in an election that the slot's owner holds.
  public func testimony(on slot: UInt16, allowsFailover: Bool = true, in view: View)
    -> ReplicaTestimony
  {
    let replica = replicas[slot] ?? Replica(owner: .none, epoch: 0, state: .partial)
    var trust = view.doubts[slot] ?? .intact
    // The replica proves nothing if its owner has not waited for it, or if a move to this node has erased it.
    if !replica.standing.mayVote(directoryLosses: view.losses) || !view.isIdle(slot) {
      trust = min(trust, .replaced)
    }
    let voter = SlotElection.Voter(
      rank: replica.rank, trust: trust, isPartial: replica.state == .partial,
      takesOver: allowsFailover || trust == .restored)
    let layout = replica.isMarked(in: view.map.epoch(of: slot)) ? replica.standing.layout : 0
    let holds = history.holds(layout, of: slot, in: view.map)
    return ReplicaTestimony(voter, layout: holds ? view.map.version : layout)
  }

  /// Returns, by owner, the slots whose replicas the map does not need on this node.
  public func surplus(in map: RingMap) -> [NodeID: [UInt16]] {
    var byOwner: [NodeID: [UInt16]] = [:]
    for (slot, replica) in replicas {
      let owner = map.owner(of: slot)
      if owner == own || replica.run != 0 && replica.owner == owner { continue }
      if let next = map.move(of: slot)?.target, next.owner == own || next.followers.contains(own) {
        continue
      }
      byOwner[owner, default: []].append(slot)
    }
    return byOwner
  }
}

extension Replica {
  /// The replica that the rows of a slot become which another node has taken. Only their unacknowledged end may differ from
  /// the new owner's log. `isTrusted`: the data directory is the one that the cluster knows. `run`: this node's incarnation.
  public init(
    demotedFrom before: RingMap, by map: RingMap, slot: UInt16, isTrusted: Bool,
    disk: DiskRecord = DiskRecord(), run: UInt64 = 0
  ) {
    self.init(
      owner: map.owner(of: slot), epoch: before.epoch(of: slot),
      state: isTrusted ? .consistent : .partial)
    // The rows keep their rank, in case the new owner loses its disk. An elected owner has all that its run has acknowledged.
    guard isTrusted else { return }
    let rank = disk.ranks[slot] ?? ReplicaRank(epoch: epoch, incarnation: run, position: .max)
    epoch = rank.epoch
    incarnation = rank.incarnation
    position = rank.position
  }

  /// The replica that the rows of a slot become which was handed over in `epoch`. They have all that was acknowledged, so the
  /// slot can fail over before its new owner has said a word. `layout`: as in an in-sync mark; nil: the version is unknown, so
  /// the replica votes without a mark.
  public init(handedTo target: NodeID, in epoch: UInt64, layout: UInt64?, losses: UInt64) {
    self.init(owner: target, epoch: epoch + 1, state: .consistent)
    standing = ReplicaStanding(losses: losses)
    if let layout { standing.receiveMark(layout: layout, directoryLosses: losses) }
  }
}
