import Base
import BaseCrypto
import Digest
import PeerCatalog
import Rights
import Testing
import Trust
import TrustMessages

@testable import Token

@Suite("Bans and policies between peers", .timeLimit(.minutes(10)))
struct PeerRightsTests {
  private static let export: TrustExport = TrustExport(skill: "acme/x", peer: "away")

  private var host: TokenBench = TokenBench()
  private var board: RightsBoard = RightsBoard()
  private var nowMs: Int64 { host.now.wall.nanoseconds / 1_000_000 }

  init() throws {
    var away = TokenBench()
    _ = try host.tenant("acme")
    _ = try host.card("host")
    try run(.trust(.addPeer(away.card("away"))))
  }

  /// The node restarts before it publishes, so that the bans follow from the rows alone.
  private mutating func run(_ action: TokenAction) throws {
    host.pass(.seconds(1))
    _ = try host.admin(action)
    host.finishErasures()
    host.restart()
    for entry in changes { board.merge(entry, at: host.now.wall) }
    #expect(changes.isEmpty)
  }

  private var changes: [RightsEntry] {
    host.engine.banChanges(on: board, isServed: { _ in true }, at: host.now)
  }

  private mutating func export(to callers: [String]) throws {
    try run(.trust(.export(TrustExport(skill: "acme/x", peer: "away", callers: callers))))
  }

  /// The tenants that lose their calls of a time.
  private func losers(_ unixMs: Int64) -> [String] {
    ["a@away", "b@away", "hooli"].filter {
      board.table.decide(
        Party(tenant: $0), calling: QueueName("acme/x")!, .init(), .stored(createdUnixMs: unixMs)
      )
      .cancelsStoredCalls
    }
  }

  private func policy(
    of tenant: String, root: UInt8 = 1, serial: UInt64 = 1, _ terms: PolicyTerms = PolicyTerms()
  ) throws -> TenantPolicy {
    try TenantPolicy.sign(
      terms, of: tenant, serial: serial, at: nowMs / 1_000, salt: [1],
      by: #require(Ed25519Key(seed: Secret([UInt8](repeating: root, count: 32)))))
  }

  @Test(
    "Narrowing an export bans only those who lose it, and only their earlier calls stay cancelled")
  mutating func narrowing() throws {
    let start: Int64 = nowMs
    try export(to: [])
    try export(to: ["a", "b"])
    #expect(losers(start).isEmpty)
    try export(to: ["a"])
    #expect(losers(nowMs) == ["b@away"])
    try export(to: [])
    #expect(losers(start) == ["b@away"])
    #expect(losers(nowMs - 400).isEmpty, "a queue's clock may be behind")
  }

  @Test("An export that ends with its key bans nobody, also after an earlier withdrawal")
  mutating func endedKey() throws {
    try export(to: [])
    try run(.trust(.unexport(Self.export)))
    #expect(losers(nowMs) == ["a@away", "b@away"])
    let made = try host.admin(.createKey(org: "acme", label: "", scopes: [], ttlSeconds: 10))
    guard case .keyCreated(_, let key) = made else { throw TokenBench.Unexpected() }
    _ = try host.ask(host.bearer(key), .trust(.export(Self.export)))
    host.pass(.seconds(10))
    try export(to: ["a"])
    #expect(losers(nowMs).isEmpty)
  }

  @Test("A withdrawal beyond the exporter's bans cancels its callers' jobs, and no others")
  mutating func beyondBans() throws {
    let made = try host.admin(.createKey(org: "acme", label: "", scopes: [], ttlSeconds: nil))
    guard case .keyCreated(_, let key) = made else { throw TokenBench.Unexpected() }
    try export(to: ["a", "b"])
    for skill in ["acme/y", "acme/z"] {
      let callers: [String] = (0..<TrustLimits.exportBans / 2).map { "t\($0)" }
      try run(.trust(.export(TrustExport(skill: skill, peer: "away", callers: callers))))
      try run(.trust(.unexport(TrustExport(skill: skill, peer: "away"))))
    }
    let start: Int64 = nowMs
    try export(to: ["a"])
    #expect(losers(start) == ["b@away"])
    try run(.trust(.unexport(Self.export)))
    #expect(losers(start) == ["a@away", "b@away"])
    #expect(board.entries.count == TrustLimits.exportBans + 1)

    host.engine.rightsBoard = board
    let further = TokenAction.trust(.export(TrustExport(skill: "acme/new", peer: "away")))
    #expect(try host.fault(host.bearer(key), further) == .conflict)
    #expect(try host.fault(host.bearer(key), .trust(.export(Self.export))) == nil)
    #expect(try host.fault(TokenBench.admin, further) == nil)
  }

  @Test("A restore that loses an admission does not cancel the jobs since then")
  mutating func restore() throws {
    try run(.trust(.setGuest(TrustGuest(tenant: "a@away", revoked: true))))
    #expect(losers(nowMs) == ["a@away"])
    let backup = host.disk
    try run(.trust(.setGuest(TrustGuest(tenant: "a@away"))))
    host.disk = backup
    try run(.account(org: "acme"))
    #expect(losers(nowMs).isEmpty)
  }

  @Test("A deleted tenant's ban spares its successor, and expires") mutating func deletion() throws
  {
    try run(.createTenant(org: "hooli", withKey: false))
    let start: Int64 = nowMs
    try run(.suspendTenant(org: "hooli"))
    #expect(losers(start).isEmpty)
    try run(.deleteTenant(org: "hooli"))
    try run(.createTenant(org: "hooli", withKey: false))
    #expect(losers(start) == ["hooli"] && losers(nowMs).isEmpty)
    try run(.deleteTenant(org: "hooli"))
    host.pass(.seconds(TrustLimits.banSeconds))
    _ = board.expire(at: host.now.wall)
    #expect(board.entries.isEmpty && changes.isEmpty)
  }

  @Test("A successor has a rule's export only with a new policy of the trusted root")
  mutating func successor() throws {
    let old: TenantPolicy = try policy(of: "a", root: 2)
    var terms = PolicyTerms()
    terms.callers[try NamePattern("x*")] = [.init(who: try AgentPattern("a@away/*", owner: "acme"))]
    terms.partners["a@away"] = [old.rootFingerprint]
    var rights = RightsTable()
    rights.policies["acme"] = try policy(of: "acme", terms)
    var peer: Peer = try host.engine.accounts.peers.peer("away")
    #expect(peer.admits("a", to: "acme/xy", rights, at: host.now))
    #expect(!peer.admits("b", to: "acme/xy", rights, at: host.now))
    host.pass(.seconds(5))
    let successor = TrustSuccessor(tenant: "a@away", createdUnixMs: nowMs)
    peer.put(KeyRecord(RecordID(7), .successor(successor), at: host.now))
    let heads: [TenantPolicy?] = try [nil, old, policy(of: "a", root: 3), policy(of: "a", root: 2)]
    for (head, isAdmitted) in zip(heads, [false, false, false, true]) {
      rights.policies["a@away"] = head
      #expect(peer.admits("a", to: "acme/xy", rights, at: host.now) == isAdmitted)
    }
  }

  @Test("A later signature does not open a partner's rules to another cluster of its name")
  mutating func laterCluster() throws {
    var other = TokenBench()
    try run(.deleteTenant(org: "@away"))
    try run(.trust(.addPeer(other.card("away"))))
    let trusted: TenantPolicy = try policy(of: "a", root: 2)
    var terms = PolicyTerms()
    terms.callers[try NamePattern("x")] = [.init(who: try AgentPattern("a@away/*", owner: "acme"))]
    terms.partners["a@away"] = [trusted.rootFingerprint]
    var rights = RightsTable()
    rights.policies["acme"] = try policy(of: "acme", terms)
    let peer: Peer = try host.engine.accounts.peers.peer("away")
    for head in try [nil, policy(of: "a", root: 3), trusted] {
      rights.policies["a@away"] = head
      #expect(peer.admits("a", to: "acme/x", rights, at: host.now) == (head == trusted))
    }
  }

  @Test("Large heads make way for a smaller one") func largeHeads() throws {
    let shared: [TenantPolicy] = try [500, 501, 500, 500, 100].enumerated().map { index, count in
      var terms = PolicyTerms()
      terms.revoked = try (0..<count).map {
        let name: String = String(repeating: "n", count: 1_000) + "\($0)"
        return .init(agent: try AgentPattern(name, owner: "t\(index)"), issuedBeforeUnix: nil)
      }
      return try policy(of: "t\(index)", terms)
    }
    var feed = HeadFeed(epoch: 1)
    feed.receive(shared)
    var heads = PeerHeads()
    var stored: [String: TenantPolicy] = [:]
    repeat {
      heads.receive(try PeerHeads.Page(feed.page(since: heads.cursor)))
      for change in heads.changes(from: stored) { stored[change.tenant] = change.head }
    } while heads.hasMore
    #expect(stored.keys.sorted() == ["t0", "t2", "t3", "t4"])
    #expect(heads.missingTenant == "t1" && !heads.cursor.isEmpty)
    #expect(PeerCatalogLimits.assuredHeadBytes == RightsLimits.assuredHeadBytes)
  }

  @Test("A peer gets the heads of its visitors, also after a restart, and no others")
  mutating func visitors() throws {
    var rights = RightsTable()
    rights.policies = try ["acme": policy(of: "acme"), "hooli": policy(of: "hooli")]
    try run(.trust(.noteVisit(TrustVisit(tenant: "hooli", peer: "away"))))
    let shared = host.engine.policies(sharedWith: "away", in: rights, at: host.now)
    #expect(shared.map(\.tenant) == ["hooli"])
  }

  @Test("Heads follow a new root and a deletion, but not a restore") func heads() throws {
    var feed = HeadFeed(epoch: 1)
    var heads = PeerHeads()
    var stored: [String: TenantPolicy] = [:]
    let steps: [([TenantPolicy], UInt64?)] = try [
      ([policy(of: "a", serial: 5)], 5), ([policy(of: "a", serial: 4)], 5),
      ([policy(of: "a", root: 2)], 1), ([], nil),
    ]
    for (shared, serial) in steps {
      feed.receive(shared)
      heads.receive(try PeerHeads.Page(feed.page(since: heads.cursor)))
      for change in heads.changes(from: stored) { stored[change.tenant] = change.head }
      #expect(stored["a"]?.serial == serial)
      #expect(feed.page(since: heads.cursor) == TrustHeadPage(cursor: heads.cursor))
      #expect(PeerHeads().changes(from: stored).isEmpty, "a failover drops no head")
    }
  }
}
