import Base

@testable import Ring

/// Faults of a host that the invariants must notice.
enum FailoverPlant: CaseIterable {
  /// The owner answers as soon as its own log has a message.
  case answerBeforeMajority
  /// A follower takes changes in spite of its promise.
  case promiseIgnored
  /// A restart forgets the promise.
  case promiseNotKept
  /// A follower votes after its disk was replaced.
  case learnerVotes
  /// A ballot is committed after a voter's disk, with its promise, was replaced.
  case voteOutlivesDisk
  /// A follower goes on with an owner of an earlier epoch.
  case notFenced
  /// A promise ends with any newer map.
  case promiseEndsEarly
  /// A vote claims a vouch in the present version.
  case vouchForged
  /// The owner vouches for a copy that lacks answered messages.
  case vouchTooEarly
  /// A follower reports the rank of its first copy.
  case staleRank
}

/// One slot on five nodes, with the real ballot, standing and ledger. Maps, changes and votes arrive late or never, disks are
/// lost, followers are exchanged, and several failovers run at once.
struct FailoverWorld {
  private struct Node {
    var map: RingMap
    var log: [Int] = []
    var rank = CopyRank(epoch: 0, incarnation: 0, position: 0)
    var standing = CopyStanding()
    var losses: UInt64 = 0
    var promisedRevision: UInt64 = 0
    /// As the owner: the messages that each follower has confirmed in this epoch.
    var confirmed: [NodeID: UInt64] = [:]
  }

  private let plant: FailoverPlant?
  private var random: Random
  private var ledger: RingLedger
  private var nodes: [NodeID: Node] = [:]
  private let ids = (1...5).map { NodeID($0) }
  private var ballots: [FailoverBallot] = []
  private var lastMessage = 0
  private(set) var answered: [Int] = []
  private(set) var failovers = 0
  private(set) var trouble = ""

  init(seed: UInt64, replicas: Int, plant: FailoverPlant? = nil) {
    self.plant = plant
    random = Random(seed: seed)
    var map = RingMap(slotBits: Limits.ringSlotBits.lowerBound, replicas: replicas)
    map.nodes = ids.map { RingNode(id: $0, name: "n\($0.value)", state: .serving) }
    (map.version, map.revision, map.epochs[0]) = (1, 1, 1)
    map.set(Placement(owner: ids[0], followers: Array(ids[1..<replicas])), of: 0)
    ledger = RingLedger(current: map)
    for id in ids { nodes[id] = Node(map: map) }
  }

  mutating func step() {
    let id = ids[random.below(ids.count)]
    switch random.below(40) {
    case 0..<12: publish(copyTo: id)
    case 12..<20: learnMap(id)
    case 20..<22:
      ballots = ballots.suffix(2) + [FailoverBallot(owner: owner, among: [0], in: ledger)]
    case 22..<33: vote(id)
    case 33..<36 where !ballots.isEmpty:
      failovers += ledger.failOver(by: ballots[random.below(ballots.count)])
    case 36: ledger.reopen(version: ledger.current.version)
    case 37: exchangeFollower(for: id)
    case 38 where id != owner && random.below(3) == 0:
      nodes[id] = Node(map: ledger.current, losses: nodes[id]!.losses + 1)
      if plant != .voteOutlivesDisk { ballots = [] }
    case 39:
      // Another slot has moved, and the node restarts.
      ledger.receive(ledger.current.raised(above: 0))
      let kept = nodes[id]!.standing
      if plant == .promiseNotKept {
        nodes[id]!.standing = CopyStanding(layout: kept.layout, losses: kept.losses)
      }
    default: break
    }
    if !nodes[owner]!.log.starts(with: answered) { trouble = "the owner lacks an answered message" }
  }

  private var owner: NodeID { ledger.current.owner(of: 0) }

  /// A node that takes itself for the owner writes a message, sends its log to one follower, and answers.
  private mutating func publish(copyTo follower: NodeID) {
    let owners = ids.filter { nodes[$0]!.map.owner(of: 0) == $0 }
    if owners.isEmpty { return }
    let id = owners[random.below(owners.count)]
    lastMessage += 1
    nodes[id]!.log.append(lastMessage)
    let followers = nodes[id]!.map.followers(of: 0)
    if followers.contains(follower) { copy(from: id, to: follower) }
    let votes = followers.map { nodes[id]!.confirmed[$0].map(CopyVote.has) ?? .missing }
    let count = plant == .answerBeforeMajority ? .max : CopyVote.majority(of: votes) ?? 0
    let released = nodes[id]!.log.prefix(Int(clamping: count))
    if released.starts(with: answered) {
      answered = Array(released)
    } else if !answered.starts(with: released) {
      trouble = "a sequence has two messages"
    }
  }

  private mutating func copy(from id: NodeID, to follower: NodeID) {
    let (sender, epoch) = (nodes[id]!, nodes[id]!.map.epoch(of: 0))
    var node = nodes[follower]!
    let hasEnded = plant == .promiseEndsEarly && node.map.revision > node.promisedRevision
    if node.standing.isPromised(0, in: node.map), plant != .promiseIgnored, !hasEnded { return }
    let seen = node.map.epoch(of: 0)
    guard seen == epoch || plant == .notFenced && seen > epoch else { return }
    let isFirst = sender.confirmed[follower] == nil
    node.log = plant == .vouchTooEarly && isFirst ? [] : sender.log
    if plant != .staleRank || node.rank.epoch != epoch {
      node.rank = CopyRank(epoch: epoch, incarnation: 1, position: UInt64(node.log.count))
    }
    node.standing.receiveVouch(layout: sender.map.version, directoryLosses: node.losses)
    nodes[follower] = node
    nodes[id]!.confirmed[follower] = UInt64(node.log.count)
  }

  private mutating func learnMap(_ id: NodeID) {
    let (before, map) = (nodes[id]!.map, ledger.current)
    nodes[id]!.map = map
    let stays = before.epoch(of: 0) == map.epoch(of: 0)
    nodes[id]!.confirmed = nodes[id]!.confirmed.filter {
      stays && map.followers(of: 0).contains($0.key)
    }
    if !stays, map.owner(of: 0) == id, !nodes[id]!.standing.isElected(for: map.epoch(of: 0)),
      plant == nil
    {
      trouble = "an heir does not know of its election"
    }
  }

  private mutating func vote(_ id: NodeID) {
    if ballots.isEmpty { return }
    let (at, node) = (random.below(ballots.count), nodes[id]!)
    guard node.map.version == ballots[at].map.version, node.map.owner(of: 0) == ballots[at].owner,
      node.map.followers(of: 0).contains(id),
      node.standing.mayVote(directoryLosses: node.losses) || plant == .learnerVotes
    else { return }
    nodes[id]!.standing.promise(0, in: node.map)
    nodes[id]!.promisedRevision = node.map.revision
    let vote = FailoverVote(
      slot: 0, epoch: node.map.epoch(of: 0), rank: node.rank, isPartial: node.rank.epoch == 0,
      layout: plant == .vouchForged ? node.map.version : node.standing.layout)
    ballots[at].receive([vote], from: id)
  }

  /// An operator applies a layout in which the node follows in place of another one.
  private mutating func exchangeFollower(for id: NodeID) {
    var map = ledger.current
    var placement = map.placement(of: 0)
    if id == placement.owner || placement.followers.contains(id) { return }
    placement.followers[random.below(placement.followers.count)] = id
    map.set(placement, of: 0)
    map.moves[0] = nil
    map.version += 1
    map.revision += 1
    ledger.receive(map)
  }
}
