import Base
import Digest
import Testing

@testable import Ring

@Suite("Bound tenants leave their hash slots", .timeLimit(.minutes(10)))
struct RelocationTests {
  private static let channel = ChannelName("acme/rooms/old")!
  private static let hashed = RingRegions().id(of: channel)
  private static let account = RegionTests.slot("acme")

  /// Three regions of one node each, where acme is bound to `us` with one channel.
  private static func ledger(boundBy version: ClusterVersion) throws -> RingLedger {
    var ledger = RingLedger()
    ledger.lowestVersion = version
    try ledger.stage(["eu", "us", "ap"].enumerated().map { RegionTests.node($0 + 1, $1) })
    try ledger.apply(version: 0)
    try RegionTests.bind("acme", "us", used: [hashed.slot: channel.description], &ledger)
    return ledger
  }

  private static func relocation(_ ledger: RingLedger) throws -> Relocation {
    try #require(ledger.current.regions["acme"]?.relocation)
  }

  private static func finishPhase(_ ledger: inout RingLedger) throws {
    let relocation = try relocation(ledger)
    let epochs = relocation.substitutes.values.map { ($0, ledger.current.epoch(of: $0)) }
    try ledger.finishPhase(
      of: "acme", since: relocation.since, epochs: Dictionary(uniqueKeysWithValues: epochs))
  }

  /// The hash slots that are to have no replica in some region.
  private static func exposed(_ map: RingMap) -> Set<UInt16> {
    Set((0..<UInt16(map.hashSlotCount)).filter { map.intended($0).followers.count < 2 })
  }

  @Test("No phase of a binding keeps a hash slot in the region, and the ids change at one step")
  func phases() throws {
    var ledger = try Self.ledger(boundBy: .substitutes)
    for phase: Relocation.Phase in [.copying, .frozen, .erasing, .done] {
      let map = ledger.current
      let relocation = try Self.relocation(ledger)
      let id = map.regions.id(of: Self.channel)
      let tenant = TenantID(org: "acme")
      #expect(relocation.phase == phase && Self.exposed(map).isEmpty)
      #expect(map.standings.map(\.state) == [phase == .done ? .satisfied : .moving])
      #expect(map.standings.map(\.nodes) == [["n2"]])
      #expect(SlotSpace.isPrivate(id.slot) == relocation.hasMoved && id.low == Self.hashed.low)
      #expect(SlotSpace.isPrivate(map.slot(of: tenant)) == relocation.hasMoved)
      #expect(map.regions.admits(Self.hashed.slot, of: tenant) == (phase == .copying))
      #expect(map.regions.admits(id.slot, of: tenant) == (phase != .frozen))
      #expect(map.regions.admits(Self.hashed.slot, of: TenantID(org: "globex")))
      #expect(map.regions.grantID(of: Self.channel) == Self.hashed)
      #expect(map.regions.ids(ofGrantID: Self.hashed).contains(id))
      try Self.finishPhase(&ledger)
    }
    let slots = try #require(ledger.current.regions["acme"]).slots
    #expect(slots.count == 4 && slots.allSatisfy(SlotSpace.isPrivate))
  }

  @Test("A binding of version 0.4 keeps its hash slots in the region until its rows have left them")
  func migration() throws {
    var ledger = try Self.ledger(boundBy: .privateSlots)
    let names = (0..<100).compactMap { ChannelName("acme/rooms/\($0)") }
    let before = names.map(ledger.current.regions.id(of:))
    #expect(!ledger.canRelocateBindings)
    ledger.lowestVersion = .substitutes
    ledger.allowsPrivateSlots = false
    #expect(!ledger.canRelocateBindings)
    ledger.allowsPrivateSlots = true
    try ledger.stage(RegionTests.node(4, "eu"))
    try ledger.relocateBindings()
    #expect(!ledger.canRelocateBindings && ledger.current.requiredVersion == .substitutes)
    for _ in 0..<3 {
      #expect(Self.exposed(ledger.current) == [Self.account, Self.hashed.slot])
      try Self.finishPhase(&ledger)
    }
    #expect(Self.exposed(ledger.current).isEmpty)
    #expect(ledger.staged?.count == 4 && ledger.current.nodes.count == 3)
    for (name, old) in zip(names, before) {
      let id = ledger.current.regions.id(of: name)
      #expect(SlotSpace.isPrivate(id.slot) && (id == old) == SlotSpace.isPrivate(old.slot))
    }
  }

  @Test("A tenant that version 0.4 has unbound gets substitutes when it is bound again")
  func rebinding() throws {
    var ledger = try Self.ledger(boundBy: .privateSlots)
    try ledger.rebind("acme", region: "")
    try RegionTests.settle(&ledger)
    ledger.lowestVersion = .substitutes
    #expect(!ledger.canRelocateBindings)
    try ledger.rebind("acme", region: "eu")
    try RegionTests.settle(&ledger)
    #expect(try Self.relocation(ledger).phase == .copying && Self.exposed(ledger.current).isEmpty)
  }

  @Test("Tenants of two regions may come from one hash slot")
  func sharedSlot() throws {
    var ledger = try Self.ledger(boundBy: .substitutes)
    try RegionTests.bind("globex", "eu", used: [Self.hashed.slot: "globex/x/y"], &ledger)
    #expect(ledger.current.standings.map(\.nodes) == [["n2"], ["n1"]])
    #expect(Set(ledger.current.regions.ids(ofGrantID: Self.hashed)).count == 3)
  }

  @Test("A late step changes nothing, and a substitute's new owner takes the freeze back")
  func lateSteps() throws {
    var ledger = try Self.ledger(boundBy: .substitutes)
    try Self.finishPhase(&ledger)
    let first = try Self.relocation(ledger)
    let epochs = Dictionary(
      uniqueKeysWithValues: first.substitutes.values.map { ($0, ledger.current.epoch(of: $0)) })
    ledger.thaw("acme", since: first.since)
    #expect(try Self.relocation(ledger).phase == .copying)
    try Self.finishPhase(&ledger)
    let frozen = ledger
    try ledger.finishPhase(of: "acme", since: first.since, epochs: epochs)
    ledger.thaw("acme", since: first.since)
    #expect(ledger == frozen)
    let since = try Self.relocation(ledger).since
    ledger.inherit([first.substitutes[Self.account]!: NodeID(1)], cause: .handOver)
    try ledger.finishPhase(of: "acme", since: since, epochs: epochs)
    #expect(try Self.relocation(ledger).phase == .copying)
    try Self.finishPhase(&ledger)
    try Self.finishPhase(&ledger)
    ledger.thaw("acme", since: try Self.relocation(ledger).since)
    #expect(try Self.relocation(ledger).phase == .erasing)
  }

  @Test("Substitutes travel with maps and their changes, in formats that version 0.4 refuses")
  func bytes() throws {
    var ledger = try Self.ledger(boundBy: .privateSlots)
    var old = ledger.current
    #expect(old.encoded[0] == 4 && old.regions.encoded[0] == 1)
    ledger.lowestVersion = .substitutes
    try ledger.relocateBindings()
    for _ in 0..<4 {
      let new = ledger.current
      #expect(new.encoded[0] == 8 && new.regions.encoded[0] == 2)
      #expect(try RingMap(new.encoded, annex: new.encodedAnnex) == new)
      #expect(try RingRegions(decoding: new.regions.encoded) == new.regions)
      #expect(try old.applying(new.encodedChanges(since: old)).regions == new.regions)
      old = new
      try Self.finishPhase(&ledger)
    }
  }
}
