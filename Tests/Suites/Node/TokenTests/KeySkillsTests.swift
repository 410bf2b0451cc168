import Base
import Digest
import Testing
import TrustMessages

@testable import Token

/// With other tests, this suite proves the following. An expired worker starts no call, and a credential's key serves and
/// exports only the credential's skills. A credential's API key claims and exports only its skills.
@Suite("The skills that a key may serve", .timeLimit(.minutes(10))) struct KeySkillsTests {
  private typealias Key = (caller: TokenCaller, id: String)

  private var bench = TokenBench()
  private let acme: TokenCaller

  init() throws {
    acme = try bench.tenant("acme")
    var away = TokenBench()
    _ = try bench.card("host")
    _ = try bench.admin(.trust(.addPeer(away.card("away"))))
  }

  private mutating func key(
    serving skills: [String]?, agent: String? = "bob", label: String = "credential",
    scopes: Scopes = .agent, read: [String] = [], by maker: TokenCaller? = nil
  ) throws -> Key {
    var action = TokenAction.createKey(
      org: nil, label: label, scopes: scopes.names, ttlSeconds: nil)
    if let agent {
      action = .createBoundKey(
        org: nil, label: label, scopes: scopes.names, ttlSeconds: nil, agent: agent, publish: [],
        read: read)
    }
    guard case .keyCreated(let view, let text) = try bench.ask(maker ?? acme, action) else {
      throw TokenBench.Unexpected()
    }
    if let skills { _ = try bench.ask(acme, .setKeySkills(id: view.id, skills)) }
    return (bench.bearer(text), view.id)
  }

  /// Checks that exporting and withdrawing agree, whether or not the tenant's node has the peer.
  private mutating func exportable(by key: Key) throws -> [String] {
    var allowed: [String] = []
    for skill in ["pay", "payroll", "report-1"] {
      let export = TrustExport(skill: "acme/" + skill, peer: "away")
      let actions: [TokenAction] = [.trust(.export(export)), .trust(.unexport(export))]
      var outcomes: Set<FaultCode?> = []
      for action in actions + actions.map(\.proof) {
        outcomes.insert(try bench.fault(key.caller, action))
      }
      #expect(outcomes == [nil] || outcomes == [.forbidden])
      if outcomes == [nil] { allowed.append(skill) }
    }
    return allowed
  }

  private mutating func claimed(by key: Key) throws -> [String]? {
    let token = try bench.jwt(key.caller)
    return try JWT.verify(token, keys: bench.engine.signingKeys, wall: bench.now.wall).skills?
      .patterns
  }

  @Test(
    "A key's exports and tokens follow its list, also after a restart", arguments: ["bob", nil])
  mutating func list(agent: String?) throws {
    let caller = try key(serving: [], agent: agent)
    let worker = try key(serving: ["report-*", "pay"], agent: agent)
    for _ in 0..<2 {
      #expect(try exportable(by: caller) == [])
      #expect(try claimed(by: caller) == [])
      #expect(try exportable(by: worker) == ["pay", "report-1"])
      #expect(try claimed(by: worker) == ["pay", "report-*"])
      bench.restart()
    }
  }

  @Test("A credential's key without a list still serves, but exports only a skill that it names")
  mutating func unrecorded() throws {
    let released = try key(serving: nil)
    #expect(try claimed(by: released) == nil)
    #expect(try exportable(by: released) == [])
    #expect(try exportable(by: key(serving: nil, agent: nil)) == [])
    #expect(try exportable(by: key(serving: nil, read: ["acme/*", "acme/skills/pay"])) == ["pay"])
    #expect(try exportable(by: key(serving: nil, label: "ci")).count == 3)
  }

  @Test("A key gains no skill by changing a list, making a key or managing issuers")
  mutating func widening() throws {
    let caller = try key(serving: [])
    let maker = try key(serving: ["pay", "report-*"], agent: nil, scopes: .all)
    #expect(try claimed(by: key(serving: nil, by: maker.caller)) == ["pay", "report-*"])
    for wider in ["*", "pay*", "report*", "payroll"] {
      #expect(try bench.fault(maker.caller, .setKeySkills(id: maker.id, [wider])) == .forbidden)
    }
    #expect(try bench.fault(maker.caller, .trust(.addRule(.init()))) == .forbidden)
    let change = TokenAction.setKeySkills(id: caller.id, ["report-a*"])
    let token = try bench.jwt(acme)
    let strangers = try [
      bench.tenant("globex"), key(serving: nil, agent: "eve", scopes: .all).caller,
    ]
    #expect(try bench.fault(caller.caller, change) == .forbidden)
    #expect(try bench.fault(bench.bearer(token), change) == .forbidden)
    for stranger in strangers { #expect(try bench.fault(stranger, change) == .notFound) }
    #expect(try bench.fault(maker.caller, change) == nil)
  }

  @Test("The longest list fits into a token, and a refused list changes nothing")
  mutating func bounds() throws {
    let longest = (10..<28).map { "\($0)" + String(repeating: "x", count: 125) }
    let worker = try key(serving: longest, agent: nil, scopes: .all)
    #expect(try bench.fault(acme, .setKeySkills(id: worker.id, longest + ["a"])) == .tooLarge)
    for bad in ["", "a b", "acme/pay", "a*b", "**", "é"] {
      #expect(try bench.fault(acme, .setKeySkills(id: worker.id, [bad])) == .badRequest)
    }
    #expect(try claimed(by: worker) == longest)
  }
}
