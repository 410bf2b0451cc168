import Base
import Testing

@testable import Ring

/// With other tests, this suite proves the following. No name depends on a region's pool, also after an upgrade from 0.3.0.
@Suite("The pools of version 0.3.0 serve until every node is upgraded, and are then retired")
struct SharedPoolTests {
  private var ledger: RingLedger

  /// The ring is as version 0.3.0 lays it out, with the highest slots as pools.
  init() throws {
    let regions = ["eu", "us", "ap"]
    let bare = try RingLedger(regions: regions, slotBits: Limits.slotBits, allowsLanes: false)
      .current
    let pools = zip(regions, [UInt16(4_092), 4_088, 4_084]).map {
      LanePool(
        region: $0, channels: ChannelSlots(Set($1..<$1 + 4), isFinal: true), isShared: true,
        isOpen: true)
    }
    ledger = RingLedger(current: bare.with(RingRegions(pools.map(\.row))), staged: bare.nodes)
    ledger.lowestVersion = .lanes
    try RegionTests.settle(&ledger)
  }

  @Test("The migration spreads their slots, and changes no stored id")
  mutating func migration() throws {
    let before = ledger
    #expect(!ledger.canRetireSharedPools && ledger.holders(4_095).count == 1)
    ledger.lowestVersion = .privateSlots
    var repaired = ledger
    repaired.postponeFirstPools()
    #expect(try repaired.plan().isEmpty)
    try ledger.add("sa")
    try ledger.retireSharedPools()
    let map = ledger.current
    #expect(ledger.staged?.count == 4 && map.nodes.count == 3 && map.movingSlots.count < 12)
    #expect((0..<4_096).allSatisfy { map.intended($0).followers.count == 2 })
    #expect(!ledger.canRetireSharedPools && !ledger.needsRegionPlan)
    #expect(!ledger.hasLane("acme/s/eu") && ledger.slot("acme/s/eu") == before.slot("acme/s/eu"))
    #expect(map.regions.lane(in: "eu") == "eu~2" && ledger.hasLane("acme/s/eu~2"))
    #expect(ledger.holders(ledger.slot("acme/s/eu~2")).map(\.region) == ["eu"])
    #expect(QueueName(queueOrLane: "acme/s/eu~2")?.region == "eu")
    #expect(try RingMap(map.encoded, annex: map.encodedAnnex) == map)
    try ledger.stageRevert(to: before.current.version)
    try RegionTests.settle(&ledger)
    #expect(ledger.holders(4_095).count == 3 && !ledger.hasLane("acme/s/eu"))
  }

  @Test(
    "Until then a new region takes no slot from other names, and the map keeps its format",
    arguments: [false, true])
  mutating func newRegion(isHeldBack: Bool) throws {
    if isHeldBack {
      ledger.lowestVersion = .privateSlots
      ledger.allowsPrivateSlots = false
    }
    #expect(!ledger.canRetireSharedPools)
    try ledger.add("sa")
    try RegionTests.settle(&ledger)
    try RegionTests.bind("globex", "eu", &ledger)
    #expect(
      ledger.current.regions.laneNames == ["ap", "eu", "us"] && ledger.current.encoded[0] == 2)
  }

  @Test("A node of version 0.2.0 closes the pools until it is upgraded, and nothing moves")
  mutating func olderNode() throws {
    let before = ledger
    for allowsLanes in [false, true] {
      ledger.lowestVersion = allowsLanes ? .lanes : .unrecorded
      ledger.updateClusterVersion()
      #expect(ledger.hasLane("acme/s/eu") == allowsLanes)
      #expect(ledger.slot("acme/s/eu") == before.slot("acme/s/eu"))
      #expect(try ledger.plan().isEmpty)
    }
    #expect(ledger.current.revision == before.current.revision + 2)
  }

  @Test("A binding wins a slot without changing a lane's id")
  mutating func binding() throws {
    let lanes = (0..<40).map { "acme/s\($0)/eu" }
    let slots = lanes.map(ledger.slot)
    try RegionTests.bind("hooli", "us", used: [4_092: "hooli/a/b"], &ledger)
    #expect(RegionTests.regions(of: "hooli", ledger.current) == ["us"])
    #expect(
      lanes.map(ledger.slot) == slots && lanes.map(ledger.hasLane) == slots.map { $0 != 4_092 })
    #expect(ledger.current.exposures.map(\.displacedBy) == [[], ["hooli"], []])
    try ledger.rebind("hooli", region: "")
    #expect((lanes + ["hooli/s/us"]).allSatisfy(ledger.hasLane))
  }

  @Test("A pool is stored under a tenant's name, and keeps its slots if 0.2.0 has unbound it")
  func storage() {
    let names = LanePool.names(of: "abc", isShared: true)
    #expect(names.open == "0-lanes-ba7816bf8f01cfea414140de5dae2223")
    #expect(LanePool.names(of: "abc", isShared: false).closed == names.open + "-private-closed")
    let slots = ChannelSlots([7], isFinal: true)
    let unbound = RegionBinding(org: names.open, region: "", channels: slots, preparedAt: 0)
    let nodes = [RegionTests.node(1, "abc"), RegionTests.node(2, "us")]
    let regions = RingMap().with(RingRegions([unbound])).regions(withPoolsFor: nodes)
    #expect(regions.pool(of: "abc") == slots && regions.bindings.isEmpty)
    #expect(regions.laneNames == ["abc", "abc~2", "us"])
  }
}
