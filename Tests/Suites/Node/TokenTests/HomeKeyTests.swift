import Base
import Digest
import Json
import Testing
import Trust
import TrustMessages

@testable import Token

/// The agents of `globex` at the cluster `away` are guests at `host`.
@Suite("A guest's token is revoked with its key at home", .timeLimit(.minutes(10)))
struct HomeKeyTests {
  enum Command: CaseIterable { case revoke, suspend, delete, recreate }

  private static let exchange = TokenAction.trust(.exchange(TrustExchange(tenant: "globex@away")))
  private static let peer = TenantID(org: "@away")

  private var host = TokenBench()
  private var away = TokenBench()

  init() throws {
    _ = try away.tenant("globex")
    let cards = try [host.card("host"), away.card("away")]
    _ = try host.admin(.trust(.addPeer(cards[1])))
    _ = try away.admin(.trust(.addPeer(cards[0])))
  }

  private mutating func pass(_ interval: Interval) {
    host.pass(interval)
    away.pass(interval)
  }

  private mutating func newKey() throws -> (caller: TokenCaller, id: String) {
    let made = try away.admin(.createKey(org: "globex", label: "", scopes: [], ttlSeconds: nil))
    guard case .keyCreated(let view, let text) = made else { throw TokenBench.Unexpected() }
    return (away.bearer(text), view.id)
  }

  private mutating func assertion(_ key: TokenCaller, as agent: String = "bob") throws
    -> TokenCaller
  {
    let asked = TrustAssertionRequest(peer: "host", agent: agent)
    guard case .trust(.assertion(let made)) = try away.ask(key, .trust(.assertion(asked))) else {
      throw TokenBench.Unexpected()
    }
    _ = try away.admin(.trust(.noteVisit(#require(made.visit))))
    return .foreign(made.token, peer: "10.0.0.2")
  }

  private mutating func signIn(_ key: TokenCaller, as agent: String = "bob") throws -> TokenCaller {
    let proof = try assertion(key, as: agent)
    guard case .token(let text, _, _) = try host.ask(proof, Self.exchange) else {
      throw TokenBench.Unexpected()
    }
    return host.bearer(text)
  }

  /// `byLogs`: the tenant is on another node than the peers' accounts.
  private func list(byLogs: Bool = false) -> TrustRevokedKeys? {
    var logs = RevocationLogs(epoch: 1)
    var other = RevocationLog(epoch: 2)
    other.replace(away.engine.revocationEntries(wall: away.now.wall))
    _ = logs.receive(other.page(epoch: 0, after: 0), from: NodeID(2))
    return away.engine.revokedKeys(visiting: "host", logs: byLogs ? logs : nil, at: away.now)
  }

  private mutating func poll(byLogs: Bool = false) throws {
    let sent = TrustCatalogPage(revokedKeys: list(byLogs: byLogs)).json.bytes
    guard let list = try TrustCatalogPage(json: sent, of: "away").revokedKeys else { return }
    let card = try #require(host.engine.peerOrigins.first).address
    host.engine.receive(list, from: card, at: host.now, into: &host.effects)
    host.drain()
  }

  @Test(
    "Each command revokes the token and the assertion, across restarts, and bans nobody",
    arguments: Command.allCases, [false, true])
  mutating func commands(command: Command, byLogs: Bool) throws {
    let key = try newKey()
    let guest = try signIn(key.caller)
    let spare = try assertion(key.caller)
    try poll(byLogs: byLogs)
    #expect(try host.fault(guest, .authenticate) == nil)
    pass(.seconds(1))
    switch command {
    case .revoke: _ = try away.admin(.revokeKey(id: key.id))
    case .suspend: _ = try away.admin(.suspendTenant(org: "globex"))
    case .delete, .recreate: _ = try away.admin(.deleteTenant(org: "globex"))
    }
    if command == .recreate { _ = try away.tenant("globex") }
    away.restart()
    host.restart()
    #expect(away.engine.peers(revoking: "globex", logs: nil, at: away.now) == ["host"])
    try poll(byLogs: byLogs)
    #expect(try host.fault(guest, .authenticate) == .keyRevoked)
    #expect(try host.fault(spare, Self.exchange) == .keyRevoked)
    #expect(
      host.engine.banChanges(on: RightsBoard(), isServed: { _ in true }, at: host.now).isEmpty)
  }

  @Test("Other agents keep their tokens, and another key of the name signs in again")
  mutating func others() throws {
    let leaked = try newKey()
    let next = try newKey()
    let stolen = try signIn(leaked.caller)
    _ = try signIn(next.caller)
    let colleague = try signIn(next.caller, as: "al")
    _ = try away.admin(.revokeKey(id: leaked.id))
    try poll()
    let renewed = try signIn(next.caller)
    try poll()
    #expect(
      try [stolen, colleague, renewed].map { try host.fault($0, .authenticate) } == [
        .keyRevoked, nil, nil,
      ])
  }

  @Test("A resumed tenant signs in before the next poll") mutating func resumed() throws {
    let key = try newKey().caller
    _ = try signIn(key)
    _ = try away.admin(.suspendTenant(org: "globex"))
    try poll()
    _ = try away.admin(.resumeTenant(org: "globex"))
    let guest = try signIn(key)
    try poll()
    #expect(try host.fault(guest, .authenticate) == nil)
  }

  @Test("A list is confirmed only once its revocations are written") mutating func confirmed()
    throws
  {
    let key = try newKey()
    _ = try signIn(key.caller)
    _ = try away.admin(.revokeKey(id: key.id))
    host.holdsWrites = true
    try poll()
    host.failWrite()
    #expect(host.engine.appliedRevocations(of: Self.peer, at: host.now) == 0)
    host.holdsWrites = false
    try poll()
    #expect(host.engine.appliedRevocations(of: Self.peer, at: host.now) == away.now.wall.unixMs)
  }

  @Test("A peer learns only of keys that may have a token there") mutating func listed() throws {
    let visitor = try newKey()
    _ = try signIn(visitor.caller)
    pass(.seconds(599))
    _ = try signIn(visitor.caller)
    for id in [visitor.id, try newKey().id] { _ = try away.admin(.revokeKey(id: id)) }
    pass(.seconds(TrustLimits.guestSeconds))
    #expect(list()?.ids == [visitor.id])
    pass(.minutes(2))
    #expect(list() == nil)
    _ = try signIn(newKey().caller)
    let records = away.engine.accounts[TenantID(org: "@host")]?.keys.values
    #expect(records?.count { $0.keyVisit != nil } == 1)
  }

  @Test("One name has tokens from a bounded number of keys") mutating func bounded() throws {
    for _ in 0..<TrustLimits.homeKeysOfGuest { _ = try signIn(newKey().caller) }
    let late = try newKey().caller
    let proof = try assertion(late)
    #expect(try host.fault(proof, Self.exchange) == .quotaExceeded)
    pass(.seconds(TrustLimits.guestSeconds))
    _ = try signIn(late)
  }

  @Test(
    "A malformed list is refused",
    arguments: [#"{"ids":["a"]}"#, #"{"ids":[""],"time_ms":1}"#, "[]"])
  func malformed(list: String) {
    let body = Array(#"{"exports":[],"revoked_keys":\#(list)}"#.utf8)
    #expect(throws: Fault.self) { try TrustCatalogPage(json: body, of: "away") }
  }
}
