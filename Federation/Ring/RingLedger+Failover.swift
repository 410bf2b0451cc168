public import Base

extension RingMap {
  /// Returns the slots that `node` owned in `earlier` and may have lost without a hand-over of its own. Slots that were abandoned
  /// with a node that is gone are left out: they have no replica elsewhere, so their rows must stay as they are.
  public func slots(takenFrom node: NodeID, since earlier: RingMap) -> [UInt16] {
    guard earlier.slotBits == slotBits else { return [] }
    return (0..<min(slotCount, earlier.slotCount)).filter {
      earlier.owners[$0] == node && owners[$0] != node && epochs[$0] > earlier.epochs[$0] + 1
        && succession(of: UInt16($0), since: earlier.epochs[$0]) != .handedOver
    }.map { UInt16($0) }
  }

  /// Makes `successor` the slot's owner and the old owner a follower, and adds a move that leads the slot back to its planned
  /// place. The caller has raised the revision.
  mutating func transfer(_ slot: UInt16, to successor: NodeID, cause: OwnerChange) {
    let planned = intended(slot)
    let others = (followers(of: Int(slot)) + [owner(of: slot)]).filter { $0 != successor }
    let isAtTarget = planned.owner == successor
    set(isAtTarget ? planned : Placement(owner: successor, followers: others), of: Int(slot))
    moves[slot] = isAtTarget ? nil : RingMove(target: planned, attempt: revision)
    beginEpoch(of: Int(slot), cause: cause)
  }
}

extension RingLedger {
  /// Gives slots to the winners of an election, in one revision. A winner may be the present owner, in a new epoch.
  public mutating func transfer(_ successors: [UInt16: NodeID], cause: OwnerChange) {
    if successors.isEmpty { return }
    var next = current
    next.revision += 1
    for (slot, successor) in successors { next.transfer(slot, to: successor, cause: cause) }
    receive(next)
  }

  /// Ends the promises that were given in this version, by the same layout under the next number.
  public mutating func reopen(version: UInt64) {
    guard current.version == version else { return }
    var next = current
    next.version += 1
    next.revision += 1
    receive(next)
  }
}
