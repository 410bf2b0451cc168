import Base
import Seeded
import Testing

@testable import Ring

@Suite("Replicas span three regions", .timeLimit(.minutes(10)))
struct SpreadTests {
  private static func regions(_ sizes: [Int]) -> [String] {
    sizes.enumerated().flatMap { Array(repeating: "r\($0)", count: $1) }
  }

  /// The holders of each slot outside the pools.
  private static func holders(_ ledger: RingLedger) -> [[RingNode]] {
    let map = ledger.current
    return map.regions.freeSlots(of: map.slotCount, among: map.nodes).map(ledger.holders)
  }

  /// Replicas in `after` on nodes that had none in `before`.
  private static func copied(from before: RingLedger, to after: RingLedger) -> Int {
    (0..<UInt16(before.current.slotCount)).reduce(0) { sum, slot in
      sum + Set(after.holders(slot).map(\.id)).subtracting(before.holders(slot).map(\.id)).count
    }
  }

  @Test(
    "A cluster that grows node by node survives the loss of any region, and each region is even",
    arguments: [
      ([3, 3, 3], 3), ([3, 1, 1], 3), ([5, 2, 1, 1], 3), ([3, 3, 3], 5), ([4, 3, 1], 5),
    ])
  func growth(sizes: [Int], replicas: Int) throws {
    var ledger = try RingLedger(regions: ["r0"], replicas: replicas)
    for region in Self.regions(sizes).dropFirst() {
      try ledger.add(region)
      try RegionTests.settle(&ledger)
    }
    #expect(ledger.current.exposures.map(\.slotsWithoutQuorum) == sizes.map { _ in 0 })
    let loads = Dictionary(grouping: Self.holders(ledger).joined()) { $0 }.mapValues(\.count)
    for (node, load) in loads {
      #expect(loads.allSatisfy { $0.key.region != node.region || $0.value - load <= 1 })
    }
    #expect(try ledger.plan().isEmpty)
  }

  @Test("An upgrade and a join copy little more than they must")
  func movement() throws {
    var ledger = try RingLedger(regions: Self.regions([3, 3, 3]), slotBits: 9, allowsLanes: false)
    var before = ledger
    let missing = Self.holders(ledger).reduce(0) { $0 + 3 - Set($1.map(\.region)).count }
    ledger.lowestVersion = .privateSlots
    try RegionTests.settle(&ledger)
    #expect(Self.copied(from: before, to: ledger) <= missing * 105 / 100)
    before = ledger
    try ledger.add("r0")
    try RegionTests.settle(&ledger)
    let share = ledger.current.load(of: NodeID(10)).replicaCount
    #expect(Self.copied(from: before, to: ledger) <= share * 105 / 100)
  }

  @Test("Two replicas in a region take two zones, even if another region has only one zone")
  func zones() throws {
    var ledger = try RingLedger(regions: ["ap"], replicas: 5)
    for zone in ["a", "a", "a", "b"] { try ledger.add("eu", zone: zone) }
    for zone in ["a", "a"] { try ledger.add("us", zone: zone) }
    try RegionTests.settle(&ledger)
    #expect(Self.holders(ledger).allSatisfy { Set($0.map(\.place)).count == 4 })
  }

  @Test("Where a region must hold a majority, its exposure says so")
  func exposed() throws {
    let uneven = try RingLedger(regions: Self.regions([4, 1, 1]), replicas: 5)
    #expect(uneven.current.exposures.map(\.slotsWithoutQuorum) == [64, 0, 0])
    let two = try RingLedger(regions: Self.regions([3, 3]))
    #expect(two.current.exposures.reduce(0) { $0 + $1.slotsWithoutQuorum } == 64)
    #expect(!uneven.needsRegionPlan && !two.needsRegionPlan)
  }

  @Test("Any weights, zones and replica counts give full sets in three regions", arguments: 0..<30)
  func random(seed: Int) throws {
    var random = SimRandom(seed: UInt64(seed))
    let replicas = random.within(1...Limits.ringReplicas)
    var ledger = try RingLedger(regions: Self.regions([1, 1, 1]), slotBits: 5, replicas: replicas)
    for _ in 0..<3 {
      for _ in 0..<random.within(1...4) {
        try ledger.add(
          "r\(random.below(4))", zone: "z\(random.below(2))", weight: random.within(1...900))
      }
      try RegionTests.settle(&ledger)
      let holders = Self.holders(ledger)
      #expect(holders.allSatisfy { $0.count == min(replicas, ledger.current.nodes.count) })
      #expect(holders.allSatisfy { Set($0.map(\.region)).count >= min(3, replicas) })
      #expect(!ledger.needsRegionPlan)
    }
  }
}
