import Base
import Digest
import TestKit
import Testing

@testable import Token

@Suite("No caller gains rights", .timeLimit(.minutes(10))) struct PrivilegeTests {
  private let name = "acme/team/general"
  private var bench = TokenBench()
  private let acme: TokenCaller
  private let guest: TokenCaller

  init() throws {
    acme = try bench.tenant("acme")
    guest = try bench.tenant("guest")
  }

  private mutating func key(
    by maker: TokenCaller, scopes: [String] = [], seconds: Int64? = nil
  ) throws -> (caller: TokenCaller, expires: Instant?) {
    let reply = try bench.ask(
      maker, .createKey(org: nil, label: "", scopes: scopes, ttlSeconds: seconds))
    guard case .keyCreated(let view, let text) = reply else { throw TokenBench.Unexpected() }
    return (bench.bearer(text), view.expires)
  }

  private mutating func isGranted() throws -> Bool {
    try bench.fault(guest, .getChannel(name: name)) == nil
  }

  private mutating func request() throws -> String {
    bench.pass(.seconds(1))
    return try bench.joined(guest, name, bench.invite(acme, name))
  }

  /// Lets requests expire, apart from one whose joiner keeps polling.
  private mutating func wait(seconds: Int = Limits.pendingExpirySeconds + 2, polling: String? = nil)
    throws
  {
    for _ in 0...seconds / 10 {
      if let polling { _ = try bench.welcome(guest, polling) }
      bench.live(seconds: 10)
    }
  }

  @Test(
    "A key expires no later than the key that made it", arguments: [nil, 61, 86_400] as [Int64?])
  mutating func life(seconds: Int64?) throws {
    let maker = try key(by: acme, seconds: 60)
    let made = try key(by: maker.caller, seconds: seconds)
    #expect(made.expires == maker.expires)
    #expect(try key(by: maker.caller, seconds: 5).expires == bench.now.wall + .seconds(5))
    bench.live(seconds: 60)
    #expect(try bench.fault(made.caller, .account(org: nil)) == .keyRevoked)
  }

  @Test("An invite registers its channel only with the scope `channels`")
  mutating func inviting() throws {
    let inviter = try key(by: acme, scopes: ["invites"]).caller
    let actions: [TokenAction] = [
      .createInvite(channel: name, maxUses: 1, ttlSeconds: 60),
      .createFederationInvite(channel: name, maxUses: 1, ttlSeconds: 60, tenant: ""),
    ]
    for action in actions { #expect(try bench.fault(inviter, action) == .forbidden) }
    _ = try bench.ask(acme, .registerChannel(name: name))
    for action in actions { #expect(try bench.fault(inviter, action) == nil) }
  }

  @Test("Ending a channel revokes invites and grants only with the scope `invites`")
  mutating func ending() throws {
    let plain = try key(by: acme, scopes: ["channels"]).caller
    _ = try bench.invite(acme, name, seconds: 5)
    #expect(try bench.fault(plain, .endChannel(name: name)) == .forbidden)
    bench.live(seconds: 5)
    _ = try bench.admin(.grant(channel: name, org: "guest"))
    #expect(try bench.fault(plain, .endChannel(name: name)) == .forbidden)
    _ = try bench.ask(acme, .revokeGrant(channel: name, org: "guest"))
    #expect(try bench.fault(plain, .endChannel(name: name)) == nil)
  }

  @Test("The grant of an unanswered request ends with it", arguments: [false, true])
  mutating func unanswered(restarts: Bool) throws {
    _ = try request()
    if restarts { bench.restart() }
    #expect(try isGranted())
    try wait()
    #expect(try !isGranted())
    #expect(bench.effects.contains { if case .grantRevoked = $0 { true } else { false } })
    bench.restart()
    #expect(try !isGranted())
  }

  @Test("It lasts until the tenant's last request has expired")
  mutating func passedOn() throws {
    _ = try request()
    try wait(polling: request())
    #expect(try isGranted())
    try wait()
    #expect(try !isGranted())
  }

  @Test("One answered request keeps the grant, also once it is forgotten")
  mutating func answered() throws {
    let first = try request()
    let second = try request()
    _ = try bench.ask(acme, .putWelcome(request: second, welcome: [1]))
    try wait(seconds: Limits.joinRetentionSeconds + 20, polling: first)
    try wait()
    #expect(try isGranted())
  }

  @Test("An operator's grant outlasts a request", arguments: [false, true])
  mutating func byOperator(isFirst: Bool) throws {
    if isFirst { _ = try bench.admin(.grant(channel: name, org: "guest")) }
    _ = try request()
    _ = try bench.admin(.grant(channel: name, org: "guest"))
    try wait()
    #expect(try isGranted())
  }
}
