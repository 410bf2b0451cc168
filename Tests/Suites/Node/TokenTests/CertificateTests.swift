import Base
import BaseCrypto
import Codec
import CredentialMessages
import Digest
import Json
import Rights
import Testing
import TrustMessages

@testable import Token
@testable import Trust

@Suite("Certificates at the relay", .timeLimit(.minutes(10))) struct CertificateTests {
  private typealias Key = (text: String, id: String)

  private var bench: TokenBench = TokenBench()
  private var second: Int64 { bench.now.wall.unixSeconds }

  init() throws { _ = try bench.tenant("acme") }

  private func signer(_ seed: UInt8) throws -> Ed25519Key {
    guard let key = Ed25519Key(seed: Secret([UInt8](repeating: seed, count: 32))) else {
      throw TokenBench.Unexpected()
    }
    return key
  }

  private func certificate(
    _ agent: String = "ada", serving skills: [String] = ["quote"], life: Int64 = 90,
    root: UInt8 = 1,
    tenant: String = "acme", serial: UInt64 = 0
  ) throws -> AgentCertificate {
    var claims: EncodedClaims = EncodedClaims()
    claims.rootKey = try signer(root).publicKey
    claims.key = try signer(9).publicKey
    claims.tenant = tenant
    claims.agent = agent
    claims.skills = skills
    claims.generation = 1
    claims.issuedUnix = second
    claims.expiresUnix = second + life
    claims.policySerial = serial
    return try AgentCertificate(claims, signedBy: signer(root))
  }

  private func proof(_ certificate: AgentCertificate, bearer: String, as agent: String = "") throws
    -> TrustSignInProof
  {
    let content: [UInt8] = Statement.signIn(bearer: bearer, agent: agent, at: second).content(
      by: certificate)
    let signed = EncodedProof(
      certificate: certificate.encoded, signature: try signer(9).sign(content))
    return TrustSignInProof(proof: signed.encoded(), agent: agent, timeUnix: second)
  }

  private mutating func key(
    for agent: String? = "ada", label: String = "credential", publish: [String] = [],
    reporting first: AgentCertificate? = nil
  ) throws -> Key {
    var action: TokenAction = .createKey(
      org: "acme", label: label, scopes: Scopes.agent.names, ttlSeconds: nil)
    if let agent {
      action = .createBoundKey(
        org: "acme", label: label, scopes: [], ttlSeconds: nil, agent: agent, publish: publish,
        read: [])
    }
    guard case .keyCreated(let view, let text) = try bench.admin(action) else {
      throw TokenBench.Unexpected()
    }
    if let first { _ = try bench.admin(report(first, key: view.id)) }
    return (text, view.id)
  }

  private func report(_ certificate: AgentCertificate, key: String, ca: Int64 = 0) -> TokenAction {
    .trust(
      .reportCertificate(.init(certificate: certificate.encoded, keyID: key, caExpiresUnix: ca)))
  }

  private func claims(_ reply: TokenReply) throws -> TokenClaims {
    guard case .token(let text, _, _) = reply else { throw TokenBench.Unexpected() }
    return try JWT.verify(text, keys: TokenBench.keys, wall: bench.now.wall)
  }

  @discardableResult
  private mutating func signIn(
    _ key: Key, _ certificate: AgentCertificate? = nil, as agent: String = ""
  ) throws -> TokenClaims {
    let asked = TrustKeySignIn(
      proof: try certificate.map { try proof($0, bearer: key.text, as: agent) })
    let reply: TokenReply = try bench.ask(bench.bearer(key.text), .trust(.signIn(asked)))
    return try claims(reply)
  }

  private mutating func refusal(
    _ key: Key, _ certificate: AgentCertificate? = nil, as agent: String = ""
  ) throws -> FaultCode? {
    do {
      try signIn(key, certificate, as: agent)
      return nil
    } catch let fault as Fault {
      return fault.code
    }
  }

  /// Only the board gets the policy, so no key is revoked with it.
  private mutating func applyPolicy(
    root: UInt8 = 1, revoking agents: [String] = [], strict: Bool = false
  ) throws {
    var terms: PolicyTerms = PolicyTerms()
    terms.requiresCertificates = strict
    terms.revoked = try agents.map {
      .init(agent: try AgentPattern($0, owner: "acme"), issuedBeforeUnix: second)
    }
    let policy = try TenantPolicy.sign(
      terms, of: "acme", serial: 1, at: second, salt: [1], by: signer(root))
    let version = bench.engine.rightsBoard.nextVersion(of: .policy("acme"), at: bench.now.wall)
    bench.engine.rightsBoard.merge(
      RightsEntry(.policy("acme"), version, .policy(policy)), at: bench.now.wall)
  }

  private var problems: Set<CertificateProblem> {
    Set(bench.engine.surveyCertificates(at: bench.now).counts.keys)
  }

  private var rows: [[UInt8]: [UInt8]] {
    bench.disk[.tokens, default: [:]].filter { $0.key[0] == RowKind.key && $0.key.count > 18 }
  }

  @Test(
    "A credential's URLs come from a report or a sign-in, outlast a restart, and follow a renewal")
  mutating func urls() throws {
    func groups(_ bench: TokenBench) -> [String] {
      bench.engine.surveyCertificates(at: bench.now).groups.all.map { "\($0.url) \($0.names)" }
    }
    let first = try certificate()
    let ada = try key(reporting: first)
    #expect(groups(bench) == [#" ["acme/ada"]"#])
    let released = rows
    var shown: TrustSignInProof = try proof(first, bearer: ada.text)
    shown.url = "https://n1"
    _ = try bench.ask(bench.bearer(ada.text), .trust(.signIn(TrustKeySignIn(proof: shown))))
    try signIn(ada, first)
    bench.restart()
    #expect(groups(bench) == [#"https://n1 ["acme/ada"]"#])
    // A node of 0.4.0 refuses a row with further bytes.
    #expect(released.allSatisfy { rows[$0.key]?.count == $0.value.count })
    bench.pass(.seconds(5))
    let renewed = TrustSeenCertificate(
      certificate: try certificate().encoded, keyID: ada.id, url: "https://n2")
    _ = try bench.admin(.trust(.reportCertificate(renewed)))
    #expect(groups(bench) == [#"https://n2 ["acme/ada"]"#])
    bench.pass(.seconds(90))
    #expect(groups(bench).isEmpty)
  }

  @Test(
    "A tied key ends with its certificate on every route, and a renewal revives it with new skills")
  mutating func tie() throws {
    let first = try certificate()
    let ada = try key(publish: ["acme/team/*"], reporting: first)
    #expect(try signIn(ada, first).party == Party(first, tenant: "acme"))
    #expect(try signIn(ada).expiresAt == first.expiresUnix)
    #expect(try bench.fault(TokenBench.admin, .setKeySkills(id: ada.id, [])) == .conflict)
    bench.pass(.seconds(90))
    bench.restart()
    #expect(try [refusal(ada), refusal(ada, first)] == [.tokenExpired, .tokenExpired])
    #expect(try bench.fault(bench.bearer(ada.text), .account(org: nil)) == .tokenExpired)
    let renewed = try certificate(serving: ["pay"])
    #expect(try bench.fault(bench.bearer(ada.text), report(renewed, key: ada.id)) != nil)
    for token in try [signIn(ada, renewed), signIn(ada)] {
      let scope = try InspectionScope(
        token.principal, token.scopes, token.binding, standing: token.standing)
      #expect(
        token.skills?.patterns == ["pay"] && scope.contains("acme/pay")
          && !scope.contains("acme/quote"))
    }
    #expect(try bench.fault(bench.bearer(ada.text), .proveExporter(skill: "acme/pay")) == nil)
    #expect(
      try bench.fault(bench.bearer(ada.text), .proveExporter(skill: "acme/quote")) == .forbidden)
  }

  @Test("One credential's key gives no right to another", arguments: ["job-1", nil])
  mutating func otherCredential(bound: String?) throws {
    let job = try key(for: bound, reporting: certificate(bound ?? "job-*"))
    for other in try [
      certificate("billing"), certificate("*"), certificate("job-1", tenant: "globex"),
    ] {
      #expect(try refusal(job, other) == .forbidden)
    }
    #expect(
      try bench.fault(bench.bearer(job.text), report(certificate(bound ?? "job-*"), key: job.id))
        == .forbidden)
    #expect(try bench.fault(bench.bearer(job.text), .endAgent(did: "billing")) == .forbidden)
    #expect(try signIn(job).party.name == bound ?? "job-*")
    #expect(try signIn(job, certificate(bound ?? "job-*"), as: "job-1").party.name == "job-1")
  }

  @Test("A proof holds for its bearer and its time, and the reason reaches another node")
  mutating func proofs() throws {
    let ada = try key()
    var shown: TrustSignInProof = try proof(certificate(), bearer: "another key")
    #expect(
      try bench.fault(bench.bearer(ada.text), .trust(.signIn(.init(proof: shown)))) == .forbidden)
    for time in [second - 121, .min, .max] {
      shown.timeUnix = time
      let token = bench.send(bench.bearer(ada.text), .trust(.signIn(.init(proof: shown))))
      let sent: [UInt8] = TokenAnswer.done(try #require(bench.replies[token])).encoded
      guard case .done(.failure(let fault)) = try TokenAnswer(decoding: sent) else {
        throw TokenBench.Unexpected()
      }
      #expect(fault.reason == .staleProof && fault.detail.hasSuffix(" \(second)"))
    }
  }

  @Test("A self-made certificate widens nothing, proves no name, and displaces no record")
  mutating func selfMade() throws {
    let first = try certificate()
    let ada = try key(reporting: first)
    for root in UInt8(2)..<8 {
      let token = try signIn(ada, certificate(serving: ["*"], life: 9_000, root: root, serial: 7))
      #expect(
        token.skills?.patterns == ["quote"] && token.expiresAt == first.expiresUnix
          && token.party.root == "")
    }
    #expect(rows.count == 1 + CertificateLimits.credentialsOfAgent && problems == [])
    let plain = try key(for: nil, label: "ci")
    let token = try signIn(plain, certificate("billing", root: 2))
    #expect(token.party.name == "")
    try applyPolicy()
    #expect(try refusal(plain, certificate("billing", root: 2)) == .forbidden)
    #expect((try? token.standing.admitted(by: bench.engine.rights, at: bench.now.wall)) == nil)
  }

  @Test(
    "A released credential is tied and verified by the first policy, and a plain key is never tied")
  mutating func released() throws {
    let old = try key(for: nil)
    let plain = try key(for: nil, label: "ci")
    _ = try bench.admin(.setKeySkills(id: plain.id, ["q*", "pay"]))
    let token = try signIn(old, certificate("job-*"), as: "job-1")
    try signIn(plain, certificate())
    #expect(try refusal(key(for: "bob", label: "ci"), certificate()) == nil)
    bench.pass(.seconds(90))
    #expect(try refusal(old) == nil)
    try applyPolicy(strict: true)
    #expect(token.standing.resolved(by: bench.engine.rights).party.name == "job-1")
    #expect(try [refusal(old), refusal(plain)] == [.tokenExpired, nil])
    #expect(try [refusal(old, certificate("job-*")), refusal(old)] == [nil, .forbidden])
    #expect(try signIn(plain, certificate(serving: ["quote", "x"])).skills?.patterns == ["quote"])
  }

  @Test(
    "A revocation covers earlier certificates and their tokens, but no older node's token of a reissued agent"
  )
  mutating func revocation() throws {
    let plain = try key(for: nil, label: "ci")
    let first = try certificate()
    let earlier: String = JWT.sign(try signIn(plain, first), with: TokenBench.keys)
    bench.pass(.seconds(1))
    try applyPolicy(revoking: ["ada"])
    #expect(try [refusal(plain, first), refusal(plain, certificate())] == [.keyRevoked, nil])
    #expect(try bench.fault(bench.bearer(earlier), .authenticate) == .keyRevoked)
    var older: TokenClaims = try signIn(key())
    older.statedStanding = nil
    #expect(
      try bench.fault(bench.bearer(JWT.sign(older, with: TokenBench.keys)), .authenticate) == nil)
  }

  @Test(
    "The longest skills fit into a token", arguments: [String(repeating: "n", count: 200), nil])
  mutating func longSkills(bound: String?) throws {
    let skills: [String] = (10..<30).map { "\($0)" + String(repeating: "x", count: 125) }
    let long = try certificate(bound ?? "job-*", serving: skills)
    for one in try [key(for: bound, reporting: long), key(for: bound)] {
      let served = try #require(try signIn(one, long).skills)
      #expect(skills.allSatisfy(served.covers) && !served.covers("quote"))
    }
  }

  @Test("Renewals do not grow the record, and only real problems warn")
  mutating func record() throws {
    var last = try certificate()
    let ada = try key(reporting: last)
    for _ in 0..<10 {
      bench.pass(.seconds(40))
      last = try certificate()
      try signIn(ada, last)
    }
    let before = rows
    bench.pass(.seconds(10))
    try signIn(ada, last)
    #expect(rows == before && rows.count == CertificateLimits.renewals && problems == [])
    bench.pass(.seconds(50))
    #expect(problems == [.expiring])
    bench.pass(.seconds(30))
    #expect(problems == [.expired])
    _ = try bench.admin(report(certificate(), key: ada.id, ca: second + 999))
    bench.pass(.seconds(1))
    #expect(try refusal(ada, last) == .tokenExpired)
    #expect(problems == [.caExpiring, .oldInUse])
    try signIn(ada, certificate(serial: 3))
    #expect(problems.contains(.policyBehind))
    _ = try bench.admin(.revokeKey(id: ada.id))
    #expect(problems == [])
  }

  @Test("An issuer's token has the certificate's party, and a strict policy requires it")
  mutating func issuer() throws {
    let issuer = ClusterSigner(secrets: [[UInt8](repeating: 1, count: 32)])
    let card = try TrustCard(text: issuer.sign(TrustCard(name: "id", urls: ["https://id"]), at: 0))
    let rule = TrustRule(issuer: "id", audience: "relay", claims: ["sub": "a*"])
    _ = try bench.admin(
      .trust(.addRule(TrustNewRule(tenant: "acme", rule: rule, jwks: card.json(text: "").bytes))))
    try applyPolicy(strict: true)
    let text: String = issuer.assert(
      [("sub", .string("ada"))], by: "id", to: "relay", at: second, seconds: 300)
    let caller: TokenCaller = .foreign(text, peer: "10.0.0.2")
    for shown in [nil, try proof(certificate("bob"), bearer: text)] {
      #expect(
        try bench.fault(caller, .trust(.exchange(.init(tenant: "acme", proof: shown))))
          == .forbidden)
    }
    let own = try certificate("a*")
    let reply = try bench.ask(
      caller, .trust(.exchange(.init(tenant: "acme", proof: proof(own, bearer: text)))))
    #expect(try claims(reply).party == Party(own, tenant: "acme", name: "ada") && rows.count == 1)
  }

  @Test(
    "A guest's token has the party that its home has verified, also on another node than the peers'"
  )
  mutating func guest() throws {
    var host: TokenBench = TokenBench()
    var peers: TokenBench = TokenBench()
    let cards = try [host.card("host"), peers.card("away")]
    _ = try host.admin(.trust(.addPeer(cards[1])))
    _ = try peers.admin(.trust(.addPeer(cards[0])))
    let own = try certificate("job-*")
    let job = try key(for: nil, reporting: own)
    var asked = TrustAssertionRequest(
      peer: "host", agent: "job-1", proof: try proof(own, bearer: job.text, as: "job-1"))
    let action: TokenAction = .trust(.assertion(asked))
    guard case .proven(let proven) = try bench.ask(bench.bearer(job.text), action.proof) else {
      throw TokenBench.Unexpected()
    }
    let sent: [UInt8] = TokenForward(revision: 1, TokenRequest(.proven(proven), action)).encoded
    let caller: TokenCaller = try TokenForward(decoding: sent).request.caller
    guard case .trust(.assertion(let made)) = try peers.ask(caller, action) else {
      throw TokenBench.Unexpected()
    }
    let token = try claims(
      host.ask(
        .foreign(made.token, peer: "10.0.0.2"), .trust(.exchange(.init(tenant: made.tenant)))))
    #expect(
      token.party == Party(own, tenant: "acme@away", name: "job-1")
        && token.expiresAt == own.expiresUnix)
    asked.agent = "billing"
    #expect(try peers.fault(caller, .trust(.assertion(asked))) == .forbidden)
  }
}
