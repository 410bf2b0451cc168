import Base
import Replication
import Ring
import Testing

@Suite("The borrower of a pool's slots") struct BorrowersTests {
  private func makeLedger() throws -> RingLedger {
    var ledger = RingLedger(current: RingMap(slotBits: 6))
    ledger.lowestVersion = .privateSlots
    try ledger.stage(
      zip(UInt64(1)..., ["eu", "eu", "ap", "us"]).map {
        RingNode(id: NodeID($0), name: "n\($0)", region: $1)
      })
    try ledger.apply(version: 0)
    return ledger
  }

  @Test("waits for other pools only in an interrupted loan", arguments: [false, true])
  func reclaim(isHandedOver: Bool) throws {
    var ledger: RingLedger = try makeLedger()
    let slots: [UInt16] = try #require(ledger.current.regions.pool(of: "us")?.slots).sorted()
    var borrowers: Borrowers = Borrowers(own: NodeID(4))
    func reclaimed(pinning pinned: [UInt16]) -> [UInt16] {
      borrowers.slotsToReclaim(in: ledger.current) { pinned.contains($0) }
    }
    #expect(reclaimed(pinning: []).isEmpty)
    ledger.lend(slots, of: NodeID(4), to: NodeID(3))
    let map: RingMap = ledger.current
    if isHandedOver { ledger.receive(try map.finishing(slots.map { ($0, map.revision) })) }
    let others: [UInt16] = map.lendableSlots.filter { !slots.contains($0) }
    #expect(reclaimed(pinning: [slots[0]]).isEmpty)
    #expect(!others.isEmpty && reclaimed(pinning: others) == (isHandedOver ? slots : []))
    #expect(reclaimed(pinning: []) == slots)
  }

  @Test("is in the region, else the nearest node, and never one that declines")
  func choice() throws {
    var ledger: RingLedger = try makeLedger()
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
