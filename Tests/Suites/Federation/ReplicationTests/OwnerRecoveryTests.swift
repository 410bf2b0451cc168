import Base
import Testing

@testable import Replication
@testable import Ring

@Suite("An owner that starts does not trust its own disk") struct OwnerRecoveryTests {
  private static let a = NodeID(1)
  private static let b = NodeID(2)
  private static let c = NodeID(3)
  private let a = NodeID(1)
  private let b = NodeID(2)
  private let c = NodeID(3)
  private var map = RingMap.simple(owner: a, followers: [b, c], slots: 2)
  private var recovery = OwnerRecovery(own: a, disk: DiskRecord())

  /// The owner's disk has position 10 of slot 0.
  private mutating func start(
    _ trust: ReplicaTrust, _ change: (inout DiskRecord) -> Void = { _ in }
  ) {
    var disk = DiskRecord()
    disk.ranks = [0: Self.rank(10)]
    disk.lowerTrust(in: 0, to: trust)
    change(&disk)
    map.clusterVersion = .elections
    map.replicas = 3
    map.nodes = ([a] + map.followerSlice(of: 0)).map { RingNode(id: $0, name: "n\($0.value)") }
    recovery = OwnerRecovery(own: a, disk: disk)
    _ = recovery.questions(in: map, at: .zero)
  }
  private static func rank(_ position: UInt64, run: UInt64 = 7) -> ReplicaRank {
    ReplicaRank(epoch: 1, incarnation: run, position: position)
  }

  private mutating func hear(
    _ node: NodeID, _ position: UInt64, run: UInt64 = 7, trust: ReplicaTrust = .intact,
    isPartial: Bool = false, takesOver: Bool = true
  ) {
    let voter = SlotElection.Voter(
      rank: Self.rank(position, run: run), trust: trust, isPartial: isPartial, takesOver: takesOver)
    recovery.receive(
      [0: ReplicaTestimony(voter, layout: map.version)], from: node, by: map, at: .zero)
  }

  private mutating func verdict(after seconds: Int64 = 0) -> OwnerRecovery.Verdict? {
    _ = recovery.questions(in: map, at: .zero)
    return recovery.verdicts(in: map, at: .zero + .seconds(seconds)).keys.first
  }

  @Test("A backup is doubted also in slots that were added after it", arguments: [false, true])
  func addedSlots(isMapConfirmed: Bool) {
    var disk = DiskRecord()
    // The node stops once before it hears the newer map.
    for trust in [ReplicaTrust.restored, .intact] {
      disk.start(as: a, in: map, trust: trust, replicas: { _ in nil }, lastRun: (7, 10))
    }
    var recovery = OwnerRecovery(own: a, disk: disk)
    if isMapConfirmed { recovery.confirmMap() }
    var grown = map
    grown.grow(to: map.slotCount + 2)
    let added = map.nextSlot + 1
    grown.set(Placement(owner: a, followers: [b, c]), of: Int(added))
    recovery.prepare(for: grown, since: map)
    #expect(recovery.held(in: grown).contains(added) == !isMapConfirmed)
    #expect(recovery.disk.trust(in: added) == (isMapConfirmed ? .intact : .restored))
  }

  @Test("It sends writes before its own sync only where a failover can prove the newer replicas")
  func sendsBeforeSync() {
    func sends(_ followers: [NodeID], quorum: Bool = true, mayFailOver: Bool = true) -> Bool {
      let map = RingMap.simple(owner: a, followers: followers, slots: 1)
      let plan = ReplicaLeader.Plan(map, own: a, waitsForQuorum: quorum) { _ in nil }
      return plan.sendsBeforeSync(mayFailOver: mayFailOver)
    }
    #expect(sends([b, c]))
    #expect(!sends([b]) && !sends([b, c], quorum: false) && !sends([b, c], mayFailOver: false))
  }

  @Test("Its plan's digest changes with its slots and their followers, and with nothing else")
  func placementDigest() {
    func digest(_ map: RingMap) -> UInt64 {
      ReplicaLeader.Plan(map, own: a, waitsForQuorum: true) { _ in nil }.placementDigest
    }
    var map = RingMap.simple(owner: a, followers: [b, c], slots: 2)
    var seen: Set = [0, digest(map)]
    map.set(Placement(owner: a, followers: [b]), of: 1)
    #expect(seen.insert(digest(map)).inserted)
    map.set(Placement(owner: b, followers: [a, c]), of: 1)
    #expect(seen.insert(digest(map)).inserted)
    map.set(Placement(owner: c, followers: [a, b]), of: 1)
    #expect(seen.contains(digest(map)))
  }

  @Test(
    "It skips no sync where a newer replica would make it report a loss",
    arguments: [(0, false, true), (1, true, false), (2, false, false), (2, true, true)])
  func unsyncedWrites(followers: Int, mayFailOver: Bool, isTolerated: Bool) {
    let map = RingMap.simple(owner: a, followers: Array([b, c].prefix(followers)), slots: 1)
    let plan = ReplicaLeader.Plan(map, own: a, waitsForQuorum: true) { _ in nil }
    #expect(plan.toleratesUnsyncedWrites(mayFailOver: mayFailOver) == isTolerated)
  }

  @Test(
    "Two trustworthy followers prove any disk, and no answer proves none",
    arguments: ReplicaTrust.allCases)
  mutating func proven(trust: ReplicaTrust) {
    start(trust)
    #expect(verdict(after: 1_000) == nil)
    hear(b, 10)
    hear(c, 99, run: 6)
    #expect(verdict() == (trust <= .replaced ? .serveIfMapIsCurrent : .serve))
    hear(c, 11)
    #expect(verdict() == .yield(to: c, isClean: true))
  }

  @Test(
    "Marks hold in later versions only if the slot is seen to keep its followers",
    arguments: [[b, c], [b], [b, NodeID(4)], nil])
  mutating func changedFollowers(between: [NodeID]?) {
    start(.restored)
    hear(b, 11)
    hear(c, 10)
    var follower = ReplicaFollower(own: b, run: 1)
    let mark = ReplicaStanding(layout: map.version)
    follower.set(Replica(owner: a, epoch: 1, state: .consistent, standing: mark), of: 0)
    follower.fence(map)
    if let between {
      var next = RingMap.simple(owner: a, followers: between, slots: 2)
      next.version = map.version + 1
      _ = recovery.questions(in: next, at: .zero)
      follower.fence(next)
    }
    map.version += 2
    follower.fence(map)
    let holds = between == [b, c]
    #expect(verdict(after: 8) == .yield(to: b, isClean: holds))
    let vote = follower.testimony(on: 0, in: ReplicaFollower.View(map: map, losses: 0))
    #expect(vote.layout == (holds ? map.version : mark.layout))
  }

  @Test("Followers that may lack the owner's map are asked again before a loss is reported")
  mutating func olderMap() {
    start(.unproven)
    hear(b, 10)
    hear(c, 10)
    map.version += 2
    #expect(verdict(after: 4) == nil)
    #expect(recovery.questions(in: map, at: .zero) == [b: [0], c: [0]])
    hear(b, 10)
    #expect(verdict() == .serve)
  }

  @Test("A follower that its owner has stopped waiting for proves nothing")
  func withdrawnMark() {
    var follower = ReplicaFollower(own: b, run: 1)
    let mark = ReplicaStanding(layout: map.version)
    follower.set(Replica(owner: a, epoch: 1, state: .consistent, standing: mark), of: 0)
    #expect(follower.abstain(for: a, in: map) == [0])
    let vote = follower.testimony(on: 0, in: ReplicaFollower.View(map: map, losses: 0))
    #expect(!vote.voter.trust.isTrustworthy)
  }

  @Test("The source of a hand-over keeps its vote, unless the new owner acknowledges alone")
  func handedOver() {
    let replicas = [5, nil, 0].map { Replica(handedTo: a, in: 1, layout: $0, losses: 2) }
    #expect(replicas.map { $0.standing.mayVote(directoryLosses: 2) } == [true, true, false])
    #expect(replicas.map { $0.isMarked(in: 2) } == [true, false, false])
  }

  @Test("An intact disk needs one follower, and a newer one casts doubt on all its slots")
  mutating func intact() {
    start(.intact) { $0.ranks[1] = Self.rank(10) }
    hear(b, 10)
    #expect(verdict() == .serve)
    hear(b, 11)
    #expect(verdict() == nil && recovery.disk.trust(in: 1) == .unproven)
    #expect(verdict(after: 5) == .yield(to: b, isClean: false))
  }

  @Test("A synced disk loses nothing in a power cut, unless a follower has seen a later run")
  mutating func powerCut() {
    start(.synced)
    hear(b, 10)
    #expect(verdict(after: 4) == nil)
    #expect(verdict(after: 5) == .serve)
    hear(b, 11)
    #expect(verdict(after: 5) == .yield(to: b, isClean: true))
    hear(b, 1, run: 8)
    #expect(verdict(after: 5) == .yield(to: b, isClean: false))
  }

  @Test("An owner that wins uncleanly serves only in the epoch that its own commit has begun")
  mutating func unclean() {
    start(.unproven)
    hear(b, 10)
    hear(c, 0, trust: .replaced)
    #expect(verdict() == .yield(to: a, isClean: false))
    hear(c, 11, isPartial: true)
    #expect(verdict() == .yield(to: a, isClean: false))
    let asked = map
    map.transfer(0, to: a, cause: map.uncleanElection(above: 0))
    #expect(verdict(after: 1_000) == nil)
    recovery.receiveCommit(of: [0], by: asked)
    #expect(verdict() == .rebase(.unproven, isRollback: false, isRecorded: true))
  }

  @Test("A slot that is promised to a winner is not served until the map has its next version")
  mutating func promise() {
    start(.synced)
    recovery.promise([0], in: map)
    hear(b, 10)
    #expect(verdict(after: 5) == .reopen)
    map.version += 1
    #expect(verdict(after: 5) == .serve)
  }

  @Test("A backup yields to a newer replica, or waits for an operator where failovers are off")
  mutating func restored() {
    start(.restored)
    hear(b, 11)
    #expect(verdict(after: 8) == .yield(to: b, isClean: false))
    hear(b, 11, takesOver: false)
    hear(c, 10, takesOver: false)
    #expect(verdict() == .needsOperator)
    recovery.receive(.allowLoss, for: [0])
    #expect(verdict() == .yield(to: b, isClean: true))
    recovery.receive(.rollBack, for: [0])
    #expect(verdict() == .yield(to: a, isClean: false))
  }

  @Test(
    "A backup that version 0.2.0 has served is dropped only by order, and never for a copy of itself"
  )
  mutating func forked() {
    start(.restored) { $0.forked[0] = [Self.b] }
    hear(b, 1, run: 8)
    hear(c, 11)
    #expect(verdict() == .needsOperator)
    recovery.receive(.allowLoss, for: [0])
    #expect(verdict() == .yield(to: c, isClean: false))
  }

  @Test("A second start raises neither rank nor trust") func secondStart() {
    var disk = DiskRecord()
    disk.start(as: a, in: map, trust: .restored, replicas: { _ in nil }, lastRun: (7, 10))
    disk.start(as: a, in: map, trust: .intact, replicas: { _ in nil }, lastRun: (8, 20))
    #expect(disk.ranks[0] == Self.rank(10) && disk.trust(in: 0) == .restored)
  }

  @Test("A sealed replica has all of its epoch, unless it comes from a backup") func sealed() {
    func rank(_ state: Replica.State, _ trust: ReplicaTrust) -> ReplicaRank? {
      var disk = DiskRecord()
      let replica = Replica(owner: a, epoch: 1, state: state, incarnation: 7, position: 9)
      disk.start(as: b, in: map, trust: trust, replicas: { _ in replica }, lastRun: (8, 20))
      return disk.ranks[0]
    }
    #expect(rank(.sealed, .intact) == ReplicaRank(epoch: 2, incarnation: 0, position: 0))
    #expect(rank(.sealed, .restored) == Self.rank(9) && rank(.consistent, .intact) == Self.rank(9))
    #expect(rank(.partial, .intact) == ReplicaRank.none)
  }

  @Test("Of two replicas the owner keeps its sequences, unless the other may have more")
  mutating func pair() {
    map = RingMap.simple(owner: a, followers: [b], slots: 1)
    start(.intact)
    #expect(verdict() == nil)
    #expect(verdict(after: 1) == .serve)
    start(.unproven)
    #expect(verdict(after: 5) == .rebase(.unproven, isRollback: false, isRecorded: false))
    hear(b, 10)
    #expect(verdict() == .serve)
    hear(b, 11)
    #expect(verdict() == .yield(to: b, isClean: false))
  }

  @Test("An unproven disk whose followers are removed needs a base") mutating func shrunk() {
    start(.unproven)
    // The map changes before the owner has asked anybody.
    recovery = OwnerRecovery(own: a, disk: recovery.disk)
    let before = exchange(&map, with: RingMap.simple(owner: a, followers: [], slots: 2))
    recovery.prepare(for: map, since: before)
    #expect(verdict() == .rebase(.replaced, isRollback: false, isRecorded: false))
  }

  @Test("An empty replica needs a base after an unclean election, and takes the map's")
  mutating func emptyWinner() {
    let replica = Replica(owner: a, epoch: 1, state: .consistent)
    map.transfer(0, to: b, cause: map.uncleanElection(above: Limits.lossStride))
    map.transfer(1, to: b, cause: .handOver)
    #expect(SlotArrival.needsBase(replica, of: 0, hasRows: false, in: map))
    #expect(!SlotArrival.needsBase(replica, of: 1, hasRows: false, in: map))
    let named = 2 * Limits.lossStride
    #expect(SlotArrival.base(for: [0], in: map, highest: named) { _ in 0 } == named)
    #expect(SlotArrival.base(for: [0], in: map, highest: 0) { _ in named } > named)
  }

  @Test("Answers from before another ownership count for nothing") mutating func otherEpoch() {
    start(.intact)
    hear(b, 10)
    map.epochs[0] = 5
    #expect(recovery.questions(in: map, at: .zero) == [b: [0], c: [0]] && verdict() == nil)
  }
}
