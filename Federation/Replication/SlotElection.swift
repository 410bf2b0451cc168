public import Base

/// The one rule that picks a slot's owner, after any fault (docs/internals/replication.md).
///
/// An acknowledgement rests on the owner and on half of its followers, rounded up. If the trustworthy voters meet every such
/// quorum, one of them has each acknowledged change, and so has the voter of the highest rank.
///
/// With three replicas, the first line that fits applies. The time for further answers is 5 s.
///
///     both followers, trustworthy, with an in-sync mark                  clean
///     an intact owner and one follower                                   clean
///     a synced owner and both followers, or one when overdue             clean
///     any other owner and both followers, or one when overdue            unclean
///     both followers, at least unproven, with a mark, when overdue       unclean
///     any voters, with `--allow-loss`                                    unclean
///     any other voters                                                   the slot waits
///
/// An owner that acknowledges alone wins cleanly if no replica is newer, and it is trustworthy, or is unproven and has heard
/// all followers. An untrustworthy replica keeps its rank and may win, but proves nothing.
///
/// An owner whose disk becomes untrustworthy before its first in-sync mark, or before the mark that follows a change of its
/// followers, has an unclean election even beside intact followers. If a whole quorum is lost, a late replica may win and show
/// a message that was never acknowledged, at a sequence that another one had. That loss is reported.
public struct SlotElection: Sendable {
  /// A node's answer about its rows of the slot.
  public struct Voter: Hashable, Sendable {
    public var rank: ReplicaRank
    public var trust: ReplicaTrust
    /// The replica lacks rows, and cannot win.
    public var isPartial: Bool
    /// The replica has an in-sync mark that still holds: later acknowledgements have waited for the present followers.
    public var isMarked: Bool
    /// The replica may take the slot from a restored owner without an operator.
    public var takesOver: Bool

    public init(
      rank: ReplicaRank, trust: ReplicaTrust, isPartial: Bool = false, isMarked: Bool = false,
      takesOver: Bool = true
    ) {
      self.rank = rank
      self.trust = trust
      self.isPartial = isPartial
      self.isMarked = isMarked
      self.takesOver = takesOver
    }
  }

  /// An operator's decision.
  public enum Order: Hashable, Sendable {
    /// The best replica that has answered wins: `--allow-loss`, or `backup resolve --keep replicas`.
    case allowLoss
    /// The owner wins whatever its rank: `backup resolve --keep backup`.
    case rollBack
  }

  /// The winners are equally good, and ascending; the caller takes any one. An owner that wins is the only winner.
  public enum Outcome: Hashable, Sendable {
    /// The winners have every acknowledged change, and sequences continue.
    case clean([NodeID])
    /// Acknowledged changes may be lost, so the slot needs a new base. No winner: no replica is left.
    case unclean([NodeID])
    case wait
    case needsOperator
  }

  public var owner: NodeID
  public var followers: [NodeID]
  /// The answers so far. An owner that votes acknowledges nothing meanwhile. A node that is no follower may win, and proves
  /// nothing.
  public var voters: [NodeID: Voter]
  /// Further nodes that may have a replica, and are waited for like followers.
  public var bystanders: [NodeID] = []
  /// False: the owner acknowledges alone (`cluster.majority`).
  public var waitsForQuorum = true
  /// The time for further answers is over.
  public var isOverdue = false
  public var order: Order?

  public init(owner: NodeID, followers: [NodeID], voters: [NodeID: Voter], order: Order? = nil) {
    self.owner = owner
    self.followers = followers
    self.voters = voters
    self.order = order
  }

  public var outcome: Outcome {
    if order == .rollBack { return voters[owner] == nil ? .wait : .unclean([owner]) }
    let isClean = isProvenByOwner || followersMeetEveryQuorum(trusted: .synced)
    guard isClean || order == .allowLoss || mayGiveUpProof else {
      return voters[owner] == nil && hasHeardAll && isOverdue ? .needsOperator : .wait
    }
    var winners = best
    if order == nil, voters[owner]?.trust == .restored, winners != [owner] {
      // With failovers off, a restore may be meant as a rollback.
      winners.removeAll { !voters[$0]!.takesOver }
      if winners.isEmpty { return .needsOperator }
    }
    return isClean ? .clean(winners) : .unclean(winners)
  }

  /// Whether acknowledgements wait for followers. Two replicas have no quorum that outlives a node.
  public var hasQuorum: Bool { waitsForQuorum && followers.count > 1 }

  /// The followers that have not answered.
  public var unheard: [NodeID] { followers.filter { voters[$0] == nil } }

  /// The nodes whose replicas outrank the owner's rows, in no order.
  public var newer: [NodeID] {
    voters.compactMap { !$1.isPartial && $1.rank > voters[owner]?.rank ?? .none ? $0 : nil }
  }

  /// The voters of the highest rank that can be served. Of equals the owner comes first, and then the trustworthy ones.
  private var best: [NodeID] {
    let top = voters.values.lazy.filter { !$0.isPartial }.map(\.rank).max()
    let equals = voters.compactMap { !$1.isPartial && $1.rank == top ? $0 : nil }.sorted()
    if equals.contains(owner) { return [owner] }
    let trusted = equals.filter { voters[$0]!.trust.isTrustworthy }
    return trusted.isEmpty ? equals : trusted
  }

  /// The owner is in every quorum. No disk vouches for itself, so followers must have had the chance to contradict it.
  private var isProvenByOwner: Bool {
    guard let own = voters[owner], !own.isPartial else { return false }
    let top = voters.values.lazy.map(\.rank).max() ?? own.rank
    // Without a quorum nobody could prove more than that no replica is newer.
    guard hasQuorum else {
      return top == own.rank
        && (own.trust.isTrustworthy ? hasWaited : own.trust == .unproven && hasHeardAll)
    }
    switch own.trust.witnessed(own: own.rank, other: top) {
    case .intact: return hasHeardQuorum
    // A snapshot of the volume looks like a power cut, so every follower gets its time.
    case .synced: return hasWaited
    case .unproven, .replaced, .restored: return false
    }
  }

  /// Whether each quorum has a follower of at least this trust among the voters, and the highest rank can be served.
  private func followersMeetEveryQuorum(trusted least: ReplicaTrust) -> Bool {
    let counted = followers.compactMap { voters[$0] }.filter { $0.trust >= least }
    guard hasQuorum, counted.count > followers.count - needed, counted.contains(where: \.isMarked),
      let top = counted.map(\.rank).max()
    else { return false }
    return voters.values.contains { !$0.isPartial && $0.rank >= top }
  }

  /// Whether an unclean election may happen without an operator. An absent owner must be fenced, by followers whose disks
  /// still have their promises.
  private var mayGiveUpProof: Bool {
    voters[owner] == nil ? isOverdue && followersMeetEveryQuorum(trusted: .unproven) : hasWaited
  }

  private var needed: Int { hasQuorum ? ReplicaVote.needed(of: followers.count) : 0 }
  private var hasHeardQuorum: Bool { followers.count { voters[$0] != nil } >= needed }
  private var hasHeardAll: Bool { (followers + bystanders).allSatisfy { voters[$0] != nil } }
  private var hasWaited: Bool { hasHeardAll || isOverdue && hasHeardQuorum }
}
