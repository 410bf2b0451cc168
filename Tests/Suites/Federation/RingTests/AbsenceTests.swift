import Base
import Testing

@testable import Ring

@Suite("What depends on a node that is down", .timeLimit(.minutes(10)))
struct AbsenceTests {
  private func failOver(_ node: NodeID, _ ledger: inout RingLedger) {
    let map = ledger.current
    var successors: [UInt16: NodeID] = [:]
    for slot in 0..<UInt16(map.hashSlotCount) where map.owner(of: slot) == node {
      successors[slot] = map.followerSlice(of: slot).first
    }
    ledger.transfer(successors, cause: .cleanElection)
  }

  private func nodes(_ numbers: UInt64...) -> Set<NodeID> { Set(numbers.map { NodeID($0) }) }

  @Test("A lone node of a region is refilled once it owns only lanes")
  func lanes() throws {
    var ledger = try RingLedger(regions: ["eu", "us", "ap"])
    let lost = NodeID(2)
    #expect(ledger.current.ownedCountWithoutLanes(of: lost) > 0)
    #expect(!ledger.current.canRefill(lost, serving: nodes(1, 3)))
    failOver(lost, &ledger)
    let map = ledger.current
    #expect(map.load(of: lost).owned > 0 && map.ownedCountWithoutLanes(of: lost) == 0)
    #expect(map.canRefill(lost, serving: nodes(1, 3)))
    #expect(!map.canRefill(lost, serving: nodes(1)))
  }

  @Test("A bound tenant's slots are no lanes")
  func bound() throws {
    var ledger = try RingLedger(regions: ["eu", "us", "ap"], slotBits: Limits.slotBits)
    try RegionTests.bind("globex", "us", &ledger)
    failOver(NodeID(2), &ledger)
    #expect(ledger.current.ownedCountWithoutLanes(of: NodeID(2)) > 0)
    #expect(!ledger.current.canRefill(NodeID(2), serving: nodes(1, 3)))
  }

  @Test("A node that is down delays a refill only if the two share a slot")
  func secondNode() throws {
    var ledger = try RingLedger(regions: ["eu", "eu", "us", "us", "ap", "ap"])
    failOver(NodeID(1), &ledger)
    #expect(ledger.current.canRefill(NodeID(1), serving: nodes(3, 4, 5, 6)))
    #expect(!ledger.current.canRefill(NodeID(1), serving: nodes(2, 5, 6)))
  }
}
