public import Base

// An owner follows its users by an exchange: two nodes promote each other in equally many slots. Every node keeps its replicas
// and its number of slots, so the planner finds the ring even, and the map needs no record of the cause.
extension RingMap {
  /// The slots of `owner` that are at rest, and that neither a binding nor a pool keeps in a region. They ascend.
  public func exchangeableSlots(of owner: NodeID) -> [UInt16] {
    regions.freeSlots(of: slotCount, among: nodes).filter {
      self.owner(of: $0) == owner && moves[$0] == nil
    }
  }

  /// Begins a move that changes only the roles of the slot's owner and one follower.
  fileprivate mutating func beginPromotion(of follower: NodeID, in slot: UInt16) {
    let followers: [NodeID] = followerSlice(of: slot).map { $0 == follower ? owner(of: slot) : $0 }
    moves[slot] = RingMove(
      target: Placement(owner: follower, followers: followers), attempt: revision)
  }
}

extension RingLedger {
  /// Begins to exchange those of `slots` that one of the nodes owns and the other follows. The earlier slots go first.
  public mutating func exchange(_ slots: [UInt16], between first: NodeID, and second: NodeID) {
    guard [first, second].allSatisfy({ current.node($0)?.acceptsSlots == true }) else { return }
    // The steps of a binding require slots at rest.
    if current.regions.bindings.contains(where: { $0.preparedAt != 0 || $0.isRelocating }) {
      return
    }
    func movable(from owner: NodeID, to follower: NodeID) -> [UInt16] {
      var left: Set<UInt16> = Set(current.exchangeableSlots(of: owner))
      return slots.filter {
        left.remove($0) != nil && current.followerSlice(of: $0).contains(follower)
      }
    }
    let freePlaces: Int = max(0, Limits.exchangeMoves - current.moves.count)
    let pairs: [(UInt16, UInt16)] = Array(
      zip(movable(from: first, to: second), movable(from: second, to: first)).prefix(freePlaces / 2)
    )
    if pairs.isEmpty { return }
    var next: RingMap = current
    next.revision += 1
    for (ofFirst, ofSecond) in pairs {
      next.beginPromotion(of: second, in: ofFirst)
      next.beginPromotion(of: first, in: ofSecond)
    }
    receive(next)
  }
}

extension Limits {
  /// No exchange raises the number of a map's moves above this. So exchanges wait for a new layout and for a node's return.
  public static let exchangeMoves: Int = 128
}
