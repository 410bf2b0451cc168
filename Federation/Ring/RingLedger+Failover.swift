public import Base

extension RingMap {
  /// The rise of a slot's epoch in a failover. A hand-over raises it by one, and an operator who gives an owner up by two.
  public static let failoverEpochs: UInt64 = 3

  /// Returns the slots that `node` owned in `earlier` and has lost without a hand-over of its own.
  public func slots(takenFrom node: NodeID, since earlier: RingMap) -> [UInt16] {
    guard earlier.slotBits == slotBits else { return [] }
    return (0..<slotCount).filter {
      earlier.owners[$0] == node && owners[$0] != node && epochs[$0] > earlier.epochs[$0] + 1
    }.map { UInt16($0) }
  }

  /// Makes `successor` the slot's owner and the old owner a follower, and adds a move that leads the slot back to its planned
  /// place. The caller has raised the revision.
  mutating func pass(_ slot: UInt16, to successor: NodeID, raisingEpochBy rise: UInt64) {
    let planned = intended(slot)
    let others = followers(of: Int(slot)).filter { $0 != successor } + [owner(of: slot)]
    let isThere = planned.owner == successor
    set(isThere ? planned : Placement(owner: successor, followers: others), of: Int(slot))
    moves[slot] = isThere ? nil : RingMove(target: planned, attempt: revision)
    epochs[Int(slot)] += rise
  }
}

extension RingLedger {
  /// Gives slots to other nodes without a hand-over, in one revision.
  public mutating func pass(_ successors: [UInt16: NodeID], raisingEpochBy rise: UInt64) {
    if successors.isEmpty { return }
    var next = current
    next.revision += 1
    for (slot, successor) in successors { next.pass(slot, to: successor, raisingEpochBy: rise) }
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
