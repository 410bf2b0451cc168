public import Base

// A pool in a region of one or two nodes has too few replicas for a switchover. So its owner lends the slots to another node,
// and reclaims them later. The map does not record a loan: a slot is lent while it is not where a plan would put it.
extension RingMap {
  /// The slots of pools that cannot fail over although other slots can, ascending.
  public var lendableSlots: [UInt16] {
    guard replicas > 2 else { return [] }
    return regions.slotsOnlyOfPools.filter { followerSlice(of: $0).count < 2 }.sorted()
  }

  /// Returns the planned placements of the slots that `node` should own, and that are neither there nor on their way there.
  public func loans(of node: NodeID) -> [UInt16: Placement] {
    let lendable: [UInt16] = lendableSlots
    guard !lendable.isEmpty, let region = self.node(node)?.region else { return [:] }
    let pool: [Int] = regions.pooledSlots(among: nodes).filter { $0.value == region }
      .map { Int($0.key) }.sorted()
    if pool.isEmpty { return [:] }
    var planned = Array(repeating: Placement(owner: .none, followers: []), count: slotCount)
    let takers: [RingNode] = nodes.filter { $0.region == region && $0.acceptsSlots }
    share(pool, among: takers, replicas: replicas, like: nil, &planned)
    var loans: [UInt16: Placement] = [:]
    for slot in lendable where planned[Int(slot)].owner == node {
      let present: Placement = intended(slot)
      if present.followers.count < 2, present != planned[Int(slot)] {
        loans[slot] = planned[Int(slot)]
      }
    }
    return loans
  }

  /// Begins a move whose target is the slot's only follower, so that the move is a promotion. No write waits for one follower.
  fileprivate mutating func promote(_ slot: UInt16, to target: Placement) {
    set(Placement(owner: owner(of: slot), followers: [target.owner]), of: Int(slot))
    moves[slot] = RingMove(target: target, attempt: revision)
  }
}

extension RingLedger {
  /// Begins to move these slots to `borrower`, as far as they are lendable slots of `owner` in a pool that a plan keeps in its
  /// region. Nobody would reclaim any other slot.
  public mutating func lend(_ slots: [UInt16], of owner: NodeID, to borrower: NodeID) {
    guard borrower != owner, current.node(borrower)?.acceptsSlots == true else { return }
    let homes: [UInt16: String] = current.regions.pooledSlots(among: current.nodes)
    let lent: [UInt16] = current.lendableSlots.filter {
      slots.contains($0) && homes[$0] != nil && current.owner(of: $0) == owner
        && current.intended($0).owner != borrower
    }
    if lent.isEmpty { return }
    var next: RingMap = current
    next.revision += 1
    for slot in lent {
      // A follower in the pool's region is in sync when it reclaims the slot.
      let local: NodeID? = ([owner] + current.followerSlice(of: slot)).first {
        $0 != borrower && current.node($0)?.region == homes[slot]
      }
      next.promote(slot, to: Placement(owner: borrower, followers: [local ?? owner]))
    }
    receive(next)
  }

  /// Begins to move the lent slots of `node` back, and cancels those of its loans that have not been handed over.
  public mutating func reclaim(for node: NodeID) {
    let loans: [UInt16: Placement] = current.loans(of: node)
    if loans.isEmpty { return }
    var next: RingMap = current
    next.revision += 1
    for (slot, planned) in loans {
      guard current.owner(of: slot) == node else {
        next.promote(slot, to: planned)
        continue
      }
      next.moves[slot] = nil
      next.set(planned, of: Int(slot))
      // In-sync marks name the version whose followers make the quorum.
      if planned.followers.count > 1 { next.version = current.version + 1 }
    }
    receive(next)
  }
}
