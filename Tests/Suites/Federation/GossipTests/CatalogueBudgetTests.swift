import Base
import Catalogue
import ChannelMessages
import Registry
import Testing

@Suite("The catalogue's memory", .timeLimit(.minutes(10)))
struct CatalogueBudgetTests {
  private static let capacity = 200_000
  private static let start = Instant(nanoseconds: 1_800_000_000_000_000_000)
  private var now = Now(monotonic: start, wall: start)
  private var node = Self.node("a", capacity: capacity)

  private static func node(_ origin: String, capacity: Int) -> Catalogue {
    let settings = CatalogueSettings(budgetBytes: capacity / 2 * 3)
    return Catalogue(
      origin: origin, seed: 1, settings: settings, at: Now(monotonic: start, wall: start))
  }

  private static func item(_ name: String, bytes: Int = 3_000, callers: [String] = ["*"])
    -> CatalogueItem
  {
    let signed = SignedSkillRecord(record: [UInt8](repeating: 0xff, count: bytes))
    return CatalogueItem(entry: CatalogueEntry(name: name, signed: signed, callers: callers))
  }

  private mutating func claim(_ names: [String]) {
    for name in names { node.claim(Self.item(name), at: now) }
  }

  /// Answers as the queues do, and returns the number of questions.
  @discardableResult private mutating func run(seconds: Int) -> Int {
    var questions = 0
    for _ in 0..<seconds {
      now = Now(monotonic: now.monotonic + .seconds(1), wall: now.wall + .seconds(1))
      let asked = node.receiveTick(at: now) { _ in .thisNode }
      claim(asked)
      questions += asked.count
    }
    return questions
  }

  private func hasRecord(_ name: String) -> Bool { node.item(name)?.entry?.signed != nil }

  @Test(
    "A tenant or a peer over its share loses records, then names, and nobody else does",
    arguments: [false, true])
  mutating func shares(isPeer: Bool) {
    let names = (0..<100).map { isPeer ? "t\($0)/s@far" : "t/s\($0)" }
    claim(names + ["t0/s"])
    let whole = names.count(where: hasRecord)
    #expect((35...45).contains(whole) && hasRecord("t0/s"))
    #expect(node.overBudget.count == 100 - whole)
    #expect(node.item(names[whole])?.entry == CatalogueEntry(name: names[whole], callers: ["*"]))
    #expect(node.claimedItem(names[whole]) == node.item(names[whole]))
    #expect(node.item(names[99]) == nil)
    #expect(node.imports == (isPeer ? Set(names) : []))
    #expect(run(seconds: 3) == 0)

    node.claim(Self.item(names[0], callers: ["one", "two"]), at: now)
    #expect(hasRecord(names[0]))

    for name in names[..<90] { node.remove(name, at: now) }
    #expect(run(seconds: 10) == 10)
    #expect(node.overBudget.count == 0 && hasRecord(names[99]))
    for name in names[90...] { node.remove(name, at: now) }
    #expect(node.takeMemoryGrowth() == [isPeer ? "@far" : "t": 0, "t0": node.bytes])
  }

  @Test("The tenants that came first give way to later ones")
  mutating func latecomers() {
    for tenant in 0..<6 {
      let names = (0..<60).map { "t\(tenant)/s\($0)" }
      claim(names)
      run(seconds: 12)
      #expect(names.contains(where: hasRecord))
      #expect(node.bytes < Self.capacity)
    }
    let issued = node.issued
    run(seconds: 5)
    #expect(node.issued == issued && !node.hasWork)
  }

  @Test("An item that no record can hold is listed by name, and not asked for again")
  mutating func oversized() {
    node = Self.node("a", capacity: 1 << 30)
    node.claim(Self.item("t/s", bytes: Record.documentBytes), at: now)
    #expect(node.count == 1 && node.overBudget.example == "t/s")
    #expect(run(seconds: 2) == 0)
  }

  @Test("A node refuses the records of an issuer that ignores its capacity")
  mutating func olderIssuer() {
    var older = Self.node("b", capacity: 1 << 30)
    for number in 0..<200 {
      older.claim(Self.item("t/s\(number)"), at: now)
      let delta = older.registry.delta(beyond: node.registry.vector)
      _ = node.registry.receive(delta, from: older.registry.vector, at: now)
      _ = node.takeChanges(at: now)
    }
    #expect((250_000..<255_000).contains(node.bytes))

    older.claim(Self.item("t/s0", callers: ["partner"]), at: now)
    let narrowing = older.registry.delta(beyond: node.registry.vector)
    _ = node.registry.receive(narrowing, from: older.registry.vector, at: now)
    #expect(node.registry.record(of: "t/s0") == nil)
  }

  @Test("The smallest node binds the catalogue until it leaves the ring")
  mutating func smallestNode() {
    var small = Self.node("b", capacity: 50_000)
    small.setOtherNodes(["a"], at: now)
    node.setOtherNodes(["b"], at: now)
    _ = node.registry.receive(
      small.registry.delta(beyond: []), from: small.registry.vector, at: now)
    #expect(node.takeChanges(at: now).isEmpty)
    #expect(node.capacityBytes == 50_000)
    node.setOtherNodes([], at: now)
    #expect(node.capacityBytes == Self.capacity)
  }

  @Test("A backlog has each skill's last value, and the tenants take turns")
  func backlog() {
    var backlog = SkillBacklog<Int>(seed: 1)
    for (value, name) in ["a/1", "a/2", "a/3", "a/4", "b/1", "a/1"].enumerated() {
      backlog.put(value, for: name)
    }
    #expect(backlog.take("a/3") == 2)
    #expect((0..<5).map { _ in backlog.next()?.value } == [5, 4, 1, 3, nil])
    #expect(backlog.isEmpty && backlog.count == 0)
  }
}
