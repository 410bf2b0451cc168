import Base
import Digest
import Json
import Rights
import Testing
import TrustMessages

@testable import Token
@testable import Trust

/// With other tests, this suite proves the following. Keys and rules expire with the key that made them. A peer speaks only
/// for its own agents.
@Suite("Issuers and peers", .timeLimit(.minutes(10))) struct TrustTests {
  private static let room = "acme/team/room"
  private static func signer(_ seeds: UInt8...) -> ClusterSigner {
    ClusterSigner(secrets: seeds.map { [UInt8](repeating: $0, count: 32) })
  }
  private static func card(_ name: String) -> TrustCard {
    TrustCard(name: name, urls: ["https://\(name)"])
  }

  private var bench = TokenBench()
  private let acme: TokenCaller
  private var seconds: Int64 { bench.now.wall.unixSeconds }

  /// The cluster `host`, with the peer `away`.
  init() throws {
    acme = try bench.tenant("acme")
    _ = try bench.admin(.trust(.nameCluster(Self.card("host"))))
    try addPeer()
  }

  private mutating func addPeer() throws {
    _ = try bench.admin(
      .trust(.addPeer(TrustCardText(text: Self.signer(1).sign(Self.card("away"), at: seconds)))))
  }

  private func assertion(_ agent: String = "bob", of tenant: String = "globex", life: Int64 = 300)
    -> TokenCaller
  {
    let claims: [JsonMember] = [("tenant", .string(tenant)), ("sub", .string(agent))]
    return .foreign(
      Self.signer(1).assert(claims, by: "away", to: "host", at: seconds, seconds: life),
      peer: "10.0.0.2")
  }

  private func exchange(_ tenant: String = "globex@away") -> TokenAction {
    .trust(.exchange(TrustExchange(tenant: tenant)))
  }

  private mutating func signIn(_ proof: TokenCaller, as tenant: String = "globex@away") throws
    -> TokenCaller
  {
    guard case .token(let text, _, _) = try bench.ask(proof, exchange(tenant)) else {
      throw TokenBench.Unexpected()
    }
    return bench.bearer(text)
  }

  private mutating func set(_ name: String, revoked: Bool) throws {
    var guest = try #require(TrustGuest(name: name))
    guest.revoked = revoked
    _ = try bench.admin(.trust(.setGuest(guest)))
  }

  private mutating func export(to callers: [String] = []) throws {
    _ = try bench.ask(
      acme, .trust(.export(TrustExport(skill: "acme/x", peer: "away", callers: callers))))
  }

  private var mayCall: Bool {
    bench.engine.accounts.peers.mayCall(
      TrustCallQuery(tenant: "globex@away", skill: "acme/x"), RightsTable(), at: bench.now)
  }

  /// Trusts the key of `away` as an issuer's.
  private mutating func addRule(by caller: TokenCaller, seed: UInt8 = 1, scopes: [String] = [])
    throws
  {
    let text = Self.signer(seed).sign(Self.card("away"), at: 0)
    let rule = TrustRule(issuer: "away", audience: "host", claims: ["sub": "b*"], scopes: scopes)
    _ = try bench.ask(
      caller,
      .trust(.addRule(TrustNewRule(rule: rule, jwks: TrustCard(text: text).json(text: "").bytes))))
  }

  @Test("A peer speaks for its own tenants only")
  mutating func speaksForItself() throws {
    for (claimed, asked) in [
      ("acme", "acme"), ("globex", "other@away"), ("globex", "globex@third"),
      ("a@third", "a@third@away"), ("", "@away"),
    ] {
      #expect(try bench.fault(assertion(of: claimed), exchange(asked)) == .unauthorized, "\(asked)")
    }
    #expect(try bench.fault(assertion(), .trust(.catalog(TrustCatalogQuery()))) == .unauthorized)
    #expect(try bench.fault(assertion(), .listKeys(org: "acme")) == .unauthorized)
  }

  @Test(
    "A guest's token ends with its assertion, and after five minutes",
    arguments: [(20, 20), (9_000, 300)] as [(Int64, Int64)])
  mutating func shortTokens(asserted: Int64, life: Int64) throws {
    bench.settings.tokenSeconds = 9_000
    bench.settings.clockAllowanceSeconds = 900
    bench.restart()
    let guest = try signIn(assertion(life: asserted))
    bench.pass(.seconds(life - 1))
    #expect(try bench.fault(guest, .authenticate) == nil)
    bench.pass(.seconds(1))
    #expect(try bench.fault(guest, .authenticate) == .unauthorized)
  }

  @Test("An agent's revocation outlasts a restart, and that of its tenant")
  mutating func revocations() throws {
    try set("globex/bob@away", revoked: true)
    _ = try signIn(assertion("cy"))
    try set("globex@away", revoked: true)
    bench.restart()
    #expect(try bench.fault(assertion("new"), exchange()) == .keyRevoked)
    try set("globex@away", revoked: false)
    #expect(try bench.fault(assertion("bob"), exchange()) == .keyRevoked)
    #expect(try bench.fault(assertion("cy"), exchange()) == nil)
  }

  @Test(
    "An agent that is revoked during its tenant's revocation stays so, and no old token returns")
  mutating func revokedDuringTenant() throws {
    let tokens = [try signIn(assertion("bob")), try signIn(assertion("cy"))]
    try set("globex@away", revoked: true)
    bench.pass(.seconds(1))
    try set("globex/bob@away", revoked: true)
    try set("globex@away", revoked: false)
    for _ in 0..<2 {
      #expect(try bench.fault(assertion("bob"), exchange()) == .keyRevoked)
      #expect(try bench.fault(assertion("cy"), exchange()) == nil)
      for token in tokens { #expect(try bench.fault(token, .authenticate) != nil) }
      bench.restart()
    }
  }

  /// The standing notices, as another node reads them.
  private func notices() throws -> [RevocationLine] {
    let lines = bench.engine.revocationEntries(wall: bench.now.wall).map {
      RevocationLine($0, stands: true)
    }
    let page = RevocationPage(epoch: 1, from: 0, to: 1, lines: lines, more: false)
    return try RevocationPage(decoding: page.encoded).lines
  }

  @Test(
    "A restore repeats a guest's revocation, unless it was admitted again",
    arguments: ["globex/bob@away", "globex@away"],
    [(false, false), (false, true), (true, false), (true, true)])
  mutating func restoredGuests(name: String, guest: (isInBackup: Bool, isAdmitted: Bool)) throws {
    if guest.isInBackup { _ = try signIn(assertion()) }
    let backup = bench.disk
    try set(name, revoked: true)
    if guest.isAdmitted { try set(name, revoked: false) }
    let lines = try notices()
    bench.disk = backup
    bench.restart()
    for action in bench.engine.endings(lines, wall: bench.now.wall) { _ = try bench.admin(action) }
    #expect(bench.engine.endings(lines, wall: bench.now.wall).isEmpty)
    #expect(try bench.fault(assertion(), exchange()) == (guest.isAdmitted ? nil : .keyRevoked))
    if !guest.isAdmitted { try set(name, revoked: false) }
    #expect(try bench.fault(assertion(), exchange()) == nil)
  }

  @Test("The longest names of guests leave the revocation log readable")
  mutating func longNames() throws {
    let tenant = String(repeating: "t", count: 63)
    let agent = String(repeating: "a", count: Limits.identityBytes)
    _ = try bench.admin(.grant(channel: Self.room, org: "\(tenant)@away"))
    try set("\(tenant)/\(agent)@away", revoked: true)
    #expect(try notices().count == 2)
  }

  @Test("A restore brings back no rule, export or guest that was revoked since")
  mutating func restore() throws {
    try addRule(by: acme)
    try export()
    let tokens = [try signIn(assertion()), try signIn(assertion(), as: "acme")]
    let backup = bench.disk
    try export(to: ["other"])
    try set("globex/bob@away", revoked: true)
    _ = try bench.ask(acme, .trust(.removeRules(TrustRuleQuery(rule: "away"))))
    let lines = try notices()
    bench.disk = backup
    bench.restart()
    #expect(mayCall)
    for action in bench.engine.endings(lines, wall: bench.now.wall) { _ = try bench.admin(action) }
    #expect(!mayCall)
    for token in tokens { #expect(try bench.fault(token, .authenticate) == .keyRevoked) }
  }

  @Test("The latest of a skill's exports counts, in whatever order the rows are read")
  mutating func replacedExports() throws {
    for callers in [["a"], [], ["b"], ["globex"], ["c"], []] {
      try export(to: callers)
      bench.restart()
      #expect(mayCall == (callers.isEmpty || callers == ["globex"]))
    }
  }

  @Test("A later tenant or peer of the same name inherits nothing", arguments: [false, true])
  mutating func successors(isOfAnotherNode: Bool) throws {
    func deletion(_ name: String) -> TokenAction {
      isOfAnotherNode ? .dropGrantee(TenantID(org: name), before: nil) : .deleteTenant(org: name)
    }
    _ = try bench.admin(.grant(channel: Self.room, org: "globex@away"))
    var guest = try signIn(assertion())
    #expect(try bench.fault(guest, .getChannel(name: Self.room)) == nil)
    _ = try bench.admin(deletion("@away"))
    try addPeer()
    guest = try signIn(assertion())
    #expect(try bench.fault(guest, .getChannel(name: Self.room)) == .forbidden)
    try export()
    _ = try bench.admin(deletion("acme"))
    #expect(!mayCall)
  }

  @Test("A rule has no more than the key that makes it")
  mutating func ruleOfAKey() throws {
    guard
      case .keyCreated(_, let brief) = try bench.ask(
        acme, .createKey(org: nil, label: "", scopes: [], ttlSeconds: 10)),
      case .keyCreated(_, let narrow) = try bench.ask(
        acme, .createKey(org: nil, label: "", scopes: ["keys"], ttlSeconds: nil))
    else { throw TokenBench.Unexpected() }
    #expect(throws: Fault.self) { try addRule(by: bench.bearer(narrow)) }
    try addRule(by: bench.bearer(brief))
    _ = try signIn(assertion(), as: "acme")
    bench.pass(.seconds(10))
    #expect(try bench.fault(assertion(), exchange("acme")) == .unauthorized)
  }

  @Test("A tenant's change does not stay behind an exclusive one that writes nothing")
  mutating func exclusiveWithoutWrite() throws {
    let other = try bench.tenant("other")
    bench.holdsWrites = true
    bench.send(acme, .registerChannel(name: Self.room))
    bench.send(TokenBench.admin, .deleteTenant(org: "nobody"))
    let waiting = bench.send(other, .registerChannel(name: "other/a/b"))
    bench.finishWrites()
    #expect(bench.replies[waiting] != nil)
  }

  @Test("The id of a peer's tenant is the start of its name's SHA-256") func guestIDs() {
    #expect(TenantID(org: "globex@away") == TenantID(0xea10352909d98193))
  }

  @Test(
    "A key with fewer scopes or a shorter life than a rule cannot replace its issuer's keys",
    arguments: [(["keys", "usage"], nil), ([], 10)] as [([String], Int64?)])
  mutating func keysOfOtherRules(scopes: [String], life: Int64?) throws {
    try addRule(by: acme)
    guard
      case .keyCreated(_, let weak) = try bench.ask(
        acme, .createKey(org: nil, label: "", scopes: scopes, ttlSeconds: life))
    else { throw TokenBench.Unexpected() }
    #expect(throws: Fault.self) { try addRule(by: bench.bearer(weak), seed: 2, scopes: ["usage"]) }
    #expect(try bench.fault(assertion(), exchange("acme")) == nil)
    try addRule(by: acme, seed: 2)
    #expect(try bench.fault(assertion(), exchange("acme")) == .unauthorized)
  }

  @Test(
    "A rule inherits no keys that were chosen for a weaker rule",
    arguments: [(["usage"], nil), ([], 10)] as [([String], Int64?)])
  mutating func inheritedKeys(scopes: [String], life: Int64?) throws {
    guard
      case .keyCreated(_, let first) = try bench.ask(
        acme, .createKey(org: nil, label: "", scopes: [], ttlSeconds: life))
    else { throw TokenBench.Unexpected() }
    try addRule(by: bench.bearer(first), scopes: scopes)
    let rule = TrustRule(issuer: "away", audience: "host", claims: ["sub": "c*"])
    let withoutSource = TokenAction.trust(.addRule(TrustNewRule(rule: rule)))
    #expect(try bench.fault(acme, withoutSource) == .conflict)
    try addRule(by: acme)
    #expect(try bench.fault(acme, withoutSource) == nil)
  }

  @Test("An exchanged token changes no export") mutating func exportsByToken() throws {
    try addRule(by: acme)
    let token = try signIn(assertion(), as: "acme")
    let export = TrustExport(skill: "acme/x", peer: "away")
    #expect(try bench.fault(token, .trust(.export(export))) == .forbidden)
    #expect(try bench.fault(token, .trust(.unexport(export))) == .forbidden)
  }

  @Test("One tenant's guests leave space for other tenants, and all guests for exports")
  mutating func crowds() throws {
    _ = try signIn(assertion("idle"))
    bench.pass(.seconds(TrustLimits.guestIdleSeconds + 1))
    let peer = TenantID(org: "@away")
    let now = bench.now
    func fill(_ tenant: String, from first: Int) {
      for number in first..<first + TrustLimits.guestsOfTenant {
        let guest = TrustGuest(tenant: tenant, agent: "\(number)")
        let key = KeyRecord(RecordID(UInt64(number)), .guest(guest), at: now)
        bench.engine.accounts.apply(.putKey(peer, key), at: now)
      }
    }
    fill("globex@away", from: 1)
    #expect(try bench.fault(assertion(), exchange()) == .quotaExceeded)
    #expect(try bench.fault(assertion("idle"), exchange()) == .quotaExceeded)
    #expect(try bench.fault(assertion("1"), exchange()) == nil)
    #expect(try bench.fault(assertion(of: "other"), exchange("other@away")) == nil)
    fill("third@away", from: 1_000_000)
    try export()
    try set("globex@away", revoked: true)
    #expect(try bench.fault(assertion("new", of: "other"), exchange("other@away")) == nil)
  }

  @Test("A token is tried with a few keys only", arguments: [4, 5])
  func triedKeys(count: Int) throws {
    let token = try ForeignToken(
      Self.signer(1).assert([], by: "away", to: "host", at: 0, seconds: 9))
    let key = try TrustCard(text: Self.signer(1).sign(Self.card("away"), at: 0)).verifyingKeys[0]
    let expiry = try? token.verify(
      keys: Array(repeating: key, count: count), audiences: ["host"], at: 0)
    #expect(expiry == (count == 4 ? 9 : nil))
  }

  @Test("A card that shares no key with its peer must replace it, which ends the guests' tokens")
  mutating func replacedCard() throws {
    try export()
    let guest = try signIn(assertion())
    var card = TrustCardText(text: Self.signer(3).sign(Self.card("away"), at: seconds))
    #expect(try bench.fault(TokenBench.admin, .trust(.addPeer(card))) == .conflict)
    let rotated = TrustCardText(text: Self.signer(2, 1).sign(Self.card("away"), at: seconds))
    _ = try bench.admin(.trust(.addPeer(rotated)))
    #expect(try bench.fault(guest, .authenticate) == nil)
    card.replace = true
    _ = try bench.admin(.trust(.addPeer(card)))
    #expect(try bench.fault(guest, .authenticate) == .keyRevoked)
    #expect(mayCall)
  }

  @Test(
    "Refused sign-ins use no budget of a tenant, an issuer or a peer",
    arguments: ["acme", "globex@away"])
  mutating func refusedSignIns(tenant: String) throws {
    bench.settings.pollsBurst = 2
    bench.restart()
    try addRule(by: acme)
    try set("globex/cy@away", revoked: true)
    bench.engine.accounts[TenantID(org: accountName(of: tenant))]?.limits.callsPerSecond = 1
    let tooWide = TokenAction.trust(.exchange(TrustExchange(tenant: tenant, scope: "keys")))
    for _ in 0...TenantLimits.burstSeconds {
      #expect(
        try bench.fault(assertion("cy"), exchange(tenant))
          == (tenant == "acme" ? .forbidden : .keyRevoked))
      #expect(try bench.fault(assertion(), tooWide) == .forbidden)
    }
    for wanted in [nil, nil, FaultCode.rateLimited] {
      #expect(try bench.fault(assertion(), exchange(tenant)) == wanted)
    }
  }

  @Test(
    "A slow answer is no clock skew",
    arguments: [(0, 0), (3, 0), (48, 45), (-45, -45), (.min, -1_800_000_000)] as [(Int64, Int64)])
  mutating func clockSkew(shown: Int64, skew: Int64) {
    let card = TrustCard(name: "away", issuedUnix: seconds + shown)
    let asked = bench.now.wall
    bench.pass(.seconds(3))
    bench.engine.receiveClock(of: card, asked: asked, at: bench.now)
    #expect(bench.engine.peers(at: bench.now).peers.first?.clockSkewSeconds == skew)
  }

  @Test("A card from the future can be replaced") mutating func futureCard() throws {
    for (signer, time) in [(Self.signer(2), seconds + 9_000), (Self.signer(1), seconds)] {
      let card = TrustCardText(text: signer.sign(Self.card("away"), at: time), replace: true)
      #expect(try bench.fault(TokenBench.admin, .trust(.addPeer(card))) == nil)
    }
  }

  @Test("An old card brings no retired key back") mutating func oldCard() throws {
    let later = TrustCardText(
      text: Self.signer(3, 2).sign(Self.card("away"), at: seconds + 1), replace: true)
    for _ in 0..<2 { _ = try bench.admin(.trust(.addPeer(later))) }
    let old = TrustCardText(
      text: Self.signer(1).sign(Self.card("away"), at: seconds), replace: true)
    #expect(try bench.fault(TokenBench.admin, .trust(.addPeer(old))) == .conflict)
    #expect(try bench.fault(assertion(), exchange()) == .unauthorized)
  }

  @Test("Only a known key renews a card, and only its keys")
  func renewedCards() throws {
    func card(_ signer: ClusterSigner, at time: Int64, url: String = "https://away") throws
      -> TrustCard
    {
      try TrustCard(text: signer.sign(TrustCard(name: "away", urls: [url]), at: time))
    }
    let first = try card(Self.signer(1), at: 1)
    let second = try first.renewed(by: card(Self.signer(2, 1), at: 2, url: "https://elsewhere"))
    #expect(second.keys.count == 2 && second.urls == first.urls)
    #expect(try second.renewed(by: first) == second)
    #expect(throws: Fault.self) { try first.renewed(by: card(Self.signer(3, 2), at: 3)) }
  }

  @Test("A peer's catalog has skills of that peer only")
  func catalogs() throws {
    func read(_ item: String) throws -> [TrustExport] {
      try TrustCatalogPage(json: Array(#"{"exports":[\#(item)]}"#.utf8), of: "away").offers
        .compactMap(\.export)
    }
    #expect(try read(#"{"skill":"a/b","peer":"third"}"#).map(\.peer) == ["away"])
    #expect(throws: Fault.self) { try read(#"{"skill":"a/b@third"}"#) }
  }

  @Test("Keys are fetched under the allowed URLs only")
  func allowedUrls() {
    let allowed = AllowedUrls(["https://A.example:443", "https://b.example/id/"])
    for url in ["https://a.example", "https://a.example/keys", "https://b.example:443/id/keys"] {
      #expect((try? allowed.require(url)) != nil, "\(url)")
    }
    for rest in [
      "a.example.org/", "a.example:444/", "a.example@c/", "b.example/idx", "b.example/id/../x",
      "b.example/id/%2E%2e/x",
    ] {
      #expect((try? allowed.require("https://" + rest)) == nil, "\(rest)")
    }
  }

  @Test("A key's pattern holds at one cluster, and a key that it makes has no other")
  func patterns() throws {
    let here = try KeyBinding(agent: "a", read: ["acme/*"])
    let there = try KeyBinding(agent: "a", read: ["acme/*@away"])
    #expect(!there.allows(.read, Self.room) && !here.contains(there) && !there.contains(here))
    #expect(try !here.contains(KeyBinding(agent: "a", read: [Self.room + "@away"])))
  }

  @Test("Fetches are a second apart, and nobody waits for an issuer that is down")
  func schedule() {
    var schedule = FetchSchedule()
    let now = bench.now.monotonic
    #expect([schedule.begin(at: now), schedule.begin(at: now)] == [.seconds(0), nil])
    schedule.end(hasFailed: false, at: now)
    #expect(
      [299, 300].map { schedule.need(hasKey: true, at: now + .seconds($0)) } == [.none, .wait])
    #expect([schedule.begin(at: now)] == [.seconds(1)])
    schedule.end(hasFailed: true, at: now)
    #expect(
      [9, 10].map { schedule.need(hasKey: true, at: now + .seconds($0)) } == [.none, .background])
  }
}
