import Base
import Replication
import Ring
import Testing

@Suite("The borrower of a pool's slots") struct BorrowersTests {
  @Test("is in the region, else the nearest node, and never one that declines")
  func choice() throws {
    var ledger = RingLedger(current: RingMap(slotBits: 6))
    ledger.lowestVersion = .privateSlots
    try ledger.stage(
      zip(UInt64(1)..., ["eu", "eu", "ap", "us"]).map {
        RingNode(id: NodeID($0), name: "n\($0)", region: $1)
      })
    try ledger.apply(version: 0)
    let slots = try #require(ledger.current.regions.pool(of: "eu")?.slots)
    let place = ledger.current.placement(of: slots[0])
    let neighbour = place.followers[0]
    var borrowers = Borrowers(own: place.owner)
    func step(_ fitness: [NodeID: Bool], at seconds: Int64 = 0) -> Borrowers.Step {
      borrowers.receive(fitness: fitness, at: .zero + .seconds(seconds))
      let trips: [NodeID: Interval] = [NodeID(3): .milliseconds(200), NodeID(4): .milliseconds(80)]
      return borrowers.nextStep(for: slots, in: ledger.current, roundTrips: trips)
    }
    #expect(step([:]) == .lend(slots, to: neighbour))
    ledger.lend(slots, of: place.owner, to: neighbour)
    #expect(step([neighbour: true]) == .wait)
    #expect(step([neighbour: false]) == .lend(slots, to: NodeID(4)))
    #expect(step([NodeID(4): false]) == .lend(slots, to: NodeID(3)))
    #expect(step([NodeID(3): false]) == .end)
    #expect(step([neighbour: false], at: 10) == .lend(slots, to: NodeID(4)))
  }
}
