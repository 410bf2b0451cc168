import Base
import Testing

@testable import Replication
@testable import Ring

@Suite("An owner hands its slots over") struct SwitchoverTests {
  private let a = NodeID(1)
  private let b = NodeID(2)
  private let c = NodeID(3)
  private var ledger = RingLedger(current: RingMap(slotBits: Limits.ringSlotBits.lowerBound))

  init() throws {
    try ledger.stage([a, b, c].map { RingNode(id: $0, name: "n\($0.value)") })
    try ledger.apply(version: 0)
  }

  private func time(_ seconds: Int64) -> Instant { .zero + .seconds(seconds) }

  @Test("Free space decides among equal replicas, and never against a better one")
  func space() throws {
    let slot = try #require(FailoverBallot(owner: a, in: ledger).slots.first)
    func ballot(_ positions: [UInt64], full: Set<NodeID>) -> FailoverBallot {
      var ballot = FailoverBallot(owner: a, in: ledger)
      ballot.lackingSpace = full
      for (node, position) in zip([b, c], positions) {
        let rank = ReplicaRank(epoch: 1, incarnation: 7, position: position)
        ballot.receive(
          [FailoverVote(slot: slot, epoch: 1, rank: rank, isPartial: false, layout: 1)], from: node)
      }
      return ballot
    }
    #expect(ballot([5, 5], full: [b]).winners == [slot: c])
    #expect(ballot([5, 5], full: [b]).switchover(requiresSpace: true) == ([slot], []))
    #expect(ballot([9, 5], full: [b]).winners == [slot: b])
    #expect(ballot([9, 5], full: [b]).switchover(requiresSpace: true) == ([], [slot]))
    #expect(ballot([9, 5], full: [b, c]).switchover(requiresSpace: true) == ([], []))
    #expect(ballot([9, 5], full: [b, c]).switchover(requiresSpace: false) == ([slot], []))
  }

  @Test("No slot is tried while one of its two followers is silent") func candidates() {
    let map = ledger.current
    #expect(SwitchoverRounds.candidates(of: a, in: map, silent: []).count == map.load(of: a).owned)
    #expect(SwitchoverRounds.candidates(of: a, in: map, silent: [b]).isEmpty)
  }

  @Test("Used slots go first and in small rounds, and nothing begins after the deadline")
  func order() {
    var rounds = SwitchoverRounds(until: time(5))
    let all = Array<UInt16>(0..<500)
    func step(used: Range<UInt16>, at seconds: Int64) -> SwitchoverRounds.Step {
      rounds.receivePoll(ready: all, used: Set(used), areOutranked: false, at: time(seconds))
    }
    #expect(step(used: 300..<500, at: 0) == .commit(Array(300..<428)))
    #expect(step(used: 0..<0, at: 4) == .commit(all))
    #expect(step(used: 0..<0, at: 5) == .end)
  }

  @Test("A first poll without a result ends it; later ones are repeated four times") func idle() {
    var rounds = SwitchoverRounds(until: time(5))
    func step() -> SwitchoverRounds.Step {
      rounds.receivePoll(ready: [], used: [], areOutranked: false, at: time(1))
    }
    #expect(step() == .end)
    _ = rounds.receiveCommit(count: 3, at: time(1))
    let steps = (0..<5).map { _ in step() }
    #expect(steps == Array(repeating: .wait(.milliseconds(50)), count: 4) + [.end])
  }

  @Test("A follower that declines slots gets none, and its replicas count") func declines() {
    var health = FollowerHealth()
    health.declinesSlots = true
    #expect(!health.isSteady(at: time(9)) && !health.isBehind(at: time(9)))
    #expect(health.isUnreachable(at: time(9), called: nil, hasRequest: false))
  }

  @Test("A full disk accepts slots after a margin and a hold-down time that doubles on a relapse")
  func pressure() {
    var disk = DiskPressure(minFree: 100)
    func state(_ free: UInt64, at seconds: Int64, isRefusing: Bool = false) -> [Bool] {
      disk.observe(free: free, isRefusing: isRefusing, at: time(seconds))
      return [disk.isFull, disk.declinesSlots, disk.lacksSpace]
    }
    let full = [true, true, true]
    let held = [false, true, true]
    let well = [false, false, false]
    #expect(state(110, at: 0) == [false, false, true])
    #expect(state(99, at: 1) == full)
    #expect([state(124, at: 2), state(124, at: 20)] == [held, held])
    #expect([state(125, at: 21), state(125, at: 25), state(125, at: 26)] == [held, held, well])
    #expect(state(500, at: 30, isRefusing: true) == full)
    #expect([state(500, at: 31), state(500, at: 40), state(500, at: 41)] == [held, held, well])
    #expect(state(0, at: 1_000) == full)
    #expect([state(500, at: 1_001), state(500, at: 1_006)] == [held, well])
  }
}
