import Base
import Seeded

@testable import Replication
@testable import Ring

/// Faults of a host that the invariants must notice.
enum FailoverPlant: CaseIterable {
  /// The owner answers as soon as its own log has a message.
  case answerBeforeQuorum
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
  case markForged
  /// The owner vouches for a copy that lacks answered messages.
  case markTooEarly
  /// A follower reports the rank of its first copy.
  case staleRank
}

/// One slot on five nodes, with the real follower, ballot and ledger. Maps, changes and votes arrive late or never, disks are
/// lost, followers are exchanged, and several failovers run at once.
struct FailoverWorld {
  private struct Node {
    var map: RingMap
    var log: [Int] = []
    var follower: ReplicaFollower
    var losses: UInt64 = 0
    /// As the owner: the messages that each follower has confirmed in this epoch.
    var confirmed: [NodeID: UInt64] = [:]

    var view: ReplicaFollower.View { ReplicaFollower.View(map: map, losses: losses) }
  }

  private let plant: FailoverPlant?
  private var random: SimRandom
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
    random = SimRandom(seed: seed)
    let map = RingMap.simple(
      owner: ids[0], followers: Array(ids[1..<replicas]), slots: 1, nodes: ids)
    ledger = RingLedger(current: map)
    for id in ids { nodes[id] = Node(map: map, follower: ReplicaFollower(own: id, run: 1)) }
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
      nodes[id] = Node(
        map: ledger.current, follower: ReplicaFollower(own: id, run: 1),
        losses: nodes[id]!.losses + 1)
      if plant != .voteOutlivesDisk { ballots = [] }
    case 39:
      // Another slot has moved, and the node restarts.
      ledger.receive(ledger.current.raised(above: 0))
      nodes[id]!.follower = nodes[id]!.follower.restarted(run: 1) { [plant] in
        if plant == .promiseNotKept { $0.standing.dropPromise() }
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
    let votes = followers.map { nodes[id]!.confirmed[$0].map(ReplicaVote.has) ?? .missing }
    let count = plant == .answerBeforeQuorum ? .max : ReplicaVote.quorum(of: votes) ?? 0
    let released = nodes[id]!.log.prefix(Int(clamping: count))
    if released.starts(with: answered) {
      answered = Array(released)
    } else if !answered.starts(with: released) {
      trouble = "a sequence has two messages"
    }
  }

  /// The owner claims the slot and sends its whole log, in one request.
  private mutating func copy(from id: NodeID, to follower: NodeID) {
    let sender = nodes[id]!
    let epoch = nodes[id]!.map.epoch(of: 0)
    var node = nodes[follower]!
    var view = node.view
    if plant == .promiseIgnored { view.map.version += 1 }
    if plant == .notFenced { view.map = sender.map }
    let log = plant == .markTooEarly && sender.confirmed[follower] == nil ? [] : sender.log
    let old = node.follower.replicas[0]
    let position = plant == .staleRank && old?.epoch == epoch ? old!.position : UInt64(log.count)
    let request = ReplicaRequest(
      .init(run: id.value, incarnation: 1, number: UInt64(lastMessage)),
      steps: [
        .claim(0, epoch: epoch), .log(0, [], anew: true), .inSync(0, position: position),
        .mark(0, layout: sender.map.version),
      ], isSynced: true)
    var isReplaced = false
    let answer = node.follower.serve(request, from: id, in: view) { job, _ in
      if case .log = job { isReplaced = true }
    }
    if isReplaced { node.log = log }
    nodes[follower] = node
    if answer?.holdings.isEmpty == true { nodes[id]!.confirmed[follower] = UInt64(log.count) }
  }

  private mutating func learnMap(_ id: NodeID) {
    let before = nodes[id]!.map
    let map = ledger.current
    nodes[id]!.map = map
    nodes[id]!.follower.fence(map)
    if plant == .promiseEndsEarly, map.revision > before.revision, map.owner(of: 0) != id {
      nodes[id]!.follower = nodes[id]!.follower.restarted(run: 1) { $0.standing.dropPromise() }
    }
    let stays = before.epoch(of: 0) == map.epoch(of: 0)
    nodes[id]!.confirmed = nodes[id]!.confirmed.filter {
      stays && map.followers(of: 0).contains($0.key)
    }
    if !stays, map.owner(of: 0) == id,
      nodes[id]!.follower.replicas[0]?.isElected(0, in: map) != true,
      plant == nil
    {
      trouble = "an winner does not know of its election"
    }
  }

  private mutating func vote(_ id: NodeID) {
    if ballots.isEmpty { return }
    let at = random.below(ballots.count)
    var view = nodes[id]!.view
    if plant == .learnerVotes {
      view.losses = nodes[id]!.follower.replicas[0]?.standing.losses ?? 0
    }
    var votes = nodes[id]!.follower.promise(
      [0], of: ballots[at].owner, version: ballots[at].map.version, in: view)
    if plant == .markForged, !votes.isEmpty { votes[0].layout = view.map.version }
    ballots[at].receive(votes, from: id)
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
