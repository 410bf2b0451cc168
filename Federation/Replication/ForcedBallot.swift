public import Base
public import Ring

/// Counts the replicas of slots whose owner an operator has given up, and that could not fail over.
///
/// No voter has promised anything, so the owner may still have acknowledged more. Every such election is therefore unclean.
public struct ForcedBallot: Sendable {
  private let map: RingMap
  private var ranks: [UInt16: [NodeID: ReplicaRank]] = [:]
  /// The slots of which some replica has rows.
  private var used: Set<UInt16> = []
  private var highestBase: UInt64

  public init(in map: RingMap) {
    self.map = map
    highestBase = map.highestBase
  }

  /// Takes a node's report of a replica that can be served.
  public mutating func receive(
    _ rank: ReplicaRank, isEmpty: Bool, of slot: UInt16, from node: NodeID
  ) {
    guard Int(slot) < map.slotCount, node != map.owner(of: slot) else { return }
    ranks[slot, default: [:]][node] = rank
    if !isEmpty { used.insert(slot) }
  }

  /// Takes the highest base that a node knows.
  public mutating func receive(highestBase base: UInt64) {
    if base < Limits.maxSequence { highestBase = max(highestBase, base) }
  }

  /// The slots that have a replica, and thus a winner.
  public var slots: Set<UInt16> { Set(ranks.keys) }

  /// The new owner of each slot. Of equal replicas, the one on the node that inherits least wins.
  public var winners: [UInt16: NodeID] {
    var winners: [UInt16: NodeID] = [:]
    var shares: [NodeID: Int] = [:]
    for (slot, reported) in ranks.sorted(by: { $0.key < $1.key }) {
      // Empty replicas are equally good, whichever was written last.
      let voters = reported.mapValues {
        SlotElection.Voter(rank: used.contains(slot) ? $0 : .none, trust: .unproven)
      }
      let placement = map.placement(of: slot)
      let election = SlotElection(
        owner: placement.owner, followers: placement.followers, voters: voters, order: .allowLoss)
      guard case .unclean(let best) = election.outcome,
        let winner = best.min(by: { (shares[$0] ?? 0, $0) < (shares[$1] ?? 0, $1) })
      else { invariantFailure("slot \(slot) has replicas, and the outcome \(election.outcome)") }
      winners[slot] = winner
      shares[winner, default: 0] += 1
    }
    return winners
  }

  /// Gives away the slots whose owners are gone by the staged change. A slot that has left its owner meanwhile stays.
  public func replaceGoneOwners(in ledger: inout RingLedger) {
    let gone = Set(ledger.wanted.filter { $0.state == .gone }.map(\.id))
    let current = ledger.current
    ledger.inherit(
      winners.filter { gone.contains(current.owner(of: $0.key)) },
      cause: current.uncleanElection(above: highestBase))
  }

  /// Gives away the slots of an owner that has lost its disk. Moves lead them back, so no plan is made and a staged change
  /// stays as it is. Empty slots stay too, as they are empty on any disk, and so do slots with an epoch
  /// that began after the votes.
  public func replaceDisk(of owner: NodeID, in ledger: inout RingLedger) {
    let current = ledger.current
    let due = winners.filter { slot, winner in
      used.contains(slot) && current.owner(of: slot) == owner
        && current.epoch(of: slot) == map.epoch(of: slot)
        && current.node(winner)?.state ?? .gone != .gone
    }
    ledger.transfer(due, cause: current.uncleanElection(above: highestBase))
  }
}
