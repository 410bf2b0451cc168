import Base
import Digest
import Testing

@testable import Ring

@Suite("Tenants bound to regions", .timeLimit(.minutes(10)))
struct RegionTests {
  static func node(_ n: Int, _ region: String) -> RingNode {
    RingNode(id: NodeID(UInt64(n)), name: "n\(n)", zone: "z\(n % 3)", region: region)
  }

  /// Nodes n1, n2, ... in these regions.
  static func ledger(_ regions: [String] = ["eu", "eu", "eu", "us", "us", "us"]) throws
    -> RingLedger
  {
    var ledger = RingLedger()
    try ledger.stage(regions.enumerated().map { node($0.offset + 1, $0.element) })
    try ledger.apply(version: 0)
    return ledger
  }

  /// Applies the staged change and finishes its hand-overs.
  static func settle(_ ledger: inout RingLedger, allowingLoss: Bool = false) throws {
    try ledger.apply(version: ledger.current.version, allowingLoss: allowingLoss)
    let map = ledger.current
    ledger.receive(try map.finishing(map.movingSlots.map { ($0, map.move(of: $0)!.attempt) }))
  }

  static func bind(
    _ org: String, _ region: String, used: [UInt16: String] = [:], slots: Int? = nil,
    _ ledger: inout RingLedger
  ) throws {
    try ledger.prepare(org, region: region, used: used, slots: slots)
    try ledger.bind(org, preparedAt: ledger.current.revision, used: used, slots: slots)
    try settle(&ledger)
  }

  static func stage(_ n: Int, _ ledger: inout RingLedger, _ change: (inout RingNode) -> Void) throws
  {
    var node = try #require(ledger.wanted.first { $0.name == "n\(n)" })
    change(&node)
    try ledger.stage(node)
  }

  /// The regions of all owners and followers of a tenant's slots.
  static func regions(of org: String, _ map: RingMap) -> Set<String> {
    let placements = (map.regions[org]?.channels.slots ?? []).map(map.placement(of:))
    return Set(placements.flatMap { [$0.owner] + $0.followers }.map { map.node($0)?.region ?? "?" })
  }

  static func slot(_ org: String) -> UInt16 { RingMap().slot(of: TenantID(org: org)) }

  @Test("A binding moves its slots by hand-overs, and few others", arguments: [1, 4, 64, 512])
  func binding(slots: Int) throws {
    var ledger = try Self.ledger()
    let before = ledger.current
    try ledger.prepare("acme", region: "eu", used: [:], slots: slots)
    #expect(ledger.current.standings.map(\.state) == [.preparing])
    #expect(try ledger.plan().isEmpty)
    try ledger.bind("acme", preparedAt: ledger.current.revision, used: [:], slots: slots)
    let plan = try ledger.plan()
    #expect(plan.moves.count <= slots + before.nodes.count && plan.abandoned.isEmpty)
    #expect(plan.standings.map(\.state) == [.satisfied] && plan.notes.isEmpty)
    try Self.settle(&ledger)
    let mine = try #require(ledger.current.regions["acme"]).channels
    #expect(mine.slots.count == slots && mine.contains(Self.slot("acme")))
    #expect(Self.regions(of: "acme", ledger.current) == ["eu"])
    #expect(mine.slots.allSatisfy { ledger.current.placement(of: $0).followers.count == 2 })
    #expect(try ledger.plan().isEmpty)
  }

  @Test("Channels keep the ids that they have, and new ones spread over the tenant's slots")
  func ids() throws {
    var ledger = try Self.ledger()
    let names = (0..<400).compactMap { ChannelName("acme/rooms/\($0)") }
    let old = names.prefix(3).map { (name: $0, id: ledger.current.regions.id(of: $0)) }
    let used = Dictionary(uniqueKeysWithValues: old.map { ($0.id.slot, $0.name.description) })
    try ledger.prepare("acme", region: "eu", used: [old[0].id.slot: ""], slots: 8)
    let prepared = ledger.current.regions
    #expect(names.allSatisfy { prepared.id(of: $0) == RingRegions().id(of: $0) })
    #expect(prepared["acme"]?.channels.contains(old[1].id.slot) == false)
    // The last survey has found two more channels, and no longer the first.
    try ledger.bind(
      "acme", preparedAt: ledger.current.revision, used: used.filter { $0.key != old[0].id.slot },
      slots: 8)
    let regions = ledger.current.regions
    for (name, id) in old { #expect(regions.id(of: name) == id) }
    let ids = names.map(regions.id(of:))
    #expect(Set(ids).count == names.count)
    #expect(Set(ids.map(\.slot)).sorted() == regions["acme"]?.channels.slots)
    let other = try #require(ChannelName("globex/rooms/1"))
    #expect(regions.id(of: other) == RingRegions().id(of: other))
    #expect(regions[component: componentHash("acme")] == regions["acme"])
  }

  @Test("The id of a placed channel never changes: stored data depends on it")
  func fixedID() {
    let slots = ChannelSlots([7, 0x123, 0xfff], isFinal: true)
    let placed = slots.place(ChannelID(high: 0xabcd_ef01_2345_6789, low: 4))
    #expect(placed == ChannelID(high: 0x123d_ef01_2345_6789, low: 4))
  }

  @Test("Joins, weights, forgotten nodes and reverts keep the bindings")
  func laterPlans() throws {
    var ledger = try Self.ledger()
    try Self.bind("acme", "eu", slots: 32, &ledger)
    try Self.bind("globex", "us", &ledger)
    let changes: [(inout RingLedger) throws -> Void] = [
      { try $0.stage(Self.node(7, "asia")) },
      { try $0.stage(Self.node(8, "eu")) },
      { try Self.stage(4, &$0) { $0.weight = 900 } },
      { try Self.stage(1, &$0) { $0.state = .gone } },
      { try Self.stage(2, &$0) { $0.region = "us" } },
      { try $0.stageRevert(to: 1) },
      { try $0.stage($0.wanted, replicas: 1) },
    ]
    for change in changes {
      try change(&ledger)
      try Self.settle(&ledger, allowingLoss: true)
      #expect(Self.regions(of: "acme", ledger.current) == ["eu"])
      #expect(Self.regions(of: "globex", ledger.current) == ["us"])
      #expect(ledger.current.standings.map(\.state) == [.satisfied, .satisfied])
    }
  }

  @Test("Another region, or none, moves slots and changes no id")
  func rebinding() throws {
    var ledger = try Self.ledger()
    try Self.bind("acme", "eu", &ledger)
    let channels = ledger.current.regions["acme"]?.channels
    try ledger.rebind("acme", region: "eu")
    #expect(ledger.staged == nil)
    #expect(throws: RegionError.slotsAreFinal(count: 4)) {
      try ledger.rebind("acme", region: "us", slots: 5)
    }
    try ledger.rebind("acme", region: "us")
    var moving = ledger
    try moving.apply(version: moving.current.version)
    #expect(moving.current.standings.map(\.state) == [.moving])
    try Self.settle(&ledger)
    #expect(Self.regions(of: "acme", ledger.current) == ["us"])
    try ledger.rebind("acme", region: "")
    try Self.settle(&ledger)
    #expect(ledger.current.standings.isEmpty && ledger.current.regions.regionsOfSlots.isEmpty)
    #expect(ledger.current.regions["acme"]?.channels == channels)
    #expect(
      ledger.current.nodes.allSatisfy { (682...683).contains(ledger.current.load(of: $0.id).owned) }
    )
  }

  @Test("A small region has fewer copies, and none outside")
  func fewNodes() throws {
    var ledger = try Self.ledger(["eu", "eu", "us", "us"])
    try Self.bind("acme", "eu", &ledger)
    #expect(ledger.current.standings.map(\.nodes) == [["n1", "n2"]])
    #expect(
      try ledger.plan().notes == [.fewInRegion(tenant: "acme", region: "eu", nodes: 2, replicas: 3)]
    )
  }

  @Test(
    "Slots stay on a region's last node when it drains or is relabelled, and it is not given up")
  func noNodes() throws {
    var ledger = try Self.ledger(["eu", "us", "us"])
    try Self.bind("acme", "eu", &ledger)
    try Self.stage(1, &ledger) { $0.state = .draining }
    #expect(
      try ledger.plan().notes.contains(
        .fewInRegion(tenant: "acme", region: "eu", nodes: 0, replicas: 3)))
    try Self.settle(&ledger)
    #expect(ledger.current.load(of: NodeID(1)) == (4, 4))
    #expect(throws: RegionError.noTakers(region: "eu")) { try ledger.check("eu") }

    try Self.stage(1, &ledger) { $0.state = .gone }
    #expect(try ledger.plan().notes.contains(.leavesRegion(region: "eu", slots: 4)))
    #expect(throws: RingError.wouldLeave(region: "eu")) {
      try ledger.apply(version: ledger.current.version, allowingLoss: true)
    }
    ledger.discard()

    try Self.stage(1, &ledger) { $0.region = "us" }
    try Self.settle(&ledger)
    #expect(ledger.current.standings.map(\.state) == [.broken])
    #expect(
      ledger.current.standings.first?.problem
        == .outsideRegion(tenant: "acme", region: "eu", nodes: ["n1"], hasTakers: false))
    try ledger.stage(Self.node(4, "eu"))
    try Self.settle(&ledger)
    #expect(ledger.current.standings.map(\.nodes) == [["n4"]])
  }

  @Test("A slot that another region has is refused, with its channel; one region may share it")
  func contested() throws {
    var ledger = try Self.ledger()
    try Self.bind("acme", "eu", used: [7: "acme/a/b", Self.slot("hooli"): "acme/a/c"], &ledger)
    let before = ledger
    #expect(throws: RegionError.contested(slot: 7, channel: "globex/x/y", by: "acme", region: "eu"))
    {
      try ledger.prepare("globex", region: "us", used: [7: "globex/x/y"], slots: nil)
    }
    #expect(
      throws: RegionError.contested(
        slot: Self.slot("hooli"), channel: nil, by: "acme", region: "eu")
    ) {
      try ledger.prepare("hooli", region: "us", used: [:], slots: nil)
    }
    #expect(ledger == before)
    try Self.bind("globex", "eu", used: [7: "globex/x/y"], &ledger)
    #expect(throws: RegionError.contested(slot: 7, channel: "", by: "acme", region: "eu")) {
      try ledger.rebind("globex", region: "us")
    }
  }

  @Test(
    "Unknown regions, staged changes, too many slots and attempts that were taken back are refused")
  func refusals() throws {
    var ledger = try Self.ledger()
    #expect(throws: RegionError.unknownRegion("mars", known: ["eu", "us"])) {
      try ledger.prepare("acme", region: "mars", used: [:], slots: nil)
    }
    let everywhere = Dictionary(uniqueKeysWithValues: (0..<UInt16(600)).map { ($0, "acme/a/b") })
    #expect(throws: RegionError.tooManyChannels) {
      try ledger.prepare("acme", region: "eu", used: everywhere, slots: nil)
    }
    try ledger.prepare("acme", region: "eu", used: [:], slots: nil)
    let first = ledger.current.revision
    #expect(throws: RegionError.otherAttempt) { try ledger.rebind("acme", region: "us") }
    ledger.cancel("acme", preparedAt: first)
    #expect(ledger.current.regions.isEmpty)
    try ledger.prepare("acme", region: "eu", used: [:], slots: nil)
    let second = ledger.current.revision
    ledger.cancel("acme", preparedAt: first)
    #expect(throws: RegionError.otherAttempt) {
      try ledger.bind("acme", preparedAt: first, used: [:], slots: nil)
    }
    try ledger.stage(Self.node(7, "eu"))
    #expect(throws: RegionError.staged) {
      try ledger.bind("acme", preparedAt: second, used: [:], slots: nil)
    }
    ledger.discard()
    ledger.cancel("acme", preparedAt: second)
    for org in ["a", "b", "c", "d"] { try Self.bind(org, "eu", slots: 512, &ledger) }
    #expect(throws: RegionError.full(left: 0)) {
      try ledger.prepare("acme", region: "eu", used: [:], slots: nil)
    }
  }

  @Test(
    "Bindings travel with maps and their changes; only a map with bindings has the newer format")
  func bytes() throws {
    var ledger = try Self.ledger()
    let plain = ledger.current
    try ledger.prepare("acme", region: "eu", used: [:], slots: nil)
    let prepared = ledger.current
    ledger.cancel("acme", preparedAt: prepared.revision)
    let cancelled = ledger.current
    try Self.bind("acme", "eu", &ledger)
    let maps = [plain, prepared, cancelled, ledger.current]
    #expect(maps.map { $0.encoded[0] } == [1, 2, 1, 2])
    for (old, new) in zip(maps, maps.dropFirst()) {
      #expect(try RingMap(new.encoded, annex: new.encodedAnnex) == new)
      #expect(
        try old.applying(new.encodedChanges(since: old), annex: new.encodedAnnexChanges(since: old))
          == new)
    }
    var row = ledger.current.regions.encoded
    #expect(try RingRegions(decoding: row) == ledger.current.regions)
    row[3] ^= 1
    #expect(throws: RingCodecError.damaged) { try RingRegions(decoding: row) }
  }
}
