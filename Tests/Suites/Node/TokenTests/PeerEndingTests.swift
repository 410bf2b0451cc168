import Base
import Digest
import Json
import Rights
import Testing
import Trust
import TrustMessages

@testable import Token

/// The peers `host` and `away`. Tenants of `away` are on another node than its peers' accounts.
///
/// With other tests, this suite proves the following. Guests' tokens and exports expire with their keys. A peer's recreated
/// tenant inherits no access.
@Suite("What a credential creates at peers ends with it", .timeLimit(.minutes(10)))
struct PeerEndingTests {
  private static let room = "acme/team/room"
  private static let exchange = TokenAction.trust(.exchange(TrustExchange(tenant: "globex@away")))

  private var host = TokenBench()
  private var away = TokenBench()
  private var tenants = TokenBench()
  private let acme: TokenCaller
  private var globex: TokenCaller

  init() throws {
    acme = try host.tenant("acme")
    globex = try tenants.tenant("globex")
    let cards = try [host.card("host"), away.card("away")]
    _ = try host.admin(.trust(.addPeer(cards[1])))
    _ = try away.admin(.trust(.addPeer(cards[0])))
  }

  private mutating func pass(_ interval: Interval) {
    host.pass(interval)
    away.pass(interval)
    tenants.pass(interval)
  }

  /// Asks `away` as its nodes do, with the caller's proof in its encoded form. `isOlder`: as version 0.2.0 proves it.
  private mutating func askAway(
    _ caller: TokenCaller, _ request: TrustRequest.Kind, isOlder: Bool = false
  ) throws -> TokenReply {
    var proof = TokenAction.trust(request).proof
    while isOlder, let older = proof.fallback { proof = older }
    guard case .proven(let proven) = try tenants.ask(caller, proof)
    else {
      throw TokenBench.Unexpected()
    }
    #expect((proven.terms == nil) == isOlder)
    let sent = TokenForward(revision: 1, TokenRequest(.proven(proven), .trust(request))).encoded
    return try away.ask(TokenForward(decoding: sent).request.caller, .trust(request))
  }

  private mutating func assertion(_ caller: TokenCaller, isOlder: Bool = false) throws
    -> TokenCaller
  {
    let asked = TrustAssertionRequest(peer: "host", agent: "bob")
    guard
      case .trust(.assertion(let made)) = try askAway(caller, .assertion(asked), isOlder: isOlder)
    else {
      throw TokenBench.Unexpected()
    }
    return .foreign(made.token, peer: "10.0.0.2")
  }

  private mutating func signIn(_ caller: TokenCaller, isOlder: Bool = false) throws -> TokenCaller {
    let proof = try assertion(caller, isOlder: isOlder)
    if case .trust(.successor(let successor)) = try host.ask(proof, Self.exchange) {
      _ = try host.admin(.trust(.withdrawGrants(successor)))
      _ = try host.admin(.trust(.admitSuccessor(successor)))
    }
    guard case .token(let text, _, _) = try host.ask(proof, Self.exchange) else {
      throw TokenBench.Unexpected()
    }
    return host.bearer(text)
  }

  private mutating func measureClock() {
    let card = TrustCard(name: "away", issuedUnix: away.now.wall.unixSeconds)
    host.engine.receiveClock(of: card, asked: host.now.wall, at: host.now)
  }

  private mutating func recreate() throws {
    pass(.seconds(1))
    _ = try tenants.admin(.deleteTenant(org: "globex"))
    globex = try tenants.tenant("globex")
    pass(.seconds(1))
  }

  private func export(_ skill: String = "acme/x", to callers: [String] = []) -> TokenAction {
    .trust(.export(TrustExport(skill: skill, peer: "away", callers: callers)))
  }

  private func mayCall(_ skill: String = "acme/x", as tenant: String = "globex@away") -> Bool {
    host.engine.accounts.peers.mayCall(
      TrustCallQuery(tenant: tenant, skill: skill), RightsTable(), at: host.now)
  }

  @Test(
    "A guest's token ends with the key or token that it was made from", arguments: [false, true])
  mutating func guestTokens(isFromToken: Bool) throws {
    let maker =
      try isFromToken
      ? .bearer(tenants.jwt(globex, ttl: 70), peer: "") : tenants.key(of: "globex", life: 70).caller
    let guest = try signIn(maker)
    pass(.seconds(69))
    #expect(try host.fault(guest, .authenticate) == nil)
    pass(.seconds(1))
    #expect(try host.fault(guest, .authenticate) == .unauthorized)
    #expect(throws: Fault.self) { try assertion(maker) }
  }

  @Test(
    "An export ends with a bound or an expiring key, and with no other", arguments: [false, true],
    [nil, 100] as [Int64?])
  mutating func revokedMaker(isBound: Bool, life: Int64?) throws {
    let key = try host.key(of: "acme", isBound: isBound, life: life)
    _ = try host.ask(key.caller, export())
    host.revokeOrphans()
    #expect(mayCall())
    _ = try host.admin(.revokeKey(id: key.id))
    host.restart()
    host.revokeOrphans()
    #expect(mayCall() == (!isBound && life == nil))
  }

  @Test("Exports and invites expire with their key") mutating func expiredMaker() throws {
    let key = try host.key(of: "acme", life: 10).caller
    _ = try host.ask(key, export())
    let invite = try host.invite(key, Self.room)
    pass(.seconds(10))
    #expect(!mayCall())
    #expect(try host.fault(acme, host.join(Self.room, invite)) == .notFound)
    _ = try host.ask(acme, export())
    host.revokeOrphans()
    #expect(mayCall())
  }

  @Test("The export of another node's key ends by the revocation log", arguments: [false, true])
  mutating func makerElsewhere(isOlder: Bool) throws {
    let key = try tenants.key(of: "globex", life: 100)
    _ = try askAway(
      key.caller, .export(TrustExport(skill: "globex/x", peer: "host")), isOlder: isOlder)
    for isRevoked in [false, true] {
      away.revokeOrphans { isRevoked && $0.description == key.id }
      let catalog = try away.engine.accounts.peers.peer("host").exports.catalog(at: away.now)
      #expect(catalog.exports.map(\.keyID) == (isRevoked ? [] : [""]))
    }
  }

  private mutating func poll(_ query: TrustCatalogQuery) throws -> TrustAnswer.Kind {
    let token = try away.engine.catalogToken(for: "host", at: away.now)
    let reply = try host.ask(.foreign(token, peer: "10.0.0.2"), .trust(.catalog(query)))
    guard case .trust(let answer) = reply else { throw TokenBench.Unexpected() }
    return answer
  }

  @Test("A poll names the revoked guests, unless it is of version 0.2.0")
  mutating func revokedGuests() throws {
    _ = try signIn(globex)
    for name in ["globex/eve@away", "hooli/al@away", "hooli@away"] {
      var guest = try #require(TrustGuest(name: name))
      guest.revoked = true
      _ = try host.admin(.trust(.setGuest(guest)))
    }
    let page = TrustCatalogPage(peer: "away", revoked: TrustNames(names: ["hooli", "globex/eve"]))
    #expect(try poll(TrustCatalogQuery(since: "")) == .catalog(page))
    #expect(try poll(TrustCatalogQuery()) == .exports(TrustExports()))
  }

  @Test(
    "A held poll is refused once its assertion has expired, or its peer is suspended or removed",
    arguments: [FaultCode.tokenExpired, .tenantSuspended, .unauthorized])
  mutating func heldPoll(refusal: FaultCode) throws {
    let token = try away.engine.catalogToken(for: "host", at: away.now)
    let query = TrustCatalogQuery(since: "1-1", waitSeconds: 25)
    #expect(try host.engine.catalog(query, for: token, at: host.now).peer == "away")
    switch refusal {
    case .tokenExpired: pass(.seconds(TrustLimits.guestSeconds))
    case .tenantSuspended: _ = try host.admin(.suspendTenant(org: "@away"))
    default: _ = try host.admin(.deleteTenant(org: "@away"))
    }
    let (engine, now) = (host.engine, host.now)
    let fault = #expect(throws: Fault.self) { try engine.catalog(query, for: token, at: now) }
    #expect(fault?.code == refusal)
  }

  @Test("A wake-up counts for a peer's unknown key too, and not for a stranger")
  mutating func wakeUps() throws {
    let (engine, now) = (host.engine, host.now)
    let token = try away.engine.catalogToken(for: "host", at: away.now)
    #expect(engine.sender(ofWakeUp: token, at: now)?.isVerified == true)
    let signer = ClusterSigner(secrets: [[9]])
    for (issuer, isVerified) in [("away", false), ("other", nil)] as [(String, Bool?)] {
      let other = signer.assert([], by: issuer, to: "host", at: now.wall.unixSeconds, seconds: 9)
      #expect(engine.sender(ofWakeUp: other, at: now)?.isVerified == isVerified)
    }
    #expect(engine.sender(ofWakeUp: "", at: now) == nil)
  }

  @Test("Only a poll with a cursor waits at another node, as an empty answer has to keep it")
  func forwardedPolls() {
    let waits = [nil, "", "1-1"].map {
      TokenAction.trust(.catalog(TrustCatalogQuery(since: $0, waitSeconds: 99))).waitSeconds
    }
    #expect(waits == [0, 0, JoinLimits.waitSeconds])
  }

  @Test("A peer gets a skill's schemas only while the export lasts")
  mutating func schemas() throws {
    _ = try host.ask(host.key(of: "acme", life: 10).caller, export())
    _ = try poll(TrustCatalogQuery(schemas: "acme/x"))
    #expect(throws: Fault.self) { try poll(TrustCatalogQuery(schemas: "acme/y")) }
    pass(.seconds(10))
    #expect(throws: Fault.self) { try poll(TrustCatalogQuery(schemas: "acme/x")) }
  }

  @Test("A repeated export passes to the new key, unless it is a lasting one")
  mutating func repeatedExports() throws {
    _ = try host.ask(acme, export("acme/lasting"))
    let keys = try [host.key(of: "acme", isBound: true), host.key(of: "acme", isBound: true)]
    for key in keys {
      for skill in ["acme/x", "acme/lasting"] { _ = try host.ask(key.caller, export(skill)) }
    }
    for (key, isLeft) in zip(keys, [true, false]) {
      _ = try host.admin(.revokeKey(id: key.id))
      host.revokeOrphans()
      #expect(mayCall() == isLeft && mayCall("acme/lasting"))
      #expect(mayCall("acme/lasting acme/x") == isLeft && !mayCall(""))
    }
  }

  @Test("An agent exports only what it may serve") mutating func unservedExports() throws {
    let narrow = try host.key(of: "acme", isBound: true, read: [QueueName("acme/own")!.asChannel])
      .caller
    #expect(try host.fault(narrow, export()) == .forbidden)
    #expect(try host.fault(narrow, export("acme/own")) == nil)
    let inviter = try host.key(of: "acme", isBound: true, scopes: ["invites"]).caller
    #expect(try host.fault(inviter, export()) == .forbidden)
  }

  @Test(
    "A peer's tenant inherits no grant, join, export or token of an earlier one",
    arguments: [false, true])
  mutating func successors(wasOlder: Bool) throws {
    measureClock()
    _ = try host.ask(acme, export("acme/new", to: ["third"]))
    for org in ["globex@away", "other@away"] {
      _ = try host.admin(.grant(channel: Self.room, org: org))
    }
    _ = try host.ask(acme, export("acme/only", to: ["globex"]))
    _ = try host.ask(acme, export("acme/both", to: ["globex", "other"]))
    _ = try host.ask(acme, export("acme/all"))
    let leftover = try assertion(globex, isOlder: wasOlder)
    let earlier = try signIn(globex, isOlder: wasOlder)
    try recreate()
    _ = try host.joined(earlier, "acme/a/late", host.invite(acme, "acme/a/late"))
    _ = try host.admin(.grant(channel: "acme/a/new", org: "globex@away"))
    _ = try host.ask(acme, export("acme/new", to: ["third", "globex"]))
    _ = try host.ask(acme, export("acme/both", to: ["third", "other", "globex"]))
    // The node stops between the steps.
    let first = try assertion(globex)
    _ = try host.ask(first, Self.exchange)
    host.restart()

    let guest = try signIn(globex)
    for (name, wanted) in [
      (Self.room, FaultCode.forbidden), ("acme/a/late", .forbidden), ("acme/a/new", nil),
    ] {
      #expect(try host.fault(guest, .getChannel(name: name)) == wanted, "\(name)")
    }
    #expect(try host.poll(acme, "acme/a/late").isEmpty)
    #expect(host.engine.accounts.granted[TenantID(org: "other@away")]?.count == 1)
    let skills = ["only", "both", "all", "new"]
    #expect(skills.filter { mayCall("acme/\($0)") } == ["all", "new"])
    #expect(skills.filter { mayCall("acme/\($0)", as: "other@away") } == ["both", "all"])
    #expect(try host.fault(earlier, .authenticate) == .keyRevoked)
    #expect(try host.fault(leftover, Self.exchange) == .unauthorized)
  }

  @Test("An admitted tenant keeps its grants, until a restore brings the earlier one back")
  mutating func admittedSuccessor() throws {
    let backup = tenants.disk
    let earlier = globex
    try recreate()
    var guest = try signIn(globex)
    _ = try host.joined(guest, Self.room, host.invite(acme, Self.room))
    host.restart()
    for isOlder in [false, true] {
      guest = try signIn(globex, isOlder: isOlder)
      #expect(try host.fault(guest, .getChannel(name: Self.room)) == nil)
    }
    pass(Successors.overlap)
    tenants.disk = backup
    tenants.restart()
    guest = try signIn(earlier)
    #expect(try host.fault(guest, .getChannel(name: Self.room)) == .forbidden)
  }

  @Test("A peer's slow clock leaves no grant to a later tenant", arguments: [false, true])
  mutating func slowClock(isMeasured: Bool) throws {
    host.pass(.seconds(40))
    if isMeasured { measureClock() }
    _ = try host.admin(.grant(channel: Self.room, org: "globex@away"))
    try recreate()
    let guest = try signIn(globex)
    #expect(try host.fault(guest, .getChannel(name: Self.room)) == .forbidden)
  }
}

extension TokenBench {
  mutating func card(_ name: String) throws -> TrustCardText {
    let card = TrustCard(name: name, urls: ["https://\(name)"])
    guard case .trust(.card(let text)) = try admin(.trust(.nameCluster(card))) else {
      throw Unexpected()
    }
    return text
  }

  fileprivate mutating func key(
    of org: String, isBound: Bool = false, life: Int64? = nil, scopes: [String] = [],
    read: [String] = []
  ) throws -> (caller: TokenCaller, id: String) {
    let action: TokenAction =
      isBound
      ? .createBoundKey(
        org: org, label: "", scopes: scopes, ttlSeconds: life, agent: "bob", publish: [], read: read
      )
      : .createKey(org: org, label: "", scopes: scopes, ttlSeconds: life)
    guard case .keyCreated(let view, let text) = try admin(action) else { throw Unexpected() }
    return (bearer(text), view.id)
  }

  fileprivate mutating func revokeOrphans(isLogged: ((RecordAddress) -> Bool)? = nil) {
    engine.revokeOrphanedExports(isLogged: isLogged, at: now, into: &effects)
    drain()
  }
}
