import Base
import Replication
import Ring
import Testing

@Suite("Slots whose owner an operator gives up") struct ForcedBallotTests {
  private let a = NodeID(1)
  private let b = NodeID(2)
  private let c = NodeID(3)
  private var ledger = RingLedger(current: RingMap(slotBits: 4))
  private var slots: [UInt16] = []

  init() throws {
    try ledger.stage([a, b, c].map { RingNode(id: $0, name: "n\($0.value)") })
    try ledger.apply(version: 0)
    slots = Array((0..<16).filter { ledger.current.owner(of: $0) == a }.prefix(4))
  }

  private func ballot(_ positions: [NodeID: UInt64], isEmpty: Bool = false) -> ForcedBallot {
    var ballot = ForcedBallot(in: ledger.current)
    for (node, position) in positions {
      let rank = ReplicaRank(epoch: 1, incarnation: 1, position: position)
      for slot in slots + [16] { ballot.receive(rank, isEmpty: isEmpty, of: slot, from: node) }
    }
    return ballot
  }

  @Test("The highest rank wins, and equal or empty replicas share the slots") func winners() {
    #expect(ballot([a: 10, b: 5, c: 9]).winners.values.sorted() == [c, c, c, c])
    #expect(ballot([b: 5, c: 5]).winners.values.sorted() == [b, b, c, c])
    #expect(ballot([b: 5, c: 9], isEmpty: true).winners.values.sorted() == [b, b, c, c])
    #expect(ballot([:]).winners.isEmpty)
  }

  @Test("A replaced disk leaves a staged change alone, and gets its slots back")
  mutating func replaced() throws {
    try ledger.stage(RingNode(id: b, name: "n2", weight: 7, state: .serving))
    let before = ledger
    ballot([b: 5], isEmpty: true).replaceDisk(of: a, in: &ledger)
    #expect(ledger == before)
    var votes = ballot([b: 5])
    votes.receive(highestBase: 2 * Limits.lossStride)
    votes.replaceDisk(of: a, in: &ledger)
    let map = ledger.current
    #expect(ledger.staged == before.staged && map.version == before.current.version)
    for slot in slots {
      #expect(map.owner(of: slot) == b && map.move(of: slot)?.target.owner == a)
      #expect(map.lastChange(of: slot) == .uncleanElection(base: 3 * Limits.lossStride))
    }
  }

  @Test("Old votes take no slot that has returned, and name no base twice")
  mutating func staleVotes() throws {
    let votes = ballot([b: 5])
    ledger.transfer([slots[0]: c], cause: .uncleanElection(base: Limits.lossStride))
    ledger.receive(try ledger.current.finishing(slots[0], attempt: ledger.current.revision))
    votes.replaceDisk(of: a, in: &ledger)
    #expect(slots.map(ledger.current.owner(of:)) == [a, b, b, b])
    #expect(ledger.current.base(of: slots[1]) == 2 * Limits.lossStride)
  }

  @Test("A slot that has failed over meanwhile keeps its clean election", arguments: [true, false])
  mutating func failedOver(isForgotten: Bool) throws {
    let votes = ballot([b: 5])
    ledger.transfer([slots[0]: c], cause: .cleanElection)
    if isForgotten {
      try ledger.stage(RingNode(id: a, name: "n1", state: .gone))
      votes.replaceGoneOwners(in: &ledger)
    } else {
      votes.replaceDisk(of: a, in: &ledger)
    }
    #expect(slots.map(ledger.current.owner(of:)) == [c, b, b, b])
    #expect(ledger.current.succession(of: slots[0], since: 1) == .clean)
    #expect(ledger.current.succession(of: slots[1], since: 1) == .unclean)
  }
}
