import Base
import Digest
import Seeded
import Testing

@testable import Token

@Suite("Token requests between nodes", .timeLimit(.minutes(10))) struct TokenWireTests {
  private static let proven = ProvenCaller(
    principal: TokenRouteTests.principal, scopes: [.keys, .usage], viaToken: true,
    isOverQuota: true)
  private static let binding = try? KeyBinding(
    agent: "é", publish: ["a/*"], read: ["a/b/c", "b/*"])
  private static let bound = ProvenCaller(
    principal: TokenRouteTests.principal, scopes: .all, viaToken: false, isOverQuota: false,
    binding: binding)
  private static let boundKey = KeyView(
    id: "id", org: "acme", label: "", scopes: .all, created: .zero, binding: binding)
  private static let callers: [TokenCaller] = [
    .bearer(TokenRouteTests.key("bob"), peer: "10.0.0.1"), .redacted(peer: "::1"),
    .admin(actor: "operator"), .proven(proven), .proven(bound),
  ]

  @Test("Every request comes over as it was, and every cut or changed one is refused or is another")
  func requests() throws {
    for row in TokenRouteTests.rows {
      for caller in Self.callers {
        let sent = TokenForward(revision: 77, TokenRequest(caller, row.action))
        let bytes = sent.encoded
        let came = try TokenForward(decoding: bytes)
        #expect("\(came)" == "\(sent)")
        #expect(came.encoded == bytes)
        for cut in 0..<bytes.count {
          #expect(throws: ReadError.self) { try TokenForward(decoding: Array(bytes[..<cut])) }
        }
        #expect(throws: ReadError.self) { try TokenForward(decoding: bytes + [0]) }
      }
    }
  }

  @Test("Bytes of strangers end nothing")
  func noise() {
    var random = SimRandom(seed: 7)
    for row in TokenRouteTests.rows {
      let good = TokenForward(revision: 1, TokenRequest(.admin(actor: "x"), row.action)).encoded
      for _ in 0..<200 {
        var bytes = good
        for _ in 0...random.below(4) {
          bytes[random.below(bytes.count)] = random.byte()
        }
        _ = try? TokenForward(decoding: bytes)
        _ = try? TokenAnswer(decoding: bytes)
        _ = try? RevocationPage(decoding: bytes)
        _ = try? UsageReport.decode(bytes)
      }
    }
  }

  private static let tenant = TenantView(
    org: "acme", id: TokenRouteTests.acme, state: .suspended, generation: 3,
    created: Instant(nanoseconds: 5),
    quota: TokenQuota(messagesPerDay: 1, bytesPerDay: 2, tokensPerDay: 3), keys: 4, channels: 5,
    today: UsageCount(messages: 6, bytes: 7, tokens: 8))
  private static let key = KeyView(
    id: "id", org: "acme", label: "é", scopes: .all, created: Instant(nanoseconds: 1),
    expires: Instant(nanoseconds: 2), revoked: nil, lastUsed: Instant(nanoseconds: 3))
  private static let channel = ChannelView(
    id: ChannelID(high: 1, low: 2), name: "acme/a/b", org: "acme", created: .zero, owned: true,
    grants: ["bob", "zeta"])
  private static let grant = GrantView(channel: "c", org: "o", created: .zero, joined: true)
  private static let invite = InviteView(
    id: "i", channel: "c", maxUses: 3, uses: 1, created: .zero, expires: Instant(nanoseconds: 9))
  private static let federated = InviteView(
    id: "i", channel: "c", maxUses: 3, uses: 1, created: .zero, expires: Instant(nanoseconds: 9),
    federation: "bob")
  private static let stock = KeyPackageStock(available: 3, hasLastResort: true)
  private static let agent = AgentView(
    id: "i", did: "d", org: "o", details: AgentDetails(name: "n", endpoint: "e", metadata: "{}"),
    isActive: true, created: .zero, updated: Instant(nanoseconds: 9), stock: stock)
  private static let package = KeyPackageView(
    did: "d", org: "o", suite: 2, message: [0, 1], isLastResort: true, expires: .zero, stock: nil)
  private static let pending = PendingView(
    id: "jr", keyPackage: [0, 1, 0, 5], identity: "me", created: .zero)
  private static let detailed = PendingView(
    id: "jr", keyPackage: [0, 1, 0, 5], identity: "me", created: .zero, org: "bob", invite: "i")
  private static let named = GrantView(
    channel: "c", org: "o", created: .zero, joined: true, agents: ["a", "é"], admins: ["a"],
    isTenantWide: false)
  static let replies: [TokenReply] = [
    .tenant(tenant), .tenantCreated(tenant, key, apiKey: "sk"),
    .tenantCreated(tenant, nil, apiKey: nil), .tenants([tenant, tenant], next: "x"),
    .account(tenant, nil), .account(tenant, key), .keyCreated(key, apiKey: "sk"),
    .keys([key]), .key(key), .principal(TokenRouteTests.principal, [.usage]), .proven(proven),
    .liveTokens(7, until: Instant(nanoseconds: 9)), .grantsDropped(4), .limits(.unlimited),
    .skillLimit(9),
    .token("jwt", expiresAt: Instant(nanoseconds: 4), .all),
    .channel(channel, created: true), .channels([channel], next: ""), .grants([grant]),
    .grant(grant), .inviteCreated(invite, token: "skt"), .invites([invite]), .invite(invite),
    .inviteCreated(federated, token: "skt"), .invites([invite, federated]), .invite(federated),
    .agent(agent, created: true), .agents([agent, agent], total: 7), .agents([], total: 0),
    .keyPackagesAdded(
      4,
      refused: [
        KeyPackageRefusal(index: 2, fault: Fault(.conflict, "x")),
        KeyPackageRefusal(index: nil, fault: Fault(.badRequest)),
      ], stock), .keyPackage(package), .keyPackages(stock),
    .claim(channel, created: true, .granted(to: "é")), .claim(channel, created: false, .unrecorded),
    .claim(channel, created: false, .taken(by: "a")),
    .claim(channel, created: false, .taken(by: nil)),
    .pendingBatch([pending, pending], available: 3), .welcomesStored(ids: ["jr", "js"]),
    .keySkills(nil), .keySkills([]), .keySkills(["a", "b*"]),
    .guests(["a", "é"]), .keys([key, boundKey]), .key(boundKey), .account(tenant, boundKey),
    .keyCreated(boundKey, apiKey: "sk"), .proven(bound),
    .joinRefused(id: "jr"), .grants([grant, named]), .grant(named), .pending([detailed]),
    .pendingBatch([pending, detailed], available: 1),
    .joinRequested(id: "jr"), .pending([pending]), .pending([]), .welcomeStored(id: "jr"),
    .welcome(id: "jr", .completed, [1, 2]), .welcome(id: "jr", .pending, []),
    .usage(
      org: "acme", [UsageView(day: 9, count: UsageCount(messages: 1, bytes: 2, tokens: 3))]),
  ]

  @Test("Every reply and every refusal comes over as it was")
  func answers() throws {
    #expect(Set(Self.replies.map { String("\($0)".prefix { $0 != "(" }) }).count == 37)
    var all = Self.replies.map { TokenAnswer.done(.success($0)) }
    all += FaultCode.allCases.map { .done(.failure(Fault($0, "because \($0)"))) }
    all.append(.notOwner(revision: 8))
    for answer in all {
      let bytes = answer.encoded
      let came = try TokenAnswer(decoding: bytes)
      #expect("\(came)" == "\(answer)")
      for cut in 0..<bytes.count {
        #expect(throws: ReadError.self) { try TokenAnswer(decoding: Array(bytes[..<cut])) }
      }
      #expect(throws: ReadError.self) { try TokenAnswer(decoding: bytes + [0]) }
    }
  }

  @Test("Requests and replies keep the bytes that older nodes read")
  func releasedBytes() {
    func isReleased(_ value: Any) -> Bool {
      ![
        "getKeySkills", "setKeySkills", "proveExporter", "keySkills", "skillLimit", "setSkillLimit",
      ].contains {
        "\(value)".hasPrefix($0)
      }
    }
    let replies = Self.replies.filter { isReleased($0) }
    let requests = TokenRouteTests.rows.filter { isReleased($0.action) }.flatMap { row in
      Self.callers.flatMap { TokenForward(revision: 77, TokenRequest($0, row.action)).encoded }
    }
    #expect(crc32c(requests) == 408_271_959)
    #expect(
      crc32c(replies.flatMap { TokenAnswer.done(.success($0)).encoded }) == 1_812_724_920)
  }

  @Test("A node that does not ask for details gets the released form")
  func releasedForm() throws {
    for (new, old) in [
      (TokenReply.grant(Self.named), TokenReply.grant(Self.grant)),
      (.pending([Self.detailed]), .pending([Self.pending])),
    ] {
      let bytes = TokenAnswer.done(.success(new)).encoded(withDetails: false)
      #expect(bytes == TokenAnswer.done(.success(old)).encoded && bytes[1] == 1)
    }
    let asked = TokenForward(
      revision: 7, TokenRequest(.admin(actor: "x"), .authenticate), readsDetails: true)
    #expect("\(try TokenForward(decoding: asked.encoded))" == "\(asked)")
  }

  @Test("Usage reports come over as they were")
  func reports() throws {
    let reports = (0..<5).map {
      UsageReport(
        tenant: TenantID($0), day: 20_000, writer: 9 + $0, messages: $0 * 3, bytes: $0 * 1_000)
    }
    let bytes = UsageReport.encode(reports)
    #expect(try UsageReport.decode(bytes) == reports)
    #expect(throws: ReadError.self) { try UsageReport.decode(bytes + [1]) }
  }
}
