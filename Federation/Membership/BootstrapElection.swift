public import Base

/// Decides which of several nodes without a cluster bootstraps one. Each node polls all that it can find, round after round.
/// The election has two guarantees:
///
/// - Of `expected` nodes at most one bootstraps, and none while another has a cluster, whichever disks are lost.
/// - Of fewer than twice as many at most one bootstraps, as long as they keep their disks.
///
/// They follow from four rules:
///
/// 1. A node joins a cluster that it finds, and shows no ballot meanwhile.
/// 2. When `expected` nodes show ballots, itself included, it votes for the lowest id.
/// 3. It moves its vote to a lower id only if its candidate is itself, or has voted for another.
/// 4. It bootstraps when the same `expected` processes have voted for it in two rounds in a row.
///
/// With exactly `expected` nodes, every vote goes to the lowest of all ids. A process never leaves a cluster, so between the
/// two rounds there was an instant at which no node had one. With fewer than twice as many, any two sets of voters share a
/// node, whose vote never moves, as a candidate that bootstraps has not withdrawn.
///
/// So `expected` must be the number of all nodes. A majority would not do: two of three nodes with empty volumes would
/// bootstrap beside the third. If a candidate is lost for good, its voters wait for `posthouse cluster init`.
public struct BootstrapElection: Sendable {
  /// The answer of a node that has no cluster and is not joining one.
  public struct Ballot: Sendable, Equatable {
    public var node: NodeID
    /// Differs for each start of the node.
    public var run: UInt64
    public var expected: Int
    /// Persisted before it is shown; `.none`: not cast. It is never above `node`, and only falls.
    public var vote: NodeID

    public init(node: NodeID, run: UInt64, expected: Int, vote: NodeID) {
      self.node = node
      self.run = run
      self.expected = expected
      self.vote = vote
    }
  }

  public enum Step: Sendable, Equatable {
    case awaitNodes(found: Int, expected: Int)
    /// Two processes answer with this id.
    case awaitTwin(NodeID)
    /// Persist this vote, then call `receivePersisted`.
    case vote(NodeID)
    case awaitVotes(candidate: NodeID)
    case bootstrap
  }

  public private(set) var own: Ballot
  /// The runs that voted for this node in the last round.
  private var supporters: [NodeID: UInt64] = [:]

  public init(_ own: Ballot) {
    invariant(own.expected > 0 && own.node != .none, "an election with \(own)")
    self.own = own
  }

  public mutating func receivePersisted(vote: NodeID) {
    invariant(vote <= own.node && (own.vote == .none || vote < own.vote), "\(vote) after \(own)")
    own.vote = vote
  }

  /// Takes the ballots of a round in which no node had a cluster. The round began after the last one ended, and this node is
  /// not joining. A node may answer at several addresses.
  public mutating func receiveRound(_ answers: [Ballot]) -> Step {
    let earlier = supporters
    supporters = [:]
    var ballots: [NodeID: Ballot] = [:]
    for ballot in answers + [own] {
      if let other = ballots.updateValue(ballot, forKey: ballot.node), other.run != ballot.run {
        return .awaitTwin(ballot.node)
      }
    }
    let quorum = answers.reduce(own.expected) { max($0, $1.expected) }
    guard ballots.count >= quorum, let lowest = ballots.keys.min() else {
      return .awaitNodes(found: ballots.count, expected: quorum)
    }
    if own.vote == .none || (lowest < own.vote && isReleased(by: ballots)) { return .vote(lowest) }
    guard own.vote == own.node else { return .awaitVotes(candidate: own.vote) }
    supporters = ballots.filter { $0.value.vote == own.node }.mapValues(\.run)
    // A double collect: the same runs in two rounds were all without a cluster at one instant.
    let steady = supporters.count { earlier[$0.key] == $0.value }
    return steady >= quorum ? .bootstrap : .awaitVotes(candidate: own.node)
  }

  /// Whether this node's candidate can no longer count its vote: a candidate that votes for another has withdrawn for good.
  private func isReleased(by ballots: [NodeID: Ballot]) -> Bool {
    if own.vote == own.node { return true }
    guard let candidate = ballots[own.vote] else { return false }
    return candidate.vote != .none && candidate.vote != candidate.node
  }
}
