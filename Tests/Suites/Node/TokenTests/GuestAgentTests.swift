import Base
import Digest
import Testing

@testable import Token

@Suite("Grants for one agent", .timeLimit(.minutes(10))) struct GuestAgentTests {
  private let name = "acme/team/room"
  private var bench = TokenBench()
  private let acme: TokenCaller
  private let guest: TokenCaller

  init() throws {
    acme = try bench.tenant("acme")
    guest = try bench.tenant("guest")
  }

  private func put(_ agent: String, admin: Bool = false, org: String = "guest") -> TokenAction {
    .grantAgent(channel: name, org: org, agent: agent, isAdmin: admin)
  }

  private func delete(_ agent: String) -> TokenAction {
    .revokeAgent(channel: name, org: "guest", agent: agent)
  }

  private mutating func grant() throws -> GrantView? {
    guard case .grants(let list) = try bench.ask(acme, .listGrants(channel: name)) else {
      throw TokenBench.Unexpected()
    }
    return list.first { $0.org == "guest" }
  }

  private mutating func request(_ agent: String, by caller: TokenCaller? = nil) throws -> String {
    try bench.joined(caller ?? guest, name, bench.invite(acme, name), identity: agent)
  }

  private var revocations: Int {
    bench.effects.count { if case .grantRevoked = $0 { true } else { false } }
  }

  @Test("A tenant's grant ends with its last agent, granted or admitted")
  mutating func life() throws {
    for _ in 0..<2 { _ = try bench.ask(acme, put("\u{e9}")) }
    let ids = [try request("bob"), try request("eve")]
    _ = try bench.ask(acme, .putWelcomes(requests: ids, welcome: [1]))
    bench.restart()
    #expect(try grant()?.agents == ["\u{e9}", "bob", "eve"] && bench.engine.damagedRows == 0)
    #expect(try bench.fault(acme, delete("e\u{301}")) == .notFound, "names are bytes")
    for agent in ["\u{e9}", "bob"] { _ = try bench.ask(acme, delete(agent)) }
    #expect(try bench.fault(guest, .getChannel(name: name)) == nil && revocations == 0)
    _ = try bench.ask(acme, delete("eve"))
    #expect(try bench.fault(guest, .getChannel(name: name)) == .forbidden && revocations == 1)
    #expect(try bench.fault(acme, delete("eve")) == .notFound)
    #expect(!bench.disk[.tokens]!.keys.contains { $0.first == RowKind.grant })
  }

  @Test("Only the channel's tenant grants, and only to a tenant that exists")
  mutating func refusals() throws {
    _ = try bench.ask(acme, put("bob", admin: true))
    #expect(try bench.fault(guest, put("eve")) == .forbidden)
    #expect(try bench.fault(guest, delete("bob")) == .forbidden)
    #expect(try bench.fault(acme, put("bob", org: "nobody")) == .notFound)
    #expect(try bench.fault(acme, put("bob", org: "acme")) == .badRequest)
    let long = String(repeating: "x", count: Limits.identityBytes)
    #expect(try bench.fault(acme, put(long + "x")) == .badRequest)
    let faults = try (100..<400).map { try bench.fault(acme, put("\($0)" + long.dropFirst(3))) }
    #expect(faults.firstIndex(of: .conflict) == 255)
  }

  @Test("A grant without a record of agents outlasts those that are named later")
  mutating func unrecorded() throws {
    _ = try bench.ask(acme, .putWelcome(request: request("bob"), welcome: [1]))
    // As the released version stores it.
    bench.disk[.tokens] = bench.disk[.tokens]!.filter {
      !($0.key.first == RowKind.grant && $0.key.count == 34)
    }
    bench.restart()
    #expect(try bench.fault(acme, delete("bob")) == .notFound)
    _ = try bench.ask(acme, put("eve"))
    _ = try bench.ask(acme, delete("eve"))
    #expect(try grant()?.isTenantWide == true && revocations == 0)
  }

  @Test("A waiting request keeps the grant after the last agent, until it expires")
  mutating func waiting() throws {
    _ = try bench.ask(acme, put("bob"))
    _ = try request("eve")
    _ = try bench.ask(acme, delete("bob"))
    #expect(try grant()?.agents == [])
    bench.live(seconds: Limits.pendingExpirySeconds + 1)
    #expect(try grant() == nil)
  }

  @Test("A request shows its tenant and its invite, also after a restart")
  mutating func details() throws {
    let made = try bench.ask(acme, .createInvite(channel: name, maxUses: 2, ttlSeconds: 60))
    guard case .inviteCreated(let invite, let token) = made else { throw TokenBench.Unexpected() }
    _ = try bench.joined(guest, name, token)
    bench.restart()
    let found = try bench.poll(acme, name)
    #expect(found.map(\.org) == ["guest"] && found.map(\.invite) == [invite.id])
  }

  @Test("A refusal ends the joiner's wait with its reason, and the grant that the request brought")
  mutating func refused() throws {
    let id = try request("eve")
    let wait = bench.send(guest, .awaitWelcome(request: id, seconds: 30))
    #expect(try bench.fault(guest, .refuseJoin(request: id, reason: "no")) == .notFound)
    for bad in ["", "a\nb", String(repeating: "x", count: 257)] {
      #expect(try bench.fault(acme, .refuseJoin(request: id, reason: bad)) == .badRequest)
    }
    for _ in 0..<2 { _ = try bench.ask(acme, .refuseJoin(request: id, reason: "no proof")) }
    let refusal = Fault(.forbidden, "the join request was refused: no proof")
    #expect(throws: refusal) { try bench.replies[wait]?.get() }
    #expect(try grant() == nil && revocations == 1)
    bench.restart()
    #expect(throws: refusal) { try bench.welcome(guest, id) }
    #expect(try bench.fault(acme, .putWelcome(request: id, welcome: [1])) == .conflict)
    _ = try bench.ask(acme, put("bob"))
    _ = try bench.ask(acme, .refuseJoin(request: request("eve"), reason: "no"))
    #expect(try grant()?.agents == ["bob"])
  }

  @Test("A guest admits joiners only while its grant names an admin, and only to that channel")
  mutating func guestAdmin() throws {
    let third = try bench.tenant("third")
    _ = try bench.ask(acme, put("bob"))
    let one = try request("t1", by: third)
    let two = try request("t2", by: third)
    let other = try bench.joined(third, name + "2", bench.invite(acme, name + "2"))
    #expect(try bench.poll(guest, name).isEmpty)
    #expect(try bench.fault(guest, .putWelcome(request: one, welcome: [1])) == .notFound)
    _ = try bench.ask(acme, put("bob", admin: true))
    #expect(try bench.poll(guest, name).count == 1)
    let stored = try bench.ask(guest, .putWelcomes(requests: [other, one], welcome: [1]))
    #expect("\(stored)" == "\(TokenReply.welcomesStored(ids: [one]))")
    #expect(try bench.welcome(third, one).0 == .completed)
    let invite = TokenAction.createInvite(channel: name, maxUses: 1, ttlSeconds: 9)
    #expect(try bench.fault(guest, invite) == .forbidden)
    _ = try bench.ask(acme, put("bob"))
    #expect(try bench.fault(guest, .refuseJoin(request: two, reason: "no")) == .notFound)
  }
}
