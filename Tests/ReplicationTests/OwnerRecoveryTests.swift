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
  private var map = RingMap.simple(owner: a, followers: [b, c], slots: 1)
  private var recovery = recovery(isClean: false)

  /// The owner's disk has position 10.
  private static func recovery(isClean: Bool, mayFailOver: Bool = true) -> OwnerRecovery {
    OwnerRecovery(
      own: a, ranks: [0: rank(10)], isClean: isClean, waitsForQuorum: true, mayFailOver: mayFailOver
    )
  }
  private static func rank(_ position: UInt64, run: UInt64 = 7) -> ReplicaRank {
    ReplicaRank(epoch: 1, incarnation: run, position: position)
  }

  private mutating func hear(
    _ node: NodeID, _ position: UInt64, run: UInt64 = 7, isPartial: Bool = false,
    hasForgotten: Bool = false
  ) {
    _ = recovery.questions(in: map, at: .zero)
    let testimony = ReplicaTestimony(
      rank: Self.rank(position, run: run), isPartial: isPartial, hasForgotten: hasForgotten)
    recovery.receive([0: testimony], from: node, by: map, at: .zero)
  }

  private func verdict(after seconds: Int64 = 0) -> OwnerRecovery.Verdict? {
    recovery.verdicts(in: map, at: .zero + .seconds(seconds)).keys.first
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

  @Test("It goes on once both followers have nothing newer, and never without any answer")
  mutating func verified() {
    _ = recovery.questions(in: map, at: .zero)
    #expect(verdict(after: 1_000) == nil)
    hear(b, 10)
    #expect(verdict() == nil && recovery.questions(in: map, at: .zero) == [c: [0]])
    hear(c, 99, run: 6)
    #expect(verdict() == .verified)
  }

  @Test("A newer replica wins by a failover, or without one when that finds no winner")
  mutating func newer() {
    hear(b, 10)
    hear(c, 11)
    #expect(verdict() == .failOver)
    for _ in 0..<4 { recovery.receiveUnelected([0]) }
    #expect(verdict() == .yield(to: c, unheard: []))
  }

  @Test("A failover that a voter misses is repeated for 30 s")
  mutating func missedVoter() {
    hear(b, 10)
    hear(c, 11)
    #expect(verdict(after: 29) == .failOver)
    #expect(verdict(after: 30) == .yield(to: c, unheard: []))
  }

  @Test(
    "Rows rank as the last run wrote them, unless that run had not compared them or they were handed over"
  )
  func ranksAtStart() {
    func rank(
      of node: NodeID, _ replica: Replica? = nil, uncompared: [UInt16: ReplicaRank] = [:],
      arrived: [(UInt16, UInt64)] = []
    ) -> ReplicaRank? {
      OwnerRecovery.ranksAtStart(
        of: node, in: map, replicas: { _ in replica }, uncompared: uncompared, lastRun: (8, 20),
        arrived: arrived)[0]
    }
    let handedOver = ReplicaRank(epoch: 2, incarnation: 0, position: 0)
    #expect(rank(of: a) == Self.rank(20, run: 8))
    #expect(rank(of: a, uncompared: [0: Self.rank(10)]) == Self.rank(10))
    #expect(rank(of: b) == ReplicaRank.none)
    #expect(
      rank(of: b, Replica(owner: a, epoch: 1, state: .consistent, incarnation: 7, position: 9))
        == Self.rank(9))
    #expect(
      rank(of: b, Replica(owner: a, epoch: 1, state: .sealed, incarnation: 7, position: 9))
        == handedOver)
    #expect(rank(of: b, arrived: [(0, 1)]) == handedOver)
  }

  @Test("With a follower down it goes on at a new base, and preserves that replica")
  mutating func followerDown() {
    hear(b, 10)
    #expect(verdict(after: 4) == nil)
    #expect(verdict(after: 5) == .proceed(unheard: [c], mayHaveLost: true))
    hear(b, 11)
    #expect(verdict(after: 5) == .yield(to: b, unheard: [c]))
  }

  @Test("A follower on a new disk, or a newer replica that cannot be served, proves nothing")
  mutating func unproven() {
    hear(b, 10)
    hear(c, 0, hasForgotten: true)
    #expect(verdict() == .proceed(unheard: [], mayHaveLost: true))
    hear(c, 11, isPartial: true)
    #expect(verdict() == .proceed(unheard: [], mayHaveLost: true))
  }

  @Test("After a clean stop one follower suffices, unless it has seen a later run")
  mutating func clean() {
    recovery = Self.recovery(isClean: true)
    hear(b, 10)
    #expect(verdict() == .verified)
    hear(b, 1, run: 8)
    #expect(verdict() == nil)
    hear(c, 1, run: 8)
    #expect(verdict() == .failOver)
  }

  @Test("Of two replicas the owner waits only a moment, and keeps its sequences")
  mutating func pair() {
    map = RingMap.simple(owner: a, followers: [b], slots: 1)
    _ = recovery.questions(in: map, at: .zero)
    #expect(verdict() == nil)
    #expect(verdict(after: 1) == .proceed(unheard: [b], mayHaveLost: false))
    hear(b, 11)
    #expect(verdict() == .yield(to: b, unheard: []))
  }

  @Test("Answers from before another ownership count for nothing") mutating func otherEpoch() {
    hear(b, 10)
    hear(c, 10)
    map.epochs[0] = 5
    #expect(recovery.questions(in: map, at: .zero) == [b: [0], c: [0]] && verdict() == nil)
  }
}
