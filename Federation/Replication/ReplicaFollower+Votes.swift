public import Base
public import Ring

// A follower's part in failovers, in an owner's recovery, and in changes of the owner.
extension ReplicaFollower {
  /// Returns this node's votes on the slots that it follows for the owner.
  public func votes(on slots: [UInt16], of owner: NodeID, in view: View) -> [FailoverVote] {
    slots.compactMap { slot in
      let replica = replicas[slot] ?? Replica(owner: owner, epoch: 0, state: .partial)
      guard follows(slot, of: owner, in: view),
        replica.standing.mayVote(directoryLosses: view.losses)
      else { return nil }
      return FailoverVote(
        slot: slot, epoch: view.map.epoch(of: slot), rank: replica.rank,
        isPartial: replica.state == .partial, layout: replica.standing.layout)
    }
  }

  /// Accepts no more changes of these slots from their owner. The host persists the records of the slots that have a vote, and
  /// syncs, before it gives the votes. A replica that a write under way may change has no vote.
  public mutating func promise(_ slots: [UInt16], of owner: NodeID, version: UInt64, in view: View)
    -> [FailoverVote]
  {
    guard view.map.version == version, !isBusy(with: owner) else { return [] }
    let settled = slots.filter { !isBusy(with: replicas[$0]?.owner ?? owner) }
    let cast = votes(on: settled, of: owner, in: view)
    for vote in cast {
      var replica = replicas[vote.slot] ?? Replica(owner: owner, epoch: vote.epoch, state: .partial)
      replica.run = 0
      replica.standing.promise(vote.slot, in: view.map)
      set(replica, of: vote.slot)
    }
    return cast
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

  /// Answers an owner that has started; nil: the owner is to ask again.
  public func testimony(on slot: UInt16, to owner: NodeID, in view: View) -> ReplicaTestimony? {
    guard follows(slot, of: owner, in: view) else { return nil }
    let replica = replicas[slot] ?? Replica(owner: owner, epoch: 0, state: .partial)
    return ReplicaTestimony(
      rank: replica.rank, isPartial: replica.state == .partial,
      hasForgotten: replica.standing.hasForgotten(directoryLosses: view.losses))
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
  /// the new owner's log. `isTrusted`: the data directory is the one that the cluster knows.
  public init(demotedFrom before: RingMap, by map: RingMap, slot: UInt16, isTrusted: Bool) {
    self.init(
      owner: map.owner(of: slot), epoch: before.epoch(of: slot),
      state: isTrusted ? .consistent : .partial)
  }

  /// The replica that the rows of a slot become which was handed over in `epoch`. They have all that was acknowledged, so the
  /// slot can fail over before its new owner has said a word. `layout`: as in an in-sync mark.
  public init(handedTo target: NodeID, in epoch: UInt64, layout: UInt64, losses: UInt64) {
    self.init(owner: target, epoch: epoch + 1, state: .consistent)
    standing.receiveMark(layout: layout, directoryLosses: losses)
  }
}
