import Base
import Testing

@testable import Replication
@testable import Ring

@Suite("Failovers in several regions") struct RegionFailoverTests {
  private let owner = NodeID(1)
  private let neighbour = NodeID(2)
  private let far = NodeID(3)
  private let near = NodeID(4)
  private let ledger: RingLedger

  /// Slot 0 spans three regions. Slot 1 has a follower in its owner's region.
  init() throws {
    var planned = RingLedger(current: RingMap(slotBits: Limits.ringSlotBits.lowerBound))
    try planned.stage(
      zip([owner, neighbour, far, near], ["eu", "eu", "ap", "us"]).map {
        RingNode(id: $0, name: "n\($0.value)", region: $1)
      })
    try planned.apply(version: 0)
    var map = planned.current
    for slot in 0..<map.slotCount {
      map.set(Placement(owner: owner, followers: [slot == 1 ? neighbour : far, near]), of: slot)
    }
    ledger = RingLedger(current: map)
  }

  private func votes(_ position: UInt64) -> [FailoverVote] {
    let rank = ReplicaRank(epoch: 1, incarnation: 1, position: position)
    return [0, 1, 2].map {
      FailoverVote(slot: $0, epoch: 1, rank: rank, isPartial: false, layout: 1)
    }
  }

  @Test("The nearest of equal replicas wins, and a newer one wins at any distance") func nearest() {
    var ballot = FailoverBallot(owner: owner, in: ledger)
    for node in [neighbour, far, near] { ballot.receive(votes(5), from: node) }
    ballot.receive(roundTrip: .milliseconds(200), from: far)
    #expect(ballot.winners == [0: far, 1: neighbour, 2: near])
    ballot.receive(roundTrip: .milliseconds(80), from: near)
    #expect(ballot.winners == [0: near, 1: neighbour, 2: near])
    ballot.receive(votes(6), from: far)
    #expect(ballot.winners == [0: far, 1: neighbour, 2: far])
  }

  @Test("A voter in another region agrees one heartbeat before its own timeout") func agreement() {
    let seconds = [neighbour, far].map { voter in
      var election = Election(own: voter, timeout: .seconds(6), commitTimeout: .seconds(4))
      election.watch.receive(ledger.current, at: .zero)
      return (1...Int64(9)).first { second in
        let now = Instant.zero + .seconds(second)
        election.receiveTick(at: now) { _ in nil }
        return election.agrees(
          on: owner, promises: false, isPlanned: false, isStopping: false, at: now)
      }
    }
    #expect(seconds == [6, 4])
  }

  @Test("A voter that is lost with the owner delays no other slot", arguments: [false, true])
  func lostVoter(farAbstainsFirst: Bool) {
    var election = Election(own: near, timeout: .seconds(4), commitTimeout: .seconds(4))
    var now = Instant.zero
    var readAt: Instant?
    election.watch.receive(ledger.current, at: now)
    while readAt == nil, now < .zero + .seconds(8) {
      now = now + .milliseconds(50)
      election.receiveTick(at: now) { _ in Election.Metadata(ledger: ledger, losses: [:]) }
      for effect in exchange(&election.effects, with: []) {
        if case .read = effect { readAt = now }
        guard case .ask(let round, _, _, _) = effect else { continue }
        for node in [near, far] {
          let abstains = farAbstainsFirst && node == far && round == 1
          election.receiveVotes(
            abstains ? [] : votes(5), arePromises: false, from: node, lacksSpace: false,
            round: round, at: now)
        }
      }
    }
    #expect(readAt == .zero + .milliseconds(farAbstainsFirst ? 5_100 : 4_500))
  }
}
