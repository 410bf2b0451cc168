import Base
import Testing

@testable import Replication
@testable import Ring

/// A real leader and two real followers of slot 0. The test delivers each request by hand, and reads what happens as text.
private struct Replicas {
  static let a = NodeID(1)
  static let b = NodeID(2)
  static let c = NodeID(3)
  let map = RingMap.simple(owner: a, followers: [b, c], slots: 1)
  var leader = ReplicaLeader(run: 9, incarnation: 1, waitsForQuorum: true)
  var followers = [b: ReplicaFollower(own: b, run: 1), c: ReplicaFollower(own: c, run: 1)]
  var wire: [NodeID: [(request: ReplicaRequest, call: ReplicaLeader.CallID)]] = [b: [], c: []]
  var now = Instant.zero + .seconds(1)
  var heartbeat = Interval(nanoseconds: 0)
  var fullDisks: Set<NodeID> = []
  private var lines: [String] = []

  /// Both replicas are in sync.
  init() {
    leader.receive(ReplicaLeader.Plan(map, own: Self.a, waitsForQuorum: true) { _ in nil })
    _ = advance()
    for _ in 0..<2 { for node in [Self.b, Self.c] { _ = deliver(to: node) } }
  }

  /// Lets time pass, and returns what the leader has done since the last call.
  mutating func advance(milliseconds: Int64 = 0) -> [String] {
    now = now + .milliseconds(milliseconds)
    leader.advance(at: now)
    for effect in exchange(&leader.effects, with: []) {
      switch effect {
      case .send(let request, let call):
        wire[call.follower]!.append((request, call))
        let positions = request.steps.compactMap {
          if case .changes(_, _, let position) = $0 { position } else { nil }
        }
        lines.append(
          "n\(call.follower.value) gets \(positions)\(request.header.after == 0 ? "" : ", pipelined")"
        )
      case .read(let read, let node):
        leader.receiveRead(.starts([0: .empty], of: []), ticket: read.ticket, for: node, at: now)
        return advance()
      case .committed(let watermarks): lines.append("committed \(watermarks.map(\.position))")
      default: lines.append("\(effect)")
      }
    }
    return exchange(&lines, with: [])
  }

  mutating func write(_ position: UInt64) -> [String] {
    var set = WriteSet()
    set.put(.state, key: [0], value: [1])
    leader.receivePosition(position)
    leader.beginChanges(of: 0, isAwaited: true, at: now)
    set.forEachOperation { leader.receiveChange(of: 0, $4, isSynced: false) }
    return advance()
  }

  /// Delivers a request in flight, and the answer unless that is lost.
  mutating func deliver(to node: NodeID, _ index: Int = 0, losingAnswer: Bool = false) -> [String] {
    let (request, call) = wire[node]!.remove(at: index)
    let answer = followers[node]!.serve(request, from: Self.a, in: .init(map: map, losses: 0)) {
      job, outcome in
      if case .report(let holding, _) = job { outcome.holdings.append(holding) }
      guard case .changes(_, let position, let followed) = job else { return }
      if followed[0] == nil { outcome.passedOver.insert(0) } else { outcome.note(0, at: position) }
    }
    if var answer, !losingAnswer {
      answer.heartbeat = heartbeat
      answer.declinesSlots = fullDisks.contains(node)
      leader.receiveAnswer(answer, to: call, at: now)
    } else {
      leader.receiveFault(Fault(.unavailable), of: call, at: now)
    }
    return advance()
  }
}

@Suite("Transcripts of a leader and its followers") struct TranscriptTests {
  private var replicas = Replicas()
  private let a = NodeID(1)
  private let b = NodeID(2)
  private let c = NodeID(3)

  @Test("One follower commits a write, and the other gets it in a later batch")
  mutating func commit() {
    #expect(replicas.write(5) == ["n2 gets [5]"])
    #expect(replicas.write(6) == [])
    #expect(replicas.deliver(to: b) == ["committed [5]", "n2 gets [6]"])
    #expect(replicas.deliver(to: b) == ["committed [6]"])
    #expect(replicas.advance(milliseconds: 10) == ["n3 gets [6]"])
    #expect(replicas.deliver(to: c) == [])
    #expect(
      replicas.followers[c]!.replicas[0]?.rank == ReplicaRank(epoch: 1, incarnation: 1, position: 6)
    )
  }

  @Test("A follower whose disk is full is not the only one to get a write at once")
  mutating func fullFollower() {
    replicas.fullDisks = [b]
    #expect(replicas.write(5) + replicas.deliver(to: b) == ["n2 gets [5]", "committed [5]"])
    #expect(replicas.write(6) == ["n2 gets [6]", "n3 gets [6]"])
  }

  @Test(
    "In several regions, replicas that have caught up get one rank, once", arguments: [true, false])
  mutating func ranks(levels: Bool) {
    var plan = replicas.leader.plan
    plan.levelsRanks = levels
    replicas.leader.receive(plan)
    for position: UInt64 in [7, 8] {
      replicas.leader.receivePosition(position)
      _ = replicas.leader.receiveTick()
      _ = replicas.advance()
      for node in [b, c] {
        if !replicas.wire[node]!.isEmpty { _ = replicas.deliver(to: node) }
        #expect(replicas.followers[node]!.replicas[0]?.position == (levels ? 7 : 0))
      }
    }
  }

  @Test(
    "A follower chooses the pause between heartbeats, within bounds",
    arguments: [(0, 250), (900, 900), (60_000, 1_333)] as [(Int64, Int64)])
  mutating func heartbeat(asked: Int64, pause: Int64) {
    replicas.heartbeat = .milliseconds(asked)
    #expect(replicas.advance(milliseconds: 250) == ["n2 gets []", "n3 gets []"])
    #expect(replicas.deliver(to: b) + replicas.advance(milliseconds: pause - 1) == [])
    #expect(replicas.advance(milliseconds: 1) == ["n2 gets []"])
  }

  /// Leaves two requests in flight to each follower.
  private mutating func fillWindows() {
    #expect(
      replicas.write(5) + replicas.advance(milliseconds: 10) == ["n2 gets [5]", "n3 gets [5]"])
    let sent = replicas.write(6) + replicas.advance(milliseconds: 10)
    #expect(sent.sorted() == ["n2 gets [6], pipelined", "n3 gets [6], pipelined"])
  }

  @Test("An owner that hears no answer stops sending, and goes on with the next answer")
  mutating func unanswered() {
    fillWindows()
    #expect(replicas.advance(milliseconds: 1_000) + replicas.write(7) == [])
    #expect(replicas.deliver(to: b) == ["committed [5]"])
    #expect(replicas.deliver(to: b) == ["committed [6]", "n2 gets [7]"])
  }

  @Test("A request that overtakes another is refused, and commits nothing")
  mutating func overtaken() {
    fillWindows()
    #expect(replicas.deliver(to: b, 1) == [])
    #expect(replicas.followers[b]!.replicas[0]?.position == 0)
    #expect(
      replicas.deliver(to: c) + replicas.deliver(to: c) == ["committed [5]", "committed [6]"])
  }

  @Test("After a lost answer all requests are repeated in order, and are answered as before")
  mutating func repeated() {
    fillWindows()
    #expect(replicas.deliver(to: b, losingAnswer: true) + replicas.deliver(to: b) == [])
    #expect(replicas.advance(milliseconds: Limits.replicationRetryMilliseconds) == ["n2 gets [5]"])
    #expect(replicas.deliver(to: b) == ["committed [5]", "n2 gets [6]"])
    #expect(replicas.deliver(to: b) == ["committed [6]"])
  }

  @Test("A follower that has promised commits nothing more") mutating func promised() {
    _ = replicas.write(5)
    let votes = replicas.followers[b]!.promise(
      [0], of: a, version: 1, in: .init(map: replicas.map, losses: 0))
    #expect(votes.map(\.rank.position) == [0])
    #expect(!replicas.deliver(to: b).contains { $0.hasPrefix("committed") })
  }

  @Test(
    "A write under way keeps claims and promises waiting, and its failure takes its successors along"
  )
  mutating func failedWrite() {
    fillWindows()
    var follower = replicas.followers[b]!
    let requests = replicas.wire[b]!.map(\.request)
    let writes = requests.map { request in
      let write = follower.plan(request, from: a, in: nil)
      _ = follower.finish(write, .init()) { _, _ in }
      return write
    }
    let claim = ReplicaRequest(
      .init(run: 9, incarnation: 1, number: 99), steps: [.claim(0, epoch: 1)], isSynced: false)
    #expect(follower.admit(claim, from: a) == .wait)
    #expect(
      follower.promise([0], of: a, version: 1, in: .init(map: replicas.map, losses: 0)).isEmpty)
    for write in writes { follower.receiveFailed(write) }
    #expect(requests.map { follower.admit($0, from: a) } == [.accepted, .outOfOrder])
  }

  @Test(
    "An election polls, reads, collects promises and commits; a late answer to the poll is no promise"
  )
  func election() throws {
    var election = Election(own: b, timeout: .seconds(1), commitTimeout: .seconds(4))
    var metadata = Election.Metadata(ledger: RingLedger(current: replicas.map), losses: [:])
    var now = Instant.zero
    election.watch.receive(replicas.map, at: now)
    while election.effects.isEmpty, now < .zero + .seconds(5) {
      now = now + .milliseconds(50)
      election.receiveTick(at: now) { _ in metadata }
    }
    func vote(_ node: NodeID, _ position: UInt64, arePromises: Bool) {
      let rank = ReplicaRank(epoch: 1, incarnation: 1, position: position)
      let vote = FailoverVote(slot: 0, epoch: 1, rank: rank, isPartial: false, layout: 1)
      election.receiveVotes(
        [vote], arePromises: arePromises, from: node, lacksSpace: false, round: 1, at: now)
    }
    for node in [b, c] { vote(node, 5, arePromises: false) }
    election.receiveMetadata(.success(metadata), round: 1, at: now)
    vote(b, 5, arePromises: true)
    vote(c, 5, arePromises: false)
    #expect(election.effects.map { "\($0)".prefix { $0 != "(" } } == ["ask", "read", "ask"])
    vote(c, 6, arePromises: true)
    guard case .commit(_, let decision)? = election.effects.last else {
      throw Fault(.internal, "no commit")
    }
    var replaced = metadata
    replaced.losses[c] = 1
    #expect(decision.apply(to: &replaced) == 0)
    #expect(decision.apply(to: &metadata) == 1 && metadata.ledger.current.owner(of: 0) == c)

    // A round without a winner says whether another one may find any.
    let unmarked = FailoverVote(slot: 0, epoch: 1, rank: .none, isPartial: false, layout: 0)
    for votes in [[], [unmarked]] {
      let round = election.begin(.request, of: [0], owner: a)
      election.receiveMetadata(.success(replaced), round: round, at: now)
      election.receiveVotes(
        [unmarked], arePromises: true, from: b, lacksSpace: false, round: round, at: now)
      election.receiveVotes(
        votes, arePromises: true, from: c, lacksSpace: false, round: round, at: now)
      election.receiveCommit(.success(0), round: round, at: now)
      guard case .end(_, _, .failedOver(0, let missedVoter))? = election.effects.last else {
        throw Fault(.internal, "no end")
      }
      #expect(missedVoter == votes.isEmpty)
    }
  }
}
