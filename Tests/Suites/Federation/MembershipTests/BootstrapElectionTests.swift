import Base
import Membership
import Seeded
import Testing

/// Nodes that poll each other. Each answer of a round is read at its own time, and anything may happen in between.
private struct World {
  struct Node {
    var election: BootstrapElection
    var cluster: Int?
    /// The cluster whose admission is on its way to this node.
    var admission: Int?
    var unasked: [Int] = []
    var ballots: [BootstrapElection.Ballot] = []
    var member: Int?
  }

  var nodes: [Node] = []
  var random: SimRandom
  let expected: Int
  private var clusters = 0

  init(count: Int, expected: Int, seed: UInt64) {
    self.expected = expected
    random = SimRandom(seed: seed)
    for index in 0..<count { nodes.append(started(index, vote: .none)) }
  }

  var live: Set<Int> { Set(nodes.compactMap(\.cluster)) }

  private mutating func started(_ index: Int, vote: NodeID) -> Node {
    let id = NodeID(UInt64(index + 1))
    return Node(
      election: BootstrapElection(
        .init(node: id, run: random.next(), expected: expected, vote: vote)))
  }

  mutating func restart(_ index: Int, losingDisk: Bool) {
    let old = nodes[index]
    nodes[index] = started(index, vote: losingDisk ? .none : old.election.own.vote)
    if !losingDisk { nodes[index].cluster = old.cluster }
  }

  /// One event at a node, which reaches the nodes of `visible`.
  mutating func step(_ index: Int, visible: Set<Int>) {
    var node = nodes[index]
    defer { nodes[index] = node }
    if node.cluster != nil { return }
    if let admitted = node.admission.take() { return node.cluster = admitted }
    if let other = node.unasked.popLast() {
      guard visible.contains(other), nodes[other].admission == nil else { return }
      if nodes[other].cluster != nil { return node.member = other }
      return node.ballots.append(nodes[other].election.own)
    }
    if let member = node.member.take() {
      node.admission = nodes[member].cluster
    } else {
      switch node.election.receiveRound(node.ballots) {
      case .vote(let candidate): node.election.receivePersisted(vote: candidate)
      case .bootstrap:
        clusters += 1
        node.cluster = clusters
      default: break
      }
    }
    node.ballots = []
    node.unasked = nodes.indices.shuffled(using: &random)
  }
}

private func ballot(_ node: UInt64, run: UInt64 = 1, expected: Int = 3, vote: UInt64 = 1)
  -> BootstrapElection.Ballot
{
  .init(node: NodeID(node), run: run, expected: expected, vote: NodeID(vote))
}

/// With other tests, this suite proves the following. Identical pods form exactly one cluster, also on empty volumes and at
/// new addresses.
@Suite struct BootstrapElectionTests {
  @Test(
    "There are never two clusters, and one once the faults end",
    arguments: [(3, 3, true), (2, 2, true), (3, 2, false), (5, 3, false)])
  func oneCluster(count: Int, expected: Int, losesDisks: Bool) throws {
    for seed in 0..<UInt64(400) {
      var world = World(count: count, expected: expected, seed: seed)
      let all = Set(0..<count)
      var views = Array(repeating: all, count: count)
      // In half of the runs, the two best candidates never reach each other while the faults last.
      let apart: Set = seed % 2 == 0 ? [0, 1] : []
      for _ in 0..<120 {
        let index = world.random.below(count)
        if world.random.oneIn(2) {
          views[index] = Set((0..<count).filter { _ in !world.random.oneIn(3) })
        }
        if apart.contains(index) { views[index].subtract(apart) }
        if world.random.oneIn(8) {
          world.restart(index, losingDisk: losesDisks && world.random.oneIn(2))
        }
        for _ in 0..<world.random.below(4 * count) { world.step(index, visible: views[index]) }
        if world.live.count > 1 { break }
      }
      for turn in 0..<count * count * 16 { world.step(turn % count, visible: all) }
      try #require(
        world.live.count == 1 && world.nodes.allSatisfy { $0.cluster != nil }, "seed \(seed)")
    }
  }

  @Test("A vote counts when the same run has shown it in two rounds in a row")
  func doubleCollect() {
    var election = BootstrapElection(ballot(1))
    let waits = BootstrapElection.Step.awaitVotes(candidate: NodeID(1))
    #expect(election.receiveRound([ballot(2), ballot(3)]) == waits)
    #expect(election.receiveRound([ballot(2), ballot(3, run: 2)]) == waits)
    #expect(election.receiveRound([ballot(2), ballot(3, run: 2)]) == .bootstrap)
  }

  @Test("A vote moves only after its candidate has withdrawn")
  func release() {
    var election = BootstrapElection(ballot(3, vote: 2))
    let waits = BootstrapElection.Step.awaitVotes(candidate: NodeID(2))
    #expect(election.receiveRound([ballot(1), ballot(4)]) == waits)
    #expect(election.receiveRound([ballot(1), ballot(2, vote: 2)]) == waits)
    #expect(election.receiveRound([ballot(1), ballot(2)]) == .vote(NodeID(1)))
  }

  @Test(
    "A node counts once, the largest expectation holds, and a shared certificate stops the election"
  )
  func counting() {
    var election = BootstrapElection(ballot(1))
    #expect(
      election.receiveRound([ballot(1), ballot(2), ballot(2)]) == .awaitNodes(found: 2, expected: 3)
    )
    #expect(
      election.receiveRound([ballot(2), ballot(3, expected: 5)])
        == .awaitNodes(found: 3, expected: 5))
    #expect(
      election.receiveRound([ballot(1, run: 2), ballot(2), ballot(3)]) == .awaitTwin(NodeID(1)))
  }
}
