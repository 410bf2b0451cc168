import Base
import Ownership
import Seeded
import Testing

@testable import Ring

/// The nodes' engines around one ledger. Each period's exchanges finish at once.
private struct DemandWorld {
  var ledger: RingLedger
  var engines: [NodeID: SlotDemand] = [:]
  var loads: [String: Int] = [:]
  var unhealthy: Set<UInt16> = []

  init(regions: [String] = ["eu", "us", "ap"], slotBits: Int = 6) throws {
    ledger = try RingLedger(regions: regions, slotBits: slotBits)
    for node in map.nodes { engines[node.id] = SlotDemand(own: node.id) }
  }

  var map: RingMap { ledger.current }

  func region(of slot: UInt16) -> String { ledger.holders(slot)[0].region }

  func slots(in region: String) -> [UInt16] {
    (0..<UInt16(map.hashSlotCount)).filter { self.region(of: $0) == region }
  }

  /// `requests` has each slot's requests in one period, by region.
  mutating func run(periods: Int, _ requests: [UInt16: [String: Int]]) throws {
    for _ in 0..<periods {
      for node in map.nodes { endPeriod(at: node, requests) }
      for node in map.nodes { exchange(from: node.id) }
      ledger.receive(try map.finishing(map.movingSlots.map { ($0, map.move(of: $0)!.attempt) }))
    }
  }

  private mutating func endPeriod(at node: RingNode, _ requests: [UInt16: [String: Int]]) {
    var counts = RequestCounts()
    for (slot, sources) in requests where map.owner(of: slot) == node.id {
      for (region, count) in sources {
        counts.add(count, to: slot, from: map.nodes.first { $0.region == region }!.id)
      }
    }
    let map = map
    engines[node.id]!.endPeriod(counts: [counts], load: loads[node.region] ?? 0, in: map)
  }

  private mutating func exchange(from owner: NodeID) {
    let isHealthy: (UInt16) -> Bool = { [unhealthy] in !unhealthy.contains($0) }
    let offers = engines[owner]!.offers(in: map, isHealthy: isHealthy)
    for (taker, offered) in offers.sorted(by: { $0.key < $1.key }) {
      let map = map
      let slots = engines[taker]!.accept(offered, from: owner, in: map, isHealthy: isHealthy)
      ledger.exchange(slots, between: taker, and: owner)
    }
  }
}

@Suite("Owners follow their users", .timeLimit(.minutes(10)))
struct DemandTests {
  @Test("after six periods, and the planner agrees")
  func follows() throws {
    var world = try DemandWorld()
    let slot = world.slots(in: "ap")[0]
    try world.run(periods: 5, [slot: ["eu": 10, "ap": 4]])
    #expect(world.region(of: slot) == "ap")
    try world.run(periods: 1, [slot: ["eu": 10, "ap": 4]])
    #expect(world.region(of: slot) == "eu")
    #expect(try world.ledger.plan().isEmpty && world.map.version == 1)
  }

  @Test("also if they make only a request a minute")
  func sparse() throws {
    var world = try DemandWorld()
    let slot = world.slots(in: "ap")[0]
    for _ in 0..<6 {
      try world.run(periods: 5, [:])
      try world.run(periods: 1, [slot: ["eu": 1]])
    }
    #expect(world.region(of: slot) == "eu")
  }

  @Test("but not if two regions share the slot")
  func shared() throws {
    var world = try DemandWorld()
    let before = world.map
    try world.run(periods: 100, [world.slots(in: "ap")[0]: ["eu": 60, "us": 40]])
    #expect(world.map == before)
  }

  @Test("and a trickle does not outweigh bursts")
  func bursts() throws {
    var world = try DemandWorld()
    let slot = world.slots(in: "ap")[0]
    for _ in 0..<10 {
      try world.run(periods: 1, [slot: ["ap": 10_000]])
      try world.run(periods: 20, [slot: ["eu": 1]])
    }
    #expect(world.map.epoch(of: slot) == 1)
  }

  @Test("and stop when demand alternates", arguments: [(12, 2), (40, 4), (120, 6)])
  func alternation(turn: Int, moves: UInt64) throws {
    var world = try DemandWorld()
    let slot = world.slots(in: "us")[0]
    for number in 0..<(1_200 / turn) {
      try world.run(periods: turn, [slot: [number % 2 == 0 ? "eu" : "us": 100]])
    }
    #expect(world.map.epoch(of: slot) == 1 + moves)
  }

  @Test("as far as their node has time to spare")
  func load() throws {
    var world = try DemandWorld()
    let slots = world.slots(in: "ap").prefix(4)
    let requests = Dictionary(uniqueKeysWithValues: slots.map { ($0, ["eu": 5_000]) })
    world.loads = ["ap": 800, "eu": 250]
    try world.run(periods: 7, requests)
    #expect(slots.count { world.region(of: $0) == "eu" } == 2)
    world.loads = ["ap": 400, "eu": 650]
    try world.run(periods: 20, requests)
    #expect(slots.count { world.region(of: $0) == "eu" } == 2)
  }

  @Test("also from a node that is busy with other work")
  func busyOwner() throws {
    var world = try DemandWorld()
    let slot = world.slots(in: "ap")[0]
    world.loads = ["ap": 600, "eu": 500]
    try world.run(periods: 6, [slot: ["eu": 10]])
    #expect(world.region(of: slot) == "eu")
  }

  @Test("and stay there while they pause")
  func pause() throws {
    var world = try DemandWorld()
    let first = try #require(world.slots(in: "ap").first { $0 < world.slots(in: "eu")[1] })
    try world.run(periods: 6, [first: ["eu": 10]])
    try world.run(periods: 6, [world.slots(in: "ap")[1]: ["eu": 10]])
    #expect(world.region(of: first) == "eu")
  }

  @Test("but not while a tenant is being bound")
  func binding() throws {
    var world = try DemandWorld(slotBits: Limits.slotBits)
    try world.ledger.prepare("acme", region: "us", used: [:], slots: nil)
    let before = world.map
    try world.run(periods: 7, [world.slots(in: "ap")[0]: ["eu": 10]])
    #expect(world.map == before)
  }

  @Test("once both slots are healthy")
  func health() throws {
    var world = try DemandWorld()
    let slot = world.slots(in: "ap")[0]
    for unhealthy in [[slot], world.slots(in: "eu"), []] {
      #expect(world.region(of: slot) == "ap")
      world.unhealthy = Set(unhealthy)
      try world.run(periods: 10, [slot: ["eu": 10]])
    }
    #expect(world.region(of: slot) == "eu")
  }

  @Test("and displace no slot whose users are near")
  func fullRegion() throws {
    var world = try DemandWorld()
    let before = world.map
    let all = (0..<UInt16(before.hashSlotCount)).map { ($0, ["eu": 1 + Int($0)]) }
    try world.run(periods: 100, Dictionary(uniqueKeysWithValues: all))
    #expect(world.map == before)
  }

  @Test("even if every slot is in use")
  func fullRing() throws {
    var world = try DemandWorld()
    let homes = ["eu", "us", "ap"]
    let slots = 0..<UInt16(world.map.hashSlotCount)
    let requests = slots.map { ($0, [homes[Int($0) % 3]: 5]) }
    try world.run(periods: 200, Dictionary(uniqueKeysWithValues: requests))
    #expect(slots.count { world.region(of: $0) != homes[Int($0) % 3] } <= 2)
  }

  @Test(
    "Random demand changes no replica, no pool and no plan",
    arguments: 1...20 as ClosedRange<UInt64>)
  func randomDemand(seed: UInt64) throws {
    var random = SimRandom(seed: seed)
    let homes = ["eu", "us", "ap"]
    let regions = homes.flatMap { repeatElement($0, count: Int.random(in: 1...3, using: &random)) }
    var world = try DemandWorld(regions: regions, slotBits: 8)
    let before = world.ledger
    #expect(try before.plan().isEmpty)
    let slots = 0..<UInt16(world.map.slotCount)
    for _ in 0..<4 {
      let used = slots.filter { $0 >= 256 || Int.random(in: 0..<4, using: &random) == 0 }
      let requests = used.map { ($0, [homes.randomElement(using: &random)!: 5]) }
      try world.run(periods: 12, Dictionary(uniqueKeysWithValues: requests))
      #expect(try world.ledger.plan().isEmpty)
    }
    #expect(world.map.revision > before.current.revision)
    for slot in slots {
      #expect(Set(world.ledger.holders(slot)) == Set(before.holders(slot)))
      if slot >= 256 { #expect(world.map[slot] == before.current[slot]) }
    }
  }
}
