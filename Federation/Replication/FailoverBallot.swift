public import Base
public import Ring

/// A follower's report on its replica of a slot whose owner is silent.
public struct FailoverVote: Hashable, Sendable {
  public var slot: UInt16
  /// The slot's epoch in the follower's map.
  public var epoch: UInt64
  /// The replica's last whole state; all zero without a replica.
  public var rank: ReplicaRank
  /// The replica lacks rows, and could not be served.
  public var isPartial: Bool
  /// `ReplicaStanding.layout`.
  public var layout: UInt64
  /// The follower may have lost writes that it has confirmed.
  public var isUnproven: Bool
  public init(
    slot: UInt16, epoch: UInt64, rank: ReplicaRank, isPartial: Bool, layout: UInt64,
    isUnproven: Bool = false
  ) {
    self.slot = slot
    self.epoch = epoch
    self.rank = rank
    self.isPartial = isPartial
    self.layout = layout
    self.isUnproven = isUnproven
  }
}

/// Collects the followers' votes for the `SlotElection` of each slot of a silent owner, and picks one of equal winners.
///
/// Under load only one follower has the last change, and so the highest rank. That follower may get all slots. A slot whose
/// voters have no in-sync mark waits for its owner. That lasts about half a second after a failover, after a hand-over that has
/// copied the slot, and after a plan has changed its followers.
public struct FailoverBallot: Sendable {
  public let owner: NodeID
  /// The slots to decide, ascending.
  public let slots: [UInt16]
  private let ledger: RingLedger
  private var votes: [UInt16: [NodeID: FailoverVote]] = [:]
  /// Voters whose disks are full, or nearly so. They win only where no other replica has the highest rank.
  public var lackingSpace: Set<NodeID> = []
  /// The owner has had its time to come back and prove what unproven followers cannot.
  public var isOverdue = false
  /// By region, the shortest round trip to the owner's region that a voter there has measured.
  private var roundTrips: [String: Interval] = [:]

  /// Regions whose round trips differ by no more than this are equally near, and share the slots.
  private static let roundTripTolerance = Interval.milliseconds(10)

  /// `among`: nil is every slot of the owner. Slots with fewer than three replicas have no quorum, and are left out.
  public init(owner: NodeID, among: Set<UInt16>? = nil, in ledger: RingLedger) {
    self.owner = owner
    self.ledger = ledger
    let map = ledger.current
    slots = (0..<map.slotCount).map { UInt16($0) }.filter {
      map.owner(of: $0) == owner && among?.contains($0) != false
        && map.followerSlice(of: $0).count > 1
    }
    for slot in slots { votes[slot] = [:] }
  }

  /// The map by which the votes are counted.
  public var map: RingMap { ledger.current }

  /// The followers of the slots, ascending.
  public var voters: [NodeID] { Set(slots.flatMap { map.followerSlice(of: $0) }).sorted() }

  /// Takes a node's votes. Votes on other slots, on other epochs, and of nodes that do not follow the slot count for nothing.
  public mutating func receive(_ some: [FailoverVote], from node: NodeID) {
    for vote in some where votes[vote.slot] != nil && vote.epoch == map.epoch(of: vote.slot) {
      if map.followerSlice(of: vote.slot).contains(node) { votes[vote.slot]![node] = vote }
    }
  }

  /// Takes a voter's round trip to the owner's region.
  public mutating func receive(roundTrip: Interval, from node: NodeID) {
    let region = region(of: node)
    roundTrips[region] = min(roundTrip, roundTrips[region] ?? roundTrip)
  }

  /// The new owner of each decided slot. Of equal replicas those on disks with free space win, then the slot's target, then the
  /// nearest to the old owner, then the node that inherits least.
  public var winners: [UInt16: NodeID] {
    var winners: [UInt16: NodeID] = [:]
    var shares: [NodeID: Int] = [:]
    for slot in slots {
      var best = candidates(for: slot)
      if !best.allSatisfy(lackingSpace.contains) { best.removeAll(where: lackingSpace.contains) }
      let target = map.move(of: slot)?.target.owner
      let least = nearest(of: best).min { (shares[$0] ?? 0, $0) < (shares[$1] ?? 0, $1) }
      guard let winner = best.first(where: { $0 == target }) ?? least else { continue }
      winners[slot] = winner
      shares[winner, default: 0] += 1
    }
    return winners
  }

  var hasWinners: Bool { slots.contains { !candidates(for: $0).isEmpty } }

  /// Sorts the decided slots for a switchover. `outranked`: the winner would lack space while another voter has some.
  /// `requiresSpace`: slots whose voters all lack space are left out.
  public func switchover(requiresSpace: Bool) -> (ready: [UInt16], outranked: [UInt16]) {
    var (ready, outranked): ([UInt16], [UInt16]) = ([], [])
    for (slot, winner) in winners.sorted(by: { $0.key < $1.key }) {
      if !lackingSpace.contains(winner) {
        ready.append(slot)
      } else if votes[slot]?.keys.allSatisfy(lackingSpace.contains) == false {
        outranked.append(slot)
      } else if !requiresSpace {
        ready.append(slot)
      }
    }
    return (ready, outranked)
  }

  private func region(of node: NodeID) -> String { map.node(node)?.region ?? "" }

  /// Those of the nodes that are in the owner's region, or else in the nearest one. All of them if a distance is unknown.
  private func nearest(of nodes: [NodeID]) -> [NodeID] {
    let local = nodes.filter { region(of: $0) == region(of: owner) }
    if !local.isEmpty { return local }
    let trips = nodes.compactMap { roundTrips[region(of: $0)]?.nanoseconds }
    guard trips.count == nodes.count, let least = trips.min() else { return nodes }
    return zip(nodes, trips).filter { $1 - least <= Self.roundTripTolerance.nanoseconds }.map(\.0)
  }

  private func candidates(for slot: UInt16) -> [NodeID] {
    // One vote never meets every quorum, and most polls for an owner that is only slow get no more.
    guard votes[slot]?.count ?? 0 > 1 else { return [] }
    return switch outcome(of: slot) {
    case .clean(let nodes), .unclean(let nodes): nodes
    case .wait, .needsOperator: []
    }
  }

  /// Whether the slot has a winner that provably lacks nothing.
  public func isClean(_ slot: UInt16) -> Bool {
    if case .clean = outcome(of: slot) { true } else { false }
  }

  private func outcome(of slot: UInt16) -> SlotElection.Outcome {
    let voters = (votes[slot] ?? [:]).mapValues {
      SlotElection.Voter(
        rank: $0.rank, trust: $0.isUnproven ? .unproven : .intact, isPartial: $0.isPartial,
        isMarked: isMarked($0))
    }
    var election = SlotElection(
      owner: owner, followers: Array(map.followerSlice(of: slot)), voters: voters)
    election.isOverdue = isOverdue
    return election.outcome
  }

  /// Whether the owner marked in sync the replica in this epoch, and the slot has had the same followers ever since.
  private func isMarked(_ vote: FailoverVote) -> Bool {
    guard vote.rank.epoch == vote.epoch, (1...map.version).contains(vote.layout) else {
      return false
    }
    let since = ledger.history.filter { $0.version >= vote.layout }
    guard UInt64(since.count) == map.version - vote.layout else { return false }
    let slot = vote.slot
    return since.allSatisfy {
      $0.epoch(of: slot) != vote.epoch
        || Set($0.followerSlice(of: slot)) == Set(map.followerSlice(of: slot))
    }
  }
}

extension RingLedger {
  /// Gives the ballot's slots to their new owners, as far as the voters' promises still bind. The old owner follows each slot,
  /// and a move leads the slot back to its planned place. `highest`: the highest base that the leader knows.
  /// - Returns: the number of slots.
  @discardableResult
  public mutating func failOver(by ballot: FailoverBallot, highest: UInt64 = 0) -> Int {
    guard current.version == ballot.map.version else { return 0 }
    let winners = ballot.winners.filter {
      current.epoch(of: $0.key) == ballot.map.epoch(of: $0.key)
    }
    let unclean = ballot.isOverdue ? winners.filter { !ballot.isClean($0.key) } : [:]
    transfer(winners.filter { unclean[$0.key] == nil }, cause: .cleanElection)
    transfer(unclean, cause: current.uncleanElection(above: highest))
    return winners.count
  }
}
