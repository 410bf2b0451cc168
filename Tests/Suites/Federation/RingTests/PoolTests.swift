import Base
import Digest
import Testing

@testable import Ring

extension RingLedger {
  /// Nodes n1, n2, ... in these regions, each in a zone of its own.
  init(regions: [String], slotBits: Int = 6, replicas: Int = 3, allowsLanes: Bool = true) throws {
    self.init(current: RingMap(slotBits: slotBits, replicas: replicas))
    lowestVersion = allowsLanes ? .privateSlots : .unrecorded
    for region in regions { try add(region) }
    try apply(version: 0)
  }

  mutating func add(_ region: String, zone: String? = nil, weight: Int = 100) throws {
    let number = (wanted.last?.id.value ?? 0) + 1
    try stage(
      RingNode(
        id: NodeID(number), name: "n\(number)", weight: weight, zone: zone ?? "z\(number)",
        region: region))
  }

  func holders(_ slot: UInt16) -> [RingNode] {
    ([current.owner(of: slot)] + current.followerSlice(of: slot)).compactMap(current.node)
  }

  func hasLane(_ text: String) -> Bool {
    current.regions.hasLane(QueueName(queueOrLane: text)!)
  }

  func slot(_ text: String) -> UInt16 {
    current.regions.id(of: ChannelName(logOf: QueueName(queueOrLane: text)!)).slot
  }
}

/// With other tests, this suite proves the following. No name depends on a region's pool, also after an upgrade from 0.3.0.
@Suite("Each region has a pool of slots for its lanes", .timeLimit(.minutes(10)))
struct PoolTests {
  @Test("One region has no pool; the join of a second creates both", arguments: [4, 6])
  func creation(slotBits: Int) throws {
    var ledger = try RingLedger(regions: ["eu", "eu", ""], slotBits: slotBits)
    let before = ledger.current
    #expect(before.regions.isEmpty && !ledger.needsRegionPlan && before.exposures.isEmpty)
    try ledger.add("us")
    try RegionTests.settle(&ledger)
    let map = ledger.current
    #expect(map.regions.laneNames == ["eu", "us"] && map.regions.bindings.isEmpty)
    #expect(
      ledger.hasLane("acme/s/eu") && !ledger.hasLane("acme/s/ap") && !ledger.hasLane("acme/s"))
    #expect(ledger.holders(ledger.slot("acme/s/eu")).map(\.region) == ["eu", "eu"])
    #expect(ledger.holders(ledger.slot("acme/s/us")).map(\.region) == ["us"])
    #expect(try RingMap(map.encoded, annex: map.encodedAnnex) == map)
    #expect(
      try before.applying(
        map.encodedChanges(since: before), annex: map.encodedAnnexChanges(since: before)) == map)
    #expect(try RingRegions(decoding: map.regions.encoded) == map.regions)
  }

  @Test("An upgraded cluster gets pools from a plan without a change, and not as a side effect")
  func upgrade() throws {
    var ledger = try RingLedger(regions: ["eu", "eu", "eu", "us", "ap"], allowsLanes: false)
    #expect(throws: RingError.nothingStaged) { try ledger.apply(version: 1) }
    ledger.lowestVersion = .privateSlots
    ledger.updateClusterVersion()
    #expect(ledger.needsRegionPlan && ledger.current.regions.isEmpty)
    #expect(ledger.current.exposures.contains { $0.slotsWithoutQuorum > 0 })
    #expect(try ledger.plan().notes.contains(.newPool(region: "us", replicas: 1)))
    var draining = ledger
    draining.postponeFirstPools()
    #expect(try draining.plan().isEmpty)
    try RegionTests.settle(&ledger)
    #expect(ledger.current.exposures.allSatisfy { $0.hasLanes && $0.slotsWithoutQuorum == 0 })
    #expect(throws: RingError.nothingStaged) { try ledger.apply(version: 2) }
    try ledger.stageRevert(to: 1)
    try RegionTests.settle(&ledger)
    #expect(ledger.hasLane("acme/s/eu") && !ledger.needsRegionPlan)
  }

  @Test("A pool lets its region's last node go, and returns with the region", arguments: 0..<4)
  func lastNode(way: Int) throws {
    var ledger = try RingLedger(regions: ["eu", "us", "ap"])
    let slot = ledger.slot("acme/s/eu")
    let changes: [(inout RingNode) -> Void] = [
      { $0.state = .gone }, { $0.state = .draining }, { $0.weight = 0 }, { $0.region = "us" },
    ]
    try RegionTests.stage(1, &ledger, changes[way])
    #expect(try ledger.plan().notes.contains(.abandonedPool(slots: 1)) == (way == 0))
    try RegionTests.settle(&ledger, allowingLoss: way == 0)
    #expect(!ledger.hasLane("acme/s/eu") && ledger.hasLane("acme/s/us"))
    #expect(Set(ledger.holders(slot).map(\.region)) == ["us", "ap"])
    try ledger.add("eu")
    try RegionTests.settle(&ledger)
    #expect(ledger.hasLane("acme/s/eu") && ledger.slot("acme/s/eu") == slot)
    #expect(ledger.holders(slot).map(\.name) == ["n4"])
  }

  @Test(
    "No name loses its quorum with a region, or its replicas to a new one",
    arguments: [["eu", "us", "ap"], ["eu", "eu", "us", "us", "ap"], ["eu", "eu", "eu", "us"]])
  func names(regions: [String]) throws {
    var ledger = try RingLedger(regions: [regions[0]], slotBits: Limits.slotBits)
    for region in regions.dropFirst() {
      try ledger.add(region)
      try RegionTests.settle(&ledger)
    }
    let holders = (0..<4_096).map(ledger.holders)
    #expect(holders.allSatisfy { $0.count == 3 })
    #expect(holders.allSatisfy { Set($0.map(\.region)) == Set(regions) })
    #expect(Set((0..<40).map { ledger.slot("acme/s\($0)/eu") }) == Set(4_096...4_099))
  }

  @Test("A new binding takes only the slot of its accounts from other names, and gets no lanes")
  func bindings() throws {
    var ledger = try RingLedger(regions: ["eu", "us"], slotBits: Limits.slotBits)
    try RegionTests.bind("globex", "eu", &ledger)
    let map = ledger.current
    #expect(
      map.regions["globex"]?.channels.slots == [RegionTests.slot("globex"), 4_104, 4_105, 4_106])
    #expect(RegionTests.regions(of: "globex", map) == ["eu"])
    #expect(!ledger.hasLane("globex/s/eu") && ledger.hasLane("acme/s/eu"))
    #expect(
      try RingMap(map.with(RingRegions()).encoded, annex: map.encodedAnnex).with(map.regions) == map
    )
    try ledger.add("ap")
    try RegionTests.settle(&ledger)
    #expect(ledger.current.regions.pool(of: "ap")?.slots == Array(4_107...4_110))
    #expect(throws: RegionError.reservedName) {
      try ledger.prepare(
        LanePool.names(of: "sa", isShared: false).open, region: "eu", used: [:], slots: nil)
    }
  }

  @Test("A map has at most as many private slots as hash slots")
  func full() throws {
    let ledger = try RingLedger(regions: (10...26).map { "r\($0)" }, slotBits: 4)
    #expect(ledger.current.regions.slotsOnlyOfPools == Set(16...31) && !ledger.needsRegionPlan)
    #expect(try ledger.plan().notes.contains(.noPool(region: "r26")))
  }
}
