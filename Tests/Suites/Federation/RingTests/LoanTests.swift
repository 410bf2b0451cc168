import Base
import Testing

@testable import Ring

/// With other tests, this suite proves the following. In a region of one or two nodes, a restart, a full disk and a
/// retirement fail no call, and dead letters can still be retried.
@Suite("A node lends the slots of a small pool", .timeLimit(.minutes(10)))
struct LoanTests {
  private func lend(of owner: UInt64, to borrower: UInt64, _ ledger: inout RingLedger) {
    let all = (0..<ledger.current.slotCount).map { UInt16($0) }
    ledger.lend(all, of: NodeID(owner), to: NodeID(borrower))
  }

  private func finishMoves(_ ledger: inout RingLedger) throws {
    let map = ledger.current
    for slot in map.movingSlots {
      #expect(map.placement(of: slot).followers == [map.intended(slot).owner])
    }
    #expect(try RingMap(map.encoded, annex: map.encodedAnnex) == map)
    ledger.receive(try map.finishing(map.movingSlots.map { ($0, map.move(of: $0)!.attempt) }))
  }

  @Test("and gets them back from a second borrower")
  func twoBorrowers() throws {
    var ledger = try RingLedger(regions: ["eu", "us", "ap"])
    let slot = ledger.slot("acme/s/eu")
    lend(of: 1, to: 2, &ledger)
    #expect(ledger.current.movingSlots == [slot])
    try finishMoves(&ledger)
    lend(of: 2, to: 3, &ledger)
    try finishMoves(&ledger)
    #expect(ledger.holders(slot).map(\.name) == ["n3", "n1"])
    for node in ledger.current.nodes { ledger.reclaim(for: node.id) }
    try finishMoves(&ledger)
    #expect(try ledger.plan().isEmpty && ledger.holders(slot).map(\.name) == ["n1"])
    #expect(ledger.current.version == 1)
  }

  @Test("and its neighbour takes none of them for its own")
  func neighbour() throws {
    var ledger = try RingLedger(regions: ["eu", "eu", "us"], slotBits: Limits.slotBits)
    #expect(ledger.current.nodes.allSatisfy { ledger.current.loans(of: $0.id).isEmpty })
    lend(of: 1, to: 2, &ledger)
    #expect(ledger.current.loans(of: NodeID(2)).isEmpty)
    try finishMoves(&ledger)
    #expect(ledger.current.loans(of: NodeID(2)).isEmpty)
    ledger.reclaim(for: NodeID(1))
    #expect(ledger.current.movingSlots.count == 2 && ledger.current.loans(of: NodeID(1)).isEmpty)
  }

  @Test("and cancels a loan that its stop has cut short")
  func unfinished() throws {
    var ledger = try RingLedger(regions: ["eu", "us", "ap"])
    let before = ledger.current
    lend(of: 1, to: 2, &ledger)
    ledger.reclaim(for: NodeID(1))
    #expect(ledger.current.revision == before.revision + 2)
    #expect(ledger.current.changes(since: before).isEmpty)
  }

  @Test("but no slot that can fail over or is bound, and none to an unknown node")
  func refusals() throws {
    var ledger = try RingLedger(regions: ["eu", "eu", "eu", "us"], slotBits: Limits.slotBits)
    try RegionTests.bind("globex", "us", &ledger)
    let before = ledger.current
    lend(of: 1, to: 2, &ledger)
    lend(of: 4, to: 4, &ledger)
    lend(of: 4, to: 9, &ledger)
    #expect(ledger.current == before)
    lend(of: 4, to: 1, &ledger)
    #expect(ledger.current.movingSlots == before.regions.pool(of: "us")?.slots)
  }
}
