import Base
import Digest
import Json
import TestKit
import Testing
import Trust
import TrustMessages

@testable import Token

@Suite("Removals that a restore has lost", .timeLimit(.minutes(10))) struct RemovalTests {
  private static let room = "acme/team/room"

  private var bench = TokenBench()
  private let acme: TokenCaller
  private let guest: TokenCaller
  /// The revocations that the other nodes remember.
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
    // Another node's answer asks for the same.
    let logged = bench.effects.count
    for action in actions { _ = try bench.fault(TokenBench.admin, action) }
    #expect(
      bench.effects.dropFirst(logged).allSatisfy { if case .keyEnded = $0 { false } else { true } })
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
    for agent in ["al", "bob"] { try grant(agent) }
    let before = bench
    try revoke("bob")
    try grant("bob")
    let after = bench
    for (backup, wanted) in [(before, ["al"]), (after, ["al", "bob"])] {
      try restore(backup)
      #expect(try grantedAgents() == Set(wanted))
    }
  }

  private mutating func grant(_ agent: String) throws {
    _ = try bench.ask(
      acme, .grantAgent(channel: Self.room, org: "guest", agent: agent, isAdmin: false))
  }

  private mutating func revoke(_ agent: String) throws {
    _ = try bench.ask(acme, .revokeAgent(channel: Self.room, org: "guest", agent: agent))
  }

  private mutating func grantedAgents() throws -> Set<String> {
    guard case .grants(let list) = try bench.ask(acme, .listGrants(channel: Self.room)) else {
      throw TokenBench.Unexpected()
    }
    return Set(list.first?.agents ?? [])
  }

  @Test(
    "A restore keeps exactly the agents of its backup that nobody has removed since",
    arguments: 1...40 as ClosedRange<UInt64>)
  mutating func anyHistory(seed: UInt64) throws {
    var random = SimRandom(seed: seed)
    try grant("al")
    var backup = bench
    var backedUp: Set<String> = ["al"]
    var removed: Set<String> = []
    for _ in 0..<40 {
      bench.pass(.seconds(1))
      let agent = random.pick(["al", "bob", "cy"])
      let present = try grantedAgents()
      switch random.below(10) {
      case 0:
        backup = bench
        backedUp = present
        removed = []
      case 1:
        try restore(backup)
        #expect(try grantedAgents() == backedUp.subtracting(removed))
      case 2 where !present.isEmpty:
        _ = try bench.ask(acme, .revokeGrant(channel: Self.room, org: "guest"))
        removed.formUnion(present)
      case 3..<6 where present.contains(agent):
        try revoke(agent)
        removed.insert(agent)
      default: try grant(agent)
      }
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

  /// Fills the account with tombstones, as a restore would.
  private mutating func fillTombstones(of account: String) throws {
    let space = try #require(bench.engine.accounts[TenantID(org: account)]).tombstoneSpace
    let ids = (0..<UInt64(space)).map { UInt64.max - $0 }
    _ = try bench.admin(.trust(.removeAgain(TrustRemoval(account: account, tombstones: ids))))
    bench.pass(.seconds(1))
    bench.effects = []
  }

  @Test("Tombstones have their own bound, and are not listed") mutating func bounded() throws {
    try fillTombstones(of: "acme")
    try grant("al")
    try revoke("al")
    _ = try bench.ask(acme, .createKey(org: nil, label: "", scopes: [], ttlSeconds: nil))
    #expect(bench.engine.accounts[TenantID(org: "acme")]?.keys.count == TrustLimits.tombstones + 2)
    guard case .keys(let keys) = try bench.ask(acme, .listKeys(org: nil)) else {
      throw TokenBench.Unexpected()
    }
    #expect(keys.count == 2)
  }

  @Test("Other removals do not cost an issuer its keys") mutating func crowdedIssuer() throws {
    try setIssuerKeys(1)
    try setIssuerKeys(2)
    try restore(bench)
    bench.pass(.seconds(1))
    try fillTombstones(of: "acme")
    try grant("al")
    try revoke("al")
    try restore(bench)
    #expect(try issuerAccepts(2))
  }

  @Test("A peer that rotates without end adds no more to the history")
  mutating func endlessRotation() throws {
    _ = try bench.admin(.trust(.addPeer(TrustCardText(text: card([2, 1])))))
    try fillTombstones(of: "@away")
    _ = try bench.admin(.trust(.renewCard(TrustCardText(text: card([3, 2])))))
    let keys = try TrustCard(text: card([3, 2])).keys
    #expect(try bench.engine.accounts.peers.peer("away").card.keys == keys)
    #expect(!bench.effects.contains { if case .keyEnded = $0 { true } else { false } })
  }
}
