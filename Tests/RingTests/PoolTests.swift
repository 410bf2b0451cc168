import Base
import Digest
import Testing

@testable import Ring

extension RingLedger {
  /// Nodes n1, n2, ... in these regions, each in a zone of its own.
  init(regions: [String], slotBits: Int = 6, replicas: Int = 3, allowsLanes: Bool = true) throws {
    self.init(current: RingMap(slotBits: slotBits, replicas: replicas))
    lowestVersion = allowsLanes ? .lanes : .unrecorded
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

  fileprivate func hasLane(_ text: String) -> Bool {
    current.regions.hasLane(QueueName(queueOrLane: text)!)
  }

  fileprivate func slot(_ text: String) -> UInt16 {
    current.regions.id(of: ChannelName(logOf: QueueName(queueOrLane: text)!)).slot
  }
}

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
    #expect(map.regions.laneRegions == ["eu", "us"] && map.regions.bindings.isEmpty)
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
    ledger.lowestVersion = .lanes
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

  @Test("An older node closes the pools until it is upgraded, and nothing moves")
  func olderNode() throws {
    var ledger = try RingLedger(regions: ["eu", "us", "ap", "ap"])
    let before = ledger
    for allowsLanes in [false, true] {
      ledger.lowestVersion = allowsLanes ? .lanes : .unrecorded
      ledger.updateClusterVersion()
      #expect(ledger.hasLane("acme/s/eu") == allowsLanes)
      #expect(ledger.slot("acme/s/eu") == before.slot("acme/s/eu"))
      #expect(
        try ledger.plan().isEmpty
          && RingMap(ledger.current.encoded, annex: ledger.current.encodedAnnex) == ledger.current)
    }
    #expect(ledger.current.revision == before.current.revision + 2)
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

  @Test("Pools avoid bound slots, and a later binding wins a slot without changing a lane's id")
  func bindings() throws {
    var ledger = try RingLedger(regions: ["eu", "eu"], slotBits: Limits.slotBits, replicas: 1)
    try RegionTests.bind("globex", "eu", used: [4095: "globex/a/b"], &ledger)
    try ledger.add("us")
    try RegionTests.settle(&ledger)
    let lanes = (0..<40).map { "acme/s\($0)/eu" }
    let slots = lanes.map(ledger.slot)
    #expect(Set(slots) == Set(4091...4094) && Set(slots.map(ledger.current.owner)).count == 2)
    #expect(!ledger.hasLane("globex/s/eu") && slots.contains(ledger.slot("globex/s/eu")))
    try ledger.prepare("hooli", region: "us", used: [4091: "hooli/a/b"], slots: nil)
    #expect(!ledger.hasLane("hooli/s/us"))
    try ledger.bind("hooli", preparedAt: ledger.current.revision, used: [:], slots: nil)
    try RegionTests.settle(&ledger)
    #expect(RegionTests.regions(of: "hooli", ledger.current) == ["us"])
    #expect(
      lanes.map(ledger.slot) == slots && lanes.map(ledger.hasLane) == slots.map { $0 != 4091 })
    #expect(ledger.current.exposures.map(\.displacedBy) == [["hooli"], []])
    #expect(!ledger.current.regions.slotsOnlyOfPools.contains(4091))
    try ledger.rebind("hooli", region: "")
    #expect((lanes + ["hooli/s/us"]).allSatisfy(ledger.hasLane))
    #expect(throws: RegionError.reservedName) {
      try ledger.prepare(LanePool.names(of: "ap").open, region: "eu", used: [:], slots: nil)
    }
  }

  @Test("A pool is stored under a tenant's name, and keeps its slots if 0.2.0 has unbound it")
  func storage() throws {
    let names = LanePool.names(of: "abc")
    #expect(names.open == "0-lanes-ba7816bf8f01cfea414140de5dae2223" && isOrgName(names.closed))
    let slots = ChannelSlots([7], isFinal: true)
    let unbound = RegionBinding(org: names.open, region: "", channels: slots, preparedAt: 0)
    let nodes = [RegionTests.node(1, "abc"), RegionTests.node(2, "us")]
    let regions = RingRegions([unbound]).addingPools(for: nodes, slotCount: 4096)
    #expect(regions.pool(of: "abc") == slots && regions.bindings.isEmpty)
  }

  @Test("Pools take at most half of the ring")
  func full() throws {
    let ledger = try RingLedger(regions: (1...9).map { "r\($0)" }, slotBits: 4)
    #expect(ledger.current.regions.slotsOnlyOfPools == Set(8...15) && !ledger.needsRegionPlan)
    #expect(try ledger.plan().notes.contains(.noPool(region: "r9")))
  }
}
