import Base
import FoundationEssentials
import Testing

@testable import Replication
@testable import Ring

/// 2,000 in `make proof`, fewer in the suite.
private let seeds =
  ProcessInfo.processInfo.environment["POSTHOUSE_TEST_HISTORIES"].flatMap { UInt64($0) }
  .map { $0 * 2 } ?? 100

/// A failover loses no acknowledged message in any order of maps and votes; ten planted bugs are found.
@Suite("Failovers", .timeLimit(.minutes(30))) struct FailoverTests {
  private let a = NodeID(1)
  private let b = NodeID(2)
  private let c = NodeID(3)
  private var ledger = RingLedger(current: RingMap(slotBits: Limits.ringSlotBits.lowerBound))
  private let slot: UInt16

  init() throws {
    try ledger.stage([a, b, c].map { RingNode(id: $0, name: "n\($0.value)") })
    try ledger.apply(version: 0)
    slot = try #require(FailoverBallot(owner: a, in: ledger).slots.first)
  }

  private func vote(_ position: UInt64, isPartial: Bool = false, layout: UInt64 = 1) -> FailoverVote
  {
    FailoverVote(
      slot: slot, epoch: 1, rank: ReplicaRank(epoch: 1, incarnation: 7, position: position),
      isPartial: isPartial, layout: layout)
  }

  private func ballot(_ votes: [NodeID: FailoverVote]) -> FailoverBallot {
    var ballot = FailoverBallot(owner: a, in: ledger)
    for (node, vote) in votes { ballot.receive([vote], from: node) }
    return ballot
  }

  @Test("need both followers, a vouch, and a best copy that can be served") func winners() {
    #expect(ballot([b: vote(5), c: vote(9, layout: 0)]).winners == [slot: c])
    #expect(ballot([b: vote(5), c: vote(4, isPartial: true)]).winners == [slot: b])
    #expect(ballot([b: vote(5)]).winners.isEmpty)
    #expect(ballot([b: vote(5), a: vote(5)]).winners.isEmpty)
    #expect(ballot([b: vote(5), c: vote(9, isPartial: true)]).winners.isEmpty)
    #expect(ballot([b: vote(5, layout: 0), c: vote(5, layout: 0)]).winners.isEmpty)
  }

  @Test("keep the old owner as a follower, and lead the slot back to it") func map() {
    var next = ledger
    #expect(next.failOver(by: ballot([b: vote(9), c: vote(5)])) == 1)
    let row = next.current[slot]
    #expect(row.placement == Placement(owner: b, followers: [c, a]) && row.epoch == 4)
    #expect(row.move?.target == ledger.current.placement(of: slot))
    #expect(next.current.version == 1)
    #expect(next.current.slots(takenFrom: a, since: ledger.current) == [slot])
  }

  @Test("do not happen twice, nor after the slots were reopened") func late() {
    let won = ballot([b: vote(9), c: vote(5)])
    var twice = ledger
    var reopened = ledger
    twice.failOver(by: won)
    reopened.reopen(version: 1)
    #expect(twice.failOver(by: won) == 0)
    #expect(reopened.failOver(by: won) == 0)
  }

  @Test("are tried after the timeout, less often in vain, and not for this node's own pause")
  func watch() {
    var watch = OwnerWatch(own: b, timeout: .milliseconds(1_500))
    var now = Instant.zero + .seconds(100)
    watch.receive(ledger.current, at: now)
    /// Returns the milliseconds until the next try for `a`, while `c` speaks.
    func nextTry() -> Int {
      for step in 1...100 {
        now = now + .milliseconds(50)
        watch.receiveWord(of: c, at: now)
        if watch.receiveTick(at: now) == [a] {
          watch.receiveTried(a, at: now)
          return step * 50
        }
      }
      return 0
    }
    _ = watch.receiveTick(at: now)
    #expect([nextTry(), nextTry(), nextTry(), nextTry()] == [1_500, 50, 100, 200])
    now = now + .seconds(30)
    #expect(!watch.isSilent(a, at: now))
    #expect(nextTry() == 1_550)
    watch.slowdown = 3
    watch.receiveWord(of: a, at: now)
    #expect([nextTry(), nextTry(), nextTry()] == [4_500, 150, 300])
  }

  private func run(_ seed: UInt64, _ plant: FailoverPlant?) -> FailoverWorld {
    var world = FailoverWorld(
      seed: seed, replicas: seed % 4 == 0 ? 4 + Int(seed / 4 % 2) : 3, plant: plant)
    for _ in 0..<500 where world.trouble.isEmpty { world.step() }
    return world
  }

  @Test("lose no answered message in random histories of three to five copies") func histories() {
    var failovers = 0
    var answered = 0
    for seed in 1...seeds {
      let world = run(seed, nil)
      #expect(world.trouble.isEmpty, "seed \(seed): \(world.trouble)")
      failovers += world.failovers
      answered += world.answered.count
    }
    #expect(failovers > 50 && answered > 1_000, "\(failovers) failovers, \(answered) answers")
  }

  @Test("with a planted fault lose one", arguments: FailoverPlant.allCases)
  func planted(plant: FailoverPlant) {
    #expect((UInt64(1)...2_000).contains { !run($0, plant).trouble.isEmpty })
  }
}
