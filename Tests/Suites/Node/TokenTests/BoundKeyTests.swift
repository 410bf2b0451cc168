import Base
import Digest
import Json
import Testing

@testable import Token

/// With other tests, this suite proves the following. A bound key is limited to its name and channels.
@Suite("Keys for one agent", .timeLimit(.minutes(10))) struct BoundKeyTests {
  private let name = "acme/team/room"
  private var bench = TokenBench()
  private let acme: TokenCaller

  init() throws { acme = try bench.tenant("acme") }

  private func making(
    _ agent: String, publish: [String] = [], read: [String] = [], scopes: [String] = []
  ) -> TokenAction {
    .createBoundKey(
      org: nil, label: "", scopes: scopes, ttlSeconds: nil, agent: agent, publish: publish,
      read: read)
  }

  private mutating func key(
    _ action: TokenAction, by maker: TokenCaller? = nil
  ) throws -> (caller: TokenCaller, view: KeyView) {
    guard case .keyCreated(let view, let text) = try bench.ask(maker ?? acme, action) else {
      throw TokenBench.Unexpected()
    }
    return (bench.bearer(text), view)
  }

  private mutating func channels(_ caller: TokenCaller, prefix: String = "") throws -> [String] {
    var found = [String]()
    var after = ""
    repeat {
      let reply = try bench.ask(caller, .listChannels(prefix: prefix, after: after, limit: 2))
      guard case .channels(let page, let next) = reply else { throw TokenBench.Unexpected() }
      found = found + page.map(\.name)
      after = next
    } while !after.isEmpty
    return found
  }

  @Test("Patterns stand for whole components, and are compared by bytes")
  func patterns() throws {
    for bad in [
      "", "*", "/*", "acme", "acme/team", "acme*", "acme/te*", "acme/*/x", "acme//*", "acme/a/b/*",
      "Acme/*", "acme/a b/*", "acme/a/",
    ] {
      #expect(ChannelPattern(bad) == nil, "\(bad)")
    }
    let binding = try KeyBinding(agent: "a", publish: ["acme/team/*"], read: ["acme/x/\u{e9}"])
    #expect(binding.allows(.publish, "acme/team/a/b") && binding.allows(.read, "acme/x/\u{e9}"))
    #expect(!binding.allows(.read, "acme/team/a") && !binding.allows(.publish, "acme/x/\u{e9}"))
    for other in ["acme/teams/a", "acme/x/e\u{301}", "acme/x/\u{e9}2"] {
      #expect(!binding.allows(.any, other))
    }
  }

  @Test(
    "The largest binding fits into a JWT, which a released node refuses, as it does the key's row")
  mutating func stored() throws {
    let agent = String(repeating: "\"", count: 500)
    let list = (10..<42).map { "acme/team/\($0)\u{301}" }
    #expect(try bench.fault(acme, making(agent + agent, publish: list)) == .badRequest)
    #expect(try bench.fault(acme, making("a", publish: list + ["acme/*"])) == .badRequest)
    let made = try key(making(agent + String(repeating: "x", count: 22), publish: list, read: list))
    bench.restart()
    let token = try bench.jwt(made.caller)
    let claims = try JWT.verify(token, keys: TokenBench.keys, wall: bench.now.wall)
    #expect(claims.binding != nil && claims.binding == made.view.binding)
    let payload = try #require(Text.base64urlDecode(String(token.split(separator: ".")[1])))
    #expect(FlatJSON.parse(payload)?["iss"] != .string("skytale-api"))
    let versions = bench.disk[.tokens]!.filter { $0.key.first == RowKind.key }.map { $0.value[0] }
    #expect(versions.sorted() == [1, 3] && bench.engine.damagedRows == 0)
  }

  @Test("A bound key makes no wider key, and sees and revokes none")
  mutating func neverWider() throws {
    #expect(try key(making("bob")).view.scopes == [.channels, .invites, .tokens])
    let maker = try key(
      making("bob", publish: ["acme/team/*"], read: ["acme/*"], scopes: ["keys", "channels"]))
    for wider in [
      making("eve"), making("bob", publish: ["acme/*"]), making("bob", read: ["other/*"]),
      making("bob", scopes: ["usage"]),
    ] {
      #expect(try bench.fault(maker.caller, wider) == .forbidden)
    }
    for inheriting in [making("bob"), .createKey(org: nil, label: "", scopes: [], ttlSeconds: nil)]
    {
      #expect(try key(inheriting, by: maker.caller).view.binding == maker.view.binding)
    }
    _ = try key(making("bob", publish: [name]), by: maker.caller)
    guard case .keys(let all) = try bench.ask(acme, .listKeys(org: nil)),
      case .keys(let seen) = try bench.ask(maker.caller, .listKeys(org: nil))
    else { throw TokenBench.Unexpected() }
    #expect(all.count == 6 && seen.count == 4)
    for other in all where !seen.contains(where: { $0.id == other.id }) {
      #expect(try bench.fault(maker.caller, .revokeKey(id: other.id)) == .notFound)
    }
  }

  @Test("Only an agent's own key, or an unbound one, manages its entry and key packages")
  mutating func directory() throws {
    let bob = try key(making("bob")).caller
    let eve = try key(making("eve")).caller
    let token = bench.bearer(try bench.jwt(eve))
    let actions: [TokenAction] = [
      .registerAgent(did: "bob", AgentChange()), .changeAgent(did: "bob", AgentChange(name: "x")),
      .addKeyPackages(did: "bob", [[1]], lastResort: nil), .countKeyPackages(did: "bob"),
      .endKeyPackages(did: "bob"), .endAgent(did: "bob"),
    ]
    for action in actions {
      for other in [eve, token] { #expect(try bench.fault(other, action) == .forbidden) }
    }
    for own in [bob, acme] {
      for action in actions { #expect(try bench.fault(own, action) == nil) }
    }
  }

  @Test("A reader joins under its own name, and neither admits nor invites")
  mutating func reader() throws {
    let bob = try key(making("bob", read: ["acme/team/*"])).caller
    let eve = try key(making("eve", read: ["acme/team/*"])).caller
    let invite = try bench.invite(acme, name)
    #expect(try bench.fault(eve, bench.join(name, invite, identity: "bob")) == .forbidden)
    let id = try bench.joined(bob, name, invite)
    #expect(try bench.poll(bob, name).isEmpty)
    #expect(try bench.fault(bob, .putWelcome(request: id, welcome: [1])) == .notFound)
    #expect(try bench.fault(eve, .getWelcome(request: id)) == .notFound)
    #expect(try bench.welcome(bob, id).0 == .pending)
    for action: TokenAction in [
      .createInvite(channel: name, maxUses: 1, ttlSeconds: 9), .endChannel(name: name),
      .claimChannel(name: name, creator: "bob", replace: true), .takeKeyPackage(org: nil, did: "a"),
    ] {
      #expect(try bench.fault(bob, action) == .forbidden)
    }
  }

  @Test("A bound key lists its own channels only, page by page")
  mutating func lists() throws {
    let all = ["acme/a/1", "acme/b/1", "acme/b/2", "acme/b/3", "acme/c/1", "acme/c/12", "acme/d/1"]
    for channel in all { _ = try bench.invite(acme, channel) }
    let bob = try key(making("bob", publish: ["acme/b/2"], read: ["acme/c/1", "acme/b/*"])).caller
    #expect(try channels(bob) == Array(all[1...4]))
    #expect(try channels(bob, prefix: "acme/c") == ["acme/c/1"])
    guard case .invites(let open) = try bench.ask(bob, .listInvites(channel: "")) else {
      throw TokenBench.Unexpected()
    }
    #expect(open.map(\.channel) == ["acme/b/2"])
  }

  @Test("A guest's bound key uses only a grant that is for its agent")
  mutating func guests() throws {
    let guest = try bench.tenant("guest")
    let bob = try key(making("bob"), by: guest).caller
    let eve = try key(making("eve"), by: guest).caller
    let id = try bench.joined(bob, name, bench.invite(acme, name))
    #expect(try channels(bob) == [name] && channels(eve).isEmpty)
    #expect(try bench.fault(eve, .getChannel(name: name)) == .forbidden)
    _ = try bench.ask(acme, .grantAgent(channel: name, org: "guest", agent: "eve", isAdmin: true))
    #expect(try bench.fault(bob, .putWelcome(request: id, welcome: [1])) == .notFound)
    _ = try bench.ask(eve, .putWelcome(request: id, welcome: [1]))
    _ = try bench.ask(acme, .revokeAgent(channel: name, org: "guest", agent: "bob"))
    #expect(try channels(bob).isEmpty && channels(guest) == [name])
    _ = try bench.admin(.grant(channel: name, org: "guest"))
    #expect(try channels(bob) == [name])
  }

  @Test("Revoking a key revokes the invites that it and its JWTs made, and no others")
  mutating func invites() throws {
    let made = try key(.createKey(org: nil, label: "", scopes: [], ttlSeconds: nil))
    let token = bench.bearer(try bench.jwt(made.caller))
    let revoked = [try bench.invite(made.caller, name), try bench.invite(token, name)]
    let other = try bench.invite(acme, name)
    bench.restart()
    _ = try bench.ask(acme, .revokeKey(id: made.view.id))
    for invite in revoked { #expect(try bench.fault(acme, bench.join(name, invite)) == .notFound) }
    #expect(bench.disk[.tokens]!.keys.count { $0.first == RowKind.invite } == 2)
    _ = try bench.joined(acme, name, other)
  }
}
