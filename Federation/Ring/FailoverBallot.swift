public import Base

/// A follower's report on its copy of a slot whose owner is silent.
public struct FailoverVote: Hashable, Sendable {
  public var slot: UInt16
  /// The slot's epoch in the follower's map.
  public var epoch: UInt64
  /// The copy's last whole state; all zero without a copy.
  public var rank: CopyRank
  /// The copy lacks rows, and could not be served.
  public var isPartial: Bool
  /// `CopyStanding.layout`.
  public var layout: UInt64
  public init(slot: UInt16, epoch: UInt64, rank: CopyRank, isPartial: Bool, layout: UInt64) {
    self.slot = slot
    self.epoch = epoch
    self.rank = rank
    self.isPartial = isPartial
    self.layout = layout
  }
}

/// Counts the votes on the slots of one owner, and names an heir for each slot that provably loses no answered change.
///
/// A vouched copy has every change that was answered before the vouch. Later answers rest on majorities of the present
/// followers, and each such majority has a voter in it. So the copy of the highest rank has all answered changes.
public struct FailoverBallot: Sendable {
  public let owner: NodeID
  /// The slots to decide, ascending.
  public let slots: [UInt16]
  private let ledger: RingLedger
  private var votes: [UInt16: [NodeID: FailoverVote]] = [:]
  /// Voters whose disks are full, or nearly so. They win only where no other copy has the highest rank.
  public var lackingSpace: Set<NodeID> = []

  /// `among`: nil is every slot of the owner. Slots with fewer than three copies have no majority, and are left out.
  public init(owner: NodeID, among: Set<UInt16>? = nil, in ledger: RingLedger) {
    self.owner = owner
    self.ledger = ledger
    let map = ledger.current
    slots = (0..<map.slotCount).map { UInt16($0) }.filter {
      map.owner(of: $0) == owner && among?.contains($0) != false
        && map.followers(of: Int($0)).count > 1
    }
    for slot in slots { votes[slot] = [:] }
  }

  /// The map by which the votes are counted.
  public var map: RingMap { ledger.current }

  /// The followers of the slots, ascending.
  public var voters: [NodeID] { Set(slots.flatMap { map.followers(of: Int($0)) }).sorted() }

  /// Takes a node's votes. Votes on other slots, on other epochs, and of nodes that do not follow the slot count for nothing.
  public mutating func receive(_ some: [FailoverVote], from node: NodeID) {
    for vote in some where votes[vote.slot] != nil && vote.epoch == map.epoch(of: vote.slot) {
      if map.followers(of: Int(vote.slot)).contains(node) { votes[vote.slot]![node] = vote }
    }
  }

  /// The heir of each decided slot. Of equal copies those on disks with free space win, then the slot's target, then the node
  /// that inherits least.
  public var heirs: [UInt16: NodeID] {
    var heirs: [UInt16: NodeID] = [:]
    var shares: [NodeID: Int] = [:]
    for slot in slots {
      var best = candidates(for: slot)
      if !best.allSatisfy(lackingSpace.contains) { best.removeAll(where: lackingSpace.contains) }
      let target = map.move(of: slot)?.target.owner
      let least = best.min { (shares[$0] ?? 0, $0) < (shares[$1] ?? 0, $1) }
      guard let heir = best.first(where: { $0 == target }) ?? least else { continue }
      heirs[slot] = heir
      shares[heir, default: 0] += 1
    }
    return heirs
  }

  /// Sorts the decided slots for a switchover. `outranked`: the heir would lack space while another voter has some.
  /// `requiresSpace`: slots whose voters all lack space are left out.
  public func switchover(requiresSpace: Bool) -> (ready: [UInt16], outranked: [UInt16]) {
    var (ready, outranked): ([UInt16], [UInt16]) = ([], [])
    for (slot, heir) in heirs.sorted(by: { $0.key < $1.key }) {
      if !lackingSpace.contains(heir) {
        ready.append(slot)
      } else if votes[slot]?.keys.allSatisfy(lackingSpace.contains) == false {
        outranked.append(slot)
      } else if !requiresSpace {
        ready.append(slot)
      }
    }
    return (ready, outranked)
  }

  private func candidates(for slot: UInt16) -> [NodeID] {
    let (cast, followers) = (votes[slot] ?? [:], map.followers(of: Int(slot)).count)
    guard cast.count > followers - CopyVote.needed(of: followers),
      cast.values.contains(where: isVouched)
    else { return [] }
    let top = cast.values.map(\.rank).max()
    return cast.filter { $0.value.rank == top && !$0.value.isPartial }.map(\.key)
  }

  /// Whether the owner vouched for the copy in this epoch, and the slot has had the same followers ever since.
  private func isVouched(_ vote: FailoverVote) -> Bool {
    guard vote.rank.epoch == vote.epoch, (1...map.version).contains(vote.layout) else {
      return false
    }
    let since = ledger.history.filter { $0.version >= vote.layout }
    guard UInt64(since.count) == map.version - vote.layout else { return false }
    let slot = Int(vote.slot)
    return since.allSatisfy {
      $0.epochs[slot] != vote.epoch || Set($0.followers(of: slot)) == Set(map.followers(of: slot))
    }
  }
}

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

  /// Makes `heir` the slot's owner and the old owner a follower, and adds a move that leads the slot back to its planned place.
  /// The caller has raised the revision.
  mutating func pass(_ slot: UInt16, to heir: NodeID, raisingEpochBy rise: UInt64) {
    let planned = intended(slot)
    let others = followers(of: Int(slot)).filter { $0 != heir } + [owner(of: slot)]
    let isThere = planned.owner == heir
    set(isThere ? planned : Placement(owner: heir, followers: others), of: Int(slot))
    moves[slot] = isThere ? nil : RingMove(target: planned, attempt: revision)
    epochs[Int(slot)] += rise
  }
}

extension RingLedger {
  /// Gives the ballot's slots to their heirs, as far as the voters' promises still bind. The old owner follows each slot, and a
  /// move leads the slot back to its planned place.
  /// - Returns: the number of slots.
  @discardableResult
  public mutating func failOver(by ballot: FailoverBallot) -> Int {
    guard current.version == ballot.map.version else { return 0 }
    let heirs = ballot.heirs.filter { current.epoch(of: $0.key) == ballot.map.epoch(of: $0.key) }
    if heirs.isEmpty { return 0 }
    var next = current
    next.revision += 1
    for (slot, heir) in heirs { next.pass(slot, to: heir, raisingEpochBy: RingMap.failoverEpochs) }
    receive(next)
    return heirs.count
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
