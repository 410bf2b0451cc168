public import Base
public import Ring

/// Reads from the map how a slot has come to its new owner, and so whether it needs a new base there.
public enum SlotArrival {
  /// Whether a replica that becomes the slot may lack acknowledged changes. `hasRows`: the slot was ever used.
  public static func needsBase(_ replica: Replica, of slot: UInt16, hasRows: Bool, in map: RingMap)
    -> Bool
  {
    let epoch = map.epoch(of: slot)
    if isUnclean(slot, in: map) { return true }
    if replica.isHandedOver(for: epoch) || replica.isElected(slot, in: map) { return false }
    if map.lastChange(of: slot) == .cleanElection { return replica.state == .partial }
    // A node before version 0.5.0 gives vacant slots away without a hand-over. Version 0.2.0 records no cause, but a promise
    // shows an election.
    let promised = replica.standing.promisedEpoch
    return hasRows || promised > 0 && epoch > promised + OwnerChange.handOver.epochIncrement
  }

  /// Returns the slots that `map` gives to `own` after a loss, and whose new base no replica's opening will raise.
  public static func orphans(
    of own: NodeID, in map: RingMap, since before: RingMap, hasReplica: (UInt16) -> Bool
  ) -> [UInt16] {
    guard before.version > 0, before.slotBits == map.slotBits else { return [] }
    return (0..<UInt16(clamping: map.slotCount)).filter { slot in
      let last = before.owner(of: slot)
      guard map.owner(of: slot) == own, last != own else { return false }
      if isUnclean(slot, in: map) || map.lastChange(of: slot) == .cleanElection {
        return !hasReplica(slot)
      }
      return map.node(last)?.state ?? .gone == .gone
        && map.succession(of: slot, since: before.epoch(of: slot)) > .clean
    }
  }

  /// Whether the replica has won the unclean election that began the slot's epoch. A plan that abandons a slot names no base,
  /// and leaves that of an earlier election in the map.
  public static func hasWon(_ replica: Replica, _ slot: UInt16, in map: RingMap) -> Bool {
    let votedIn = max(replica.epoch, replica.standing.promisedEpoch)
    let increment = OwnerChange.uncleanElection(base: 0).epochIncrement
    return replica.state != .partial && map.epoch(of: slot) == votedIn + increment
  }

  /// Returns the base at which slots continue after a loss. `highest`: the highest base that this node knows. `present`: the
  /// base in a slot's rows here; nil: there are no rows to go by.
  ///
  /// A base that the map names is taken as it is, so that the map knows every base in use.
  public static func base(
    for slots: [UInt16], in map: RingMap?, highest: UInt64, present: (UInt16) -> UInt64?
  ) -> UInt64 {
    guard let map else { return highest + Limits.lossStride }
    let named = slots.map(map.base).max() ?? 0
    let isNamed = slots.allSatisfy {
      isUnclean($0, in: map) && present($0) ?? .max < map.base(of: $0)
    }
    return isNamed ? named : max(highest, named) + Limits.lossStride
  }

  private static func isUnclean(_ slot: UInt16, in map: RingMap) -> Bool {
    if case .uncleanElection = map.lastChange(of: slot) { true } else { false }
  }
}

extension RingMap {
  /// The cause that records an unclean election, with a base above the voters' `highest` and above all in this map.
  public func uncleanElection(above highest: UInt64) -> OwnerChange {
    .uncleanElection(base: max(highest, highestBase) + Limits.lossStride)
  }
}
