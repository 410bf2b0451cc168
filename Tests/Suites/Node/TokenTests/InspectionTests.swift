import Base
import Testing

@testable import Token

@Suite struct InspectionTests {
  private let names = ["acme/a", "acme/ab", "acme-2/a", "globex/a", "acme/a/eu", "acme//a", ""]

  private func scope(_ org: String = "acme", _ scopes: Scopes = .all, binding: KeyBinding? = nil)
    throws -> InspectionScope
  {
    try InspectionScope(Principal(tenant: TenantID(1), org: org, key: RecordID(1)), scopes, binding)
  }

  @Test("A key without patterns sees all skills of its tenant, and no others") func wholeTenant()
    throws
  {
    for binding in [nil, try KeyBinding(agent: "w")] {
      let visible = names.filter(try scope(binding: binding).contains)
      #expect(visible == ["acme/a", "acme/ab"])
    }
  }

  @Test("A refusal names the skill as its users do") func refusal() throws {
    let binding = try KeyBinding(agent: "w", publish: ["acme/skills/a"])
    let skill = try #require(QueueName("acme/a"))
    try binding.require(.publish, skill: skill)
    let fault = #expect(throws: Fault.self) { try scope(binding: binding).require("acme/a") }
    #expect(fault?.detail == "the key of agent w may not serve acme/a")
  }

  @Test(
    "A key with patterns sees what it may serve, not what it may call",
    arguments: [
      ("acme/skills/a", ["acme/a"]), ("acme/skills/*", ["acme/a", "acme/ab"]), ("acme/team/*", []),
      ("globex/*", []), ("acme/*@far", []),
    ])
  func patterns(read: String, expected: [String]) throws {
    let binding = try KeyBinding(agent: "w", publish: ["acme/*"], read: [read])
    let visible = names.filter(try scope(binding: binding).contains)
    #expect(visible == expected)
  }

  @Test("A guest, and a key without the scope, are refused") func refusals() {
    #expect(throws: Fault.self) { try scope("acme@far") }
    #expect(throws: Fault.self) { try scope("acme", [.usage, .tokens]) }
  }

  @Test("A prefix never leaves the tenant") func prefixes() throws {
    let own = try scope()
    let narrowed = ["", "acme", "acme/x", "acme-2", "globex/"].map { try? own.narrow(prefix: $0) }
    #expect(narrowed == ["acme/", "acme/", "acme/x", nil, nil])
  }

  @Test("A flood spends only its own tenant's budget, which comes back") func budget() {
    var budget = InspectionBudget()
    let granted = (0..<100).filter { _ in budget.take(for: TenantID(1), at: .zero) }
    let other = budget.take(for: TenantID(2), at: .zero)
    let later = budget.take(for: TenantID(1), at: Instant.zero + .seconds(1))
    #expect(granted.count == InspectionBudget.burst && other && later)
  }
}
