import Base
import Digest
import Json
import Testing
import Trust
import TrustMessages

@testable import Token

@Suite("Removals that a restore has lost", .timeLimit(.minutes(10))) struct RemovalTests {
  private static let room = "acme/team/room"

  private var bench = TokenBench()
  private let acme: TokenCaller
  private let guest: TokenCaller
  /// What the other nodes remember.
  private var history: [RevocationLine] = []

  init() throws {
    acme = try bench.tenant("acme")
    guest = try bench.tenant("guest")
    _ = try bench.card("host")
  }

  /// Loads a backup, and returns the number of actions that reapply the history.
  @discardableResult
  private mutating func restore(_ backup: TokenBench) throws -> Int {
    for case .keyEnded(let tenant, let id, let name) in bench.effects {
      history.append(RevocationLine(.keyEnded(tenant, id, guest: name), stands: true))
    }
    bench.disk = backup.disk
    bench.restart()
    #expect(bench.engine.damagedRows == 0)
    let actions = bench.engine.endings(history, wall: bench.now.wall)
    for action in actions { _ = try bench.admin(action) }
    #expect(bench.engine.endings(history, wall: bench.now.wall).isEmpty)
    return actions.count
  }

  private func card(_ seeds: [UInt8]) -> String {
    ClusterSigner(secrets: seeds.map { [$0] }).sign(
      TrustCard(name: "away", urls: ["https://away"]), at: bench.now.wall.unixSeconds)
  }

  @Test("An invite stays revoked, also with its channel", arguments: [false, true])
  mutating func invites(withChannel: Bool) throws {
    let revoked = try bench.invite(acme, Self.room)
    let other = try bench.invite(acme, "acme/team/other")
    let backup = bench
    let id = try #require(Credential(invite: revoked)).address.description
    _ = try bench.ask(acme, withChannel ? .endChannel(name: Self.room) : .revokeInvite(id: id))
    try restore(backup)
    #expect(try bench.fault(guest, bench.join(Self.room, revoked)) == .notFound)
    #expect(try bench.fault(guest, bench.join("acme/team/other", other)) == nil)
  }

  @Test("An agent stays out of its grant, unless the backup has its return")
  mutating func grantAgents() throws {
    func grant(_ agent: String) -> TokenAction {
      .grantAgent(channel: Self.room, org: "guest", agent: agent, isAdmin: false)
    }
    for agent in ["al", "bob"] { _ = try bench.ask(acme, grant(agent)) }
    let before = bench
    _ = try bench.ask(acme, .revokeAgent(channel: Self.room, org: "guest", agent: "bob"))
    _ = try bench.ask(acme, grant("bob"))
    let after = bench
    for (backup, wanted) in [(before, ["al"]), (after, ["al", "bob"])] {
      try restore(backup)
      guard case .grants(let list) = try bench.ask(acme, .listGrants(channel: Self.room)) else {
        throw TokenBench.Unexpected()
      }
      #expect(list.first?.agents == wanted)
    }
  }

  @Test("An agent stays deregistered, unless the backup has its next registration")
  mutating func registeredAgents() throws {
    _ = try bench.ask(acme, .registerAgent(did: "bob", AgentChange()))
    let before = bench
    _ = try bench.ask(acme, .endAgent(did: "bob"))
    _ = try bench.ask(acme, .registerAgent(did: "bob", AgentChange()))
    let after = bench
    try restore(before)
    #expect(try bench.fault(acme, .getAgent(org: nil, did: "bob")) == .notFound)
    #expect(try restore(after) == 0)
  }

  private mutating func setIssuerKeys(_ seeds: UInt8...) throws {
    let rule = TrustRule(issuer: "https://id", audience: "host", claims: ["sub": "bob"])
    let jwks = try TrustCard(text: card(seeds)).json(text: "").bytes
    _ = try bench.ask(acme, .trust(.addRule(TrustNewRule(rule: rule, jwks: jwks))))
  }

  private mutating func issuerAccepts(_ seed: UInt8) throws -> Bool {
    let token = ClusterSigner(secrets: [[seed]]).assert(
      [("sub", .string("bob"))], by: "https://id", to: "host", at: bench.now.wall.unixSeconds,
      seconds: 60)
    let exchange = TokenAction.trust(.exchange(TrustExchange(tenant: "acme")))
    return try bench.fault(.foreign(token, peer: "10.0.0.2"), exchange) == nil
  }

  @Test("An issuer's replaced key signs nobody in, and the operator's next keys stay")
  mutating func issuerKeys() throws {
    try setIssuerKeys(1)
    let backup = bench
    try setIssuerKeys(1, 2)
    #expect(try restore(backup) == 0, "no key was replaced")
    #expect(try issuerAccepts(1))
    try setIssuerKeys(2)
    try setIssuerKeys(3)
    try restore(backup)
    #expect(try !issuerAccepts(1))
    try setIssuerKeys(3)
    #expect(try restore(bench) == 0)
    #expect(try issuerAccepts(3))
  }

  @Test("A peer's card loses the keys that were rotated out or replaced", arguments: [false, true])
  mutating func cardKeys(isReplaced: Bool) throws {
    _ = try bench.admin(.trust(.addPeer(TrustCardText(text: card([2, 1])))))
    let backup = bench
    let next = TrustCardText(text: card(isReplaced ? [9] : [3, 2]), replace: true)
    _ = try bench.admin(.trust(isReplaced ? .addPeer(next) : .renewCard(next)))
    try restore(backup)
    let left = isReplaced ? [] : try TrustCard(text: card([2])).keys
    #expect(try bench.engine.accounts.peers.peer("away").card.keys == left)
    _ = try bench.admin(.trust(.addPeer(next)))
    #expect(try restore(bench) == 0)
  }

  @Test("Tombstones stay within the tenant's keys, and are not listed") mutating func bounded()
    throws
  {
    for index in 0..<Limits.keysPerTenant + 5 {
      _ = try bench.ask(
        acme, .grantAgent(channel: Self.room, org: "guest", agent: "a\(index)", isAdmin: false))
      _ = try bench.ask(acme, .revokeAgent(channel: Self.room, org: "guest", agent: "a\(index)"))
      bench.effects = []
    }
    #expect(bench.engine.accounts[TenantID(org: "acme")]?.keys.count == Limits.keysPerTenant)
    _ = try bench.ask(acme, .createKey(org: nil, label: "", scopes: [], ttlSeconds: nil))
    guard case .keys(let keys) = try bench.ask(acme, .listKeys(org: nil)) else {
      throw TokenBench.Unexpected()
    }
    #expect(keys.count == 2)
  }
}
