import Base
import TestKit
import Testing

@testable import Token

@Suite("Agents of a tenant", .timeLimit(.minutes(10))) struct AgentTests {
  private let did = "did:web:agent.example.com"

  @Test("An agent registers, is found, changes in parts, and is gone")
  func life() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    let first = AgentChange(
      name: "Scout", capabilities: ["search", "chat"], endpoint: "https://a", metadata: #"{"a":1}"#)
    guard
      case .agent(let made, created: true) = try bench.ask(acme, .registerAgent(did: did, first))
    else { throw TokenBench.Unexpected() }
    #expect(made.did == did && made.org == "acme" && made.isActive && !made.details.isPublic)
    #expect(made.stock == KeyPackageStock(available: 0, hasLastResort: false))
    bench.pass(.seconds(5))
    // The agent starts again, and describes less.
    guard
      case .agent(let again, created: false) = try bench.ask(
        acme, .registerAgent(did: did, AgentChange(capabilities: ["chat"])))
    else { throw TokenBench.Unexpected() }
    #expect(again.id == made.id && again.details.name == "Scout")
    #expect(again.details.capabilities == ["chat"] && again.updated > again.created)
    guard
      case .agent(let changed, _) = try bench.ask(
        acme, .changeAgent(did: did, AgentChange(endpoint: "", isPublic: true)))
    else { throw TokenBench.Unexpected() }
    #expect(changed.details.endpoint.isEmpty && changed.details.metadata == #"{"a":1}"#)
    bench.restart()
    guard case .agent(let kept, _) = try bench.ask(acme, .getAgent(org: nil, did: did)) else {
      throw TokenBench.Unexpected()
    }
    #expect(
      kept.details == changed.details && kept.id == made.id && kept.updated == changed.updated)
    guard case .agent(let ended, _) = try bench.ask(acme, .endAgent(did: did)) else {
      throw TokenBench.Unexpected()
    }
    #expect(!ended.isActive)
    for action: TokenAction in [
      .getAgent(org: nil, did: did), .changeAgent(did: did, AgentChange()), .endAgent(did: did),
      .countKeyPackages(did: did), .takeKeyPackage(org: nil, did: did),
    ] { #expect(try bench.fault(acme, action) == .notFound) }
    #expect(!bench.disk[.tokens]!.keys.contains { $0.first == RowKind.agent })
  }

  private func list(
    _ bench: inout TokenBench, _ caller: TokenCaller, org: String? = nil, capability: String = "",
    did: String = "", limit: Int = 0, offset: Int = 0
  ) throws -> ([String], Int) {
    let action = TokenAction.listAgents(
      org: org, capability: capability, did: did, limit: limit, offset: offset)
    guard case .agents(let agents, let total) = try bench.ask(caller, action) else {
      throw TokenBench.Unexpected()
    }
    return (agents.map(\.did), total)
  }

  @Test(
    "Lists are by DID, in pages, of a capability or a DID; other tenants see public agents only")
  func lists() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    let bob = try bench.tenant("bob")
    for n in (0..<30).reversed() {
      let change = AgentChange(capabilities: n % 3 == 0 ? ["sum"] : [], isPublic: n % 2 == 0)
      _ = try bench.ask(acme, .registerAgent(did: "a\(10 + n)", change))
    }
    let all = (10..<40).map { "a\($0)" }
    #expect(try list(&bench, acme) == (all, 30))
    #expect(try list(&bench, acme, limit: 7, offset: 5) == (Array(all[5..<12]), 30))
    #expect(try list(&bench, acme, offset: 30) == ([], 30))
    #expect(try list(&bench, acme, capability: "sum").1 == 10)
    #expect(try list(&bench, acme, capability: "sum", limit: 2, offset: 3) == (["a19", "a22"], 10))
    #expect(try list(&bench, bob, org: "acme", capability: "sum").1 == 5)
    #expect(try list(&bench, acme, capability: "su").1 == 0)
    #expect(try list(&bench, acme, did: "a12", offset: 1) == ([], 1))
    #expect(try list(&bench, acme, did: "a12") == (["a12"], 1))
    #expect(try list(&bench, acme, capability: "sum", did: "a12").1 == 0)
    #expect(try list(&bench, bob).1 == 0)
    #expect(try list(&bench, bob, org: "acme").1 == 15)
    #expect(try list(&bench, bob, org: "acme", did: "a11").1 == 0)
    #expect(try list(&bench, TokenBench.admin, org: "acme").1 == 30)
    #expect(try bench.fault(bob, .getAgent(org: "acme", did: "a11")) == .notFound)
    guard case .agent(let seen, _) = try bench.ask(bob, .getAgent(org: "acme", did: "a10")) else {
      throw TokenBench.Unexpected()
    }
    #expect(seen.stock == nil && seen.org == "acme")
    #expect(try bench.fault(bob, .getAgent(org: "nobody", did: "a10")) == .notFound)
    _ = try bench.admin(.suspendTenant(org: "acme"))
    #expect(try bench.fault(bob, .getAgent(org: "acme", did: "a10")) == .notFound)
    bench.restart()
    _ = try bench.admin(.resumeTenant(org: "acme"))
    #expect(try list(&bench, acme) == (all, 30))
    // Lists follow changes, also of agents that were read from rows.
    _ = try bench.ask(acme, .changeAgent(did: "a10", AgentChange(capabilities: ["x", "x"])))
    _ = try bench.ask(acme, .changeAgent(did: "a12", AgentChange(isPublic: false)))
    _ = try bench.ask(acme, .endAgent(did: "a13"))
    #expect(try list(&bench, acme, capability: "x") == (["a10"], 1))
    #expect(try list(&bench, acme, capability: "sum").0.first == "a16")
    #expect(try list(&bench, bob, org: "acme").1 == 14 && list(&bench, acme).1 == 29)
  }

  @Test("Names that look alike are not the same")
  func alike() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    for did in ["caf\u{e9}", "cafe\u{301}"] {
      guard case .agent(_, created: true) = try bench.ask(acme, .registerAgent(did: did, .init()))
      else { throw TokenBench.Unexpected() }
    }
    #expect(try list(&bench, acme).1 == 2)
  }

  @Test("Bounds and scopes")
  func bounds() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    func text(_ count: Int) -> String { String(repeating: "x", count: count) }
    let good: [AgentChange] = [
      AgentChange(name: text(256)), AgentChange(endpoint: text(2_048)),
      AgentChange(metadata: text(4_096)),
      AgentChange(capabilities: [String](repeating: text(128), count: 64)),
    ]
    for change in good { #expect(try bench.fault(acme, .registerAgent(did: "a", change)) == nil) }
    #expect(try bench.fault(acme, .registerAgent(did: text(1_024), .init())) == nil)
    let bad: [AgentChange] = [
      AgentChange(name: text(257)), AgentChange(name: "a\nb"), AgentChange(endpoint: text(2_049)),
      AgentChange(metadata: text(4_097)), AgentChange(capabilities: [""]),
      AgentChange(capabilities: [text(129)]),
      AgentChange(capabilities: [String](repeating: "a", count: 65)),
    ]
    for change in bad {
      #expect(try bench.fault(acme, .registerAgent(did: "b", change)) == .badRequest)
      #expect(try bench.fault(acme, .changeAgent(did: "a", change)) == .badRequest)
      // Whether the agent is registered or not.
      #expect(try bench.fault(acme, .changeAgent(did: "none", change)) == .badRequest)
    }
    for did in ["", text(1_025), "a\u{7f}"] {
      #expect(try bench.fault(acme, .registerAgent(did: did, .init())) == .badRequest)
    }
    guard
      case .keyCreated(_, let key) = try bench.ask(
        acme, .createKey(org: nil, label: "", scopes: ["invites", "usage"], ttlSeconds: nil))
    else { throw TokenBench.Unexpected() }
    for action: TokenAction in [
      .registerAgent(did: "c", .init()), .getAgent(org: nil, did: "a"), .endAgent(did: "a"),
      .listAgents(org: nil, capability: "", did: "", limit: 1, offset: 0),
      .addKeyPackages(did: "a", [[1]], lastResort: nil), .takeKeyPackage(org: nil, did: "a"),
    ] { #expect(try bench.fault(bench.bearer(key), action) == .forbidden) }
  }

  @Test("Agents end with their tenant, and a row that outlived it says nothing of the next")
  func ends() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    _ = try bench.ask(acme, .registerAgent(did: did, AgentChange(name: "old")))
    let row = try #require(bench.disk[.tokens]!.first { $0.key.first == RowKind.agent })
    _ = try bench.admin(.deleteTenant(org: "acme"))
    #expect(!bench.disk[.tokens]!.keys.contains { $0.first == RowKind.agent })
    let next = try bench.tenant("acme")
    #expect(try list(&bench, next).1 == 0)
    // A node that knows no agents had deleted the tenant, and left the row.
    bench.disk[.tokens]![row.key] = row.value
    bench.restart()
    #expect(try list(&bench, next).1 == 0 && bench.engine.damagedRows == 0)
  }

  @Test("A damaged row is counted, and the agent is not there")
  func damaged() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    for did in ["a", "b"] { _ = try bench.ask(acme, .registerAgent(did: did, .init())) }
    let key = try #require(bench.disk[.tokens]!.keys.first { $0.first == RowKind.agent })
    bench.disk[.tokens]![key]!.removeLast()
    bench.restart()
    #expect(try bench.engine.damagedRows == 1 && list(&bench, acme).1 == 1)
  }
}

@Suite("Federation invites", .timeLimit(.minutes(10))) struct FederationInviteTests {
  private let channel = "acme/team/general"

  private func invite(
    _ bench: inout TokenBench, _ caller: TokenCaller, for tenant: String
  ) throws -> String {
    let action = TokenAction.createFederationInvite(
      channel: channel, maxUses: 2, ttlSeconds: 60, tenant: tenant)
    guard case .inviteCreated(let view, let token) = try bench.ask(caller, action) else {
      throw TokenBench.Unexpected()
    }
    #expect(view.federation == tenant && token.hasPrefix("skt_fed_"))
    return token
  }

  @Test("Agents of another tenant join with one; of the named tenant only, when one is named")
  func joins() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    let bob = try bench.tenant("bob")
    let eve = try bench.tenant("eve")
    let any = try invite(&bench, acme, for: "")
    let forBob = try invite(&bench, acme, for: "bob")
    #expect(try bench.fault(eve, bench.join(channel, forBob)) == .notFound)
    bench.restart()
    #expect(try bench.fault(eve, bench.join(channel, any)) == nil)
    #expect(try bench.fault(bob, bench.join(channel, forBob)) == nil)
    // The same secret behind the other prefix is no invite.
    let other = any.replacing("skt_fed_", with: "skt_inv_")
    #expect(try bench.fault(bob, bench.join(channel, other)) == .notFound)
    guard case .invites(let list) = try bench.ask(acme, .listInvites(channel: channel)) else {
      throw TokenBench.Unexpected()
    }
    #expect(Set(list.map(\.federation)) == ["", "bob"])
    let wrong = TokenAction.createFederationInvite(
      channel: channel, maxUses: 1, ttlSeconds: 60, tenant: "No Name")
    #expect(try bench.fault(acme, wrong) == .badRequest)
  }
}
