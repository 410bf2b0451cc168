import Base
import ClusterMessages
import Loop
import Ring
import Settings
import Store

// A follower's part in failovers: votes, promises, and the copies that an old owner's rows become.
extension CopyKeeper {
  /// Returns this node's votes on the slots that it follows for the owner.
  func votes(on slots: [UInt16], of owner: NodeID) -> [FailoverVote] {
    let map = cluster.map.value
    return slots.compactMap { slot in
      guard Int(slot) < map.slotCount, map.owner(of: slot) == owner,
        map.placement(of: slot).followers.contains(cluster.own),
        cluster.moves?.isIdle(slot) == true
      else { return nil }
      let copy = copies[slot] ?? Copy(owner: owner, epoch: 0, state: .partial)
      guard copy.standing.mayVote(directoryLosses: cluster.dataDirectory.losses) else { return nil }
      // A claim makes a partial copy of the owner's epoch, which has confirmed nothing.
      let isBlank = copy.state == .partial && copy.incarnation == 0
      return FailoverVote(
        slot: slot, epoch: map.epoch(of: slot),
        rank: isBlank ? CopyRank(epoch: 0, incarnation: 0, position: 0) : copy.rank,
        isPartial: copy.state == .partial, layout: copy.standing.layout)
    }
  }

  /// Takes no more changes of these slots from their owner, and gives the votes once that promise is on the disk.
  func promise(
    _ slots: [UInt16], of owner: NodeID, version: UInt64,
    _ done: @escaping @Sendable (Result<[FailoverVote], Fault>) -> Void
  ) {
    whenIdle(with: owner) { [self] in
      let map = cluster.map.value
      guard map.version == version, !cluster.isSealed else { return done(.success([])) }
      // A request of an earlier owner may still be on its way to the disk.
      let calm = slots.filter { !isBusy(with: copies[$0]?.owner ?? owner) }
      let cast = votes(on: calm, of: owner)
      var promised: [UInt16: Copy] = [:]
      for vote in cast {
        var copy = copies[vote.slot] ?? Copy(owner: owner, epoch: vote.epoch, state: .partial)
        copy.run = 0
        copy.standing.promise(vote.slot, in: map)
        promised[vote.slot] = copy
      }
      if promised.isEmpty { return done(.success([])) }
      var set = WriteSet()
      put(promised, into: &set)
      node.store.submit(set, synced: true, usesReserve: true) { done($0.map { _ in cast }) }
    }
  }

  /// The owners to whom a promise binds this node.
  var promisedOwners: Set<NodeID> {
    let map = cluster.map.value
    return Set(
      copies.lazy.filter { $0.value.standing.isPromised($0.key, in: map) }
        .map { map.owner(of: $0.key) })
  }

  /// Whether a slot of the owner could fail over by a copy here.
  func hasVouchedCopy(of owner: NodeID) -> Bool {
    let map = cluster.map.value
    return copies.contains {
      map.owner(of: $0.key) == owner && $0.value.isVouched(in: map.epoch(of: $0.key))
    }
  }

  /// Gives up the votes on the slots of an owner that waits for no majority.
  func abstain(for owner: NodeID) {
    let map = cluster.map.value
    var changed: [UInt16: Copy] = [:]
    for (slot, copy) in copies where map.owner(of: slot) == owner && copy.standing.layout > 0 {
      changed[slot] = copy
    }
    if changed.isEmpty || cluster.isSealed { return }
    for slot in changed.keys { changed[slot]!.standing.receiveVouch(layout: 0, directoryLosses: 0) }
    var set = WriteSet()
    put(changed, into: &set)
    node.store.submit(set, synced: true, usesReserve: true) { _ in }
  }

  /// Returns the copies that the rows of slots become which were taken from this node. Only their unanswered ends may differ
  /// from the new owners' logs, so most of them need not be copied again.
  func demoted(_ slots: [UInt16], from before: RingMap, by map: RingMap) -> [UInt16: Copy] {
    guard cluster.settings.copies, map.node(cluster.own)?.state ?? .gone != .gone else {
      return [:]
    }
    let isTrusted = !cluster.dataDirectory.isNew && cluster.proof.hold == nil
    var made: [UInt16: Copy] = [:]
    for slot in slots where cluster.moves?.targets[slot] == nil {
      made[slot] = Copy(
        owner: map.owner(of: slot), epoch: before.epoch(of: slot),
        state: isTrusted ? .whole : .partial)
    }
    return made
  }
}
