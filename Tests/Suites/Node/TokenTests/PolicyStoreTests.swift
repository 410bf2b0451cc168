import Base
import BaseCrypto
import Digest
import Rights
import TestKit
import Testing
import TrustMessages

@testable import Token

/// The wall clock of a new `TokenBench`.
private let start: Int64 = 1_800_000_000

private func signed(
  _ serial: UInt64, root: UInt8 = 1, tenant: String = "acme", revoking agents: [String] = [],
  before: Int64 = start + 1
) throws -> TenantPolicy {
  var terms = PolicyTerms()
  terms.revoked = try agents.map {
    .init(agent: try AgentPattern($0, owner: tenant), issuedBeforeUnix: before)
  }
  guard let key = Ed25519Key(seed: Secret([UInt8](repeating: root, count: 32))) else {
    throw TokenBench.Unexpected()
  }
  return try TenantPolicy.sign(terms, of: tenant, serial: serial, at: start, salt: [1], by: key)
}

private func put(_ policy: TenantPolicy, replacing: Bool = false, follows: [UInt8]? = nil)
  -> TokenAction
{
  .trust(.putPolicy(.init(policy: policy.encoded, replaceRoot: replacing, follows: follows)))
}

extension TokenBench {
  fileprivate mutating func keyOfAgent(_ agent: String) throws -> TokenCaller {
    let action: TokenAction = .createBoundKey(
      org: "acme", label: "", scopes: ["keys", "channels", "invites"], ttlSeconds: nil,
      agent: agent, publish: [], read: [])
    guard case .keyCreated(_, let text) = try admin(action) else { throw Unexpected() }
    return bearer(text)
  }

  fileprivate var storedSerial: UInt64? {
    engine.accounts[TenantID(org: "acme")]?.policy?.policy.serial
  }

  /// Does the host's part until the accounts and the board agree.
  fileprivate mutating func repairPolicies() throws {
    for _ in 0..<2 {
      for repair in engine.policyRepairs.values {
        switch repair {
        case .publish(let entry): engine.rightsBoard.merge(entry, at: now.wall)
        case .restore(let org): _ = try admin(.trust(.restorePolicy(TrustFilter(name: org))))
        case .outlived: throw Unexpected()
        }
      }
    }
    #expect(engine.policyRepairs.isEmpty)
  }
}

@Suite struct PolicyStoreTests {
  @Test func onlyAnUnboundKeyRegistersARootAndAnyTokenOffersANewerPolicy() throws {
    var bench = TokenBench()
    let owner = try bench.tenant("acme")
    let token = try bench.jwt(owner)
    let lesser: [TokenCaller] = [bench.bearer(token), try bench.keyOfAgent("ada")]
    for caller in lesser { #expect(try bench.fault(caller, put(signed(1))) == .forbidden) }
    #expect(try bench.fault(owner, put(signed(1, tenant: "globex"))) == .forbidden)
    #expect(try bench.fault(owner, put(signed(1), follows: [])) == nil)
    for (serial, caller) in zip(UInt64(2)..., lesser) {
      #expect(try bench.fault(caller, put(signed(9, root: 2), replacing: true)) == .forbidden)
      #expect(try bench.fault(caller, put(signed(serial))) == nil)
    }
    try bench.repairPolicies()
    #expect(try bench.fault(owner, put(signed(9, root: 2))) == .conflict)
    bench.now.wall = Instant(nanoseconds: bench.now.wall.nanoseconds - 1_000_000_000)
    #expect(try bench.fault(owner, put(signed(1, root: 2), replacing: true)) == nil)
    try bench.repairPolicies()
    #expect(try bench.engine.rightsBoard.table.policies["acme"] == signed(1, root: 2))
  }

  @Test func anOlderAnIncompleteOrAConcurrentPolicyIsRefused() throws {
    var bench = TokenBench()
    let owner = try bench.tenant("acme")
    for _ in 0..<2 { #expect(try bench.fault(owner, put(signed(2), follows: [])) == nil) }
    #expect(try bench.fault(owner, put(signed(1), replacing: true)) == .conflict)
    #expect(try bench.fault(owner, put(signed(3), follows: [])) == .conflict)
    let head = try TenantPolicy(decoding: signed(3).encodedHead)
    let early = try signed(3, revoking: ["ada"], before: start + 301)
    for policy in [head, early] { #expect(try bench.fault(owner, put(policy)) == .badRequest) }
    #expect(try bench.fault(owner, put(signed(3), follows: sha256(signed(2).encoded))) == nil)
  }

  @Test func oneWriteStoresThePolicyAndRevokesEarlierKeysWithTheirInvites() throws {
    var bench = TokenBench()
    let owner = try bench.tenant("acme")
    let earlier = try bench.keyOfAgent("ada")
    _ = try bench.ask(owner, .registerChannel(name: "acme/a/b"))
    _ = try bench.invite(earlier, "acme/a/b")
    bench.pass(.seconds(1))
    let later = try bench.keyOfAgent("ada")
    bench.holdsWrites = true
    bench.send(owner, put(try signed(1, revoking: ["*"])))
    #expect(bench.waiting.count == 1)
    bench.restart(losing: false)
    #expect(bench.storedSerial == 1)
    #expect(try bench.fault(earlier, .authenticate) == .keyRevoked)
    for caller in [owner, later] { #expect(try bench.fault(caller, .authenticate) == nil) }
    #expect(bench.engine.accounts[TenantID(org: "acme")]?.invites.isEmpty == true)
  }

  @Test func aRestoredAccountTakesTheBoardsPolicyAndRevokesAgain() throws {
    var bench = TokenBench()
    let owner = try bench.tenant("acme")
    let ada = try bench.keyOfAgent("ada")
    var restored: TokenBench = bench
    _ = try bench.ask(owner, put(signed(2, revoking: ["ada"])))
    try bench.repairPolicies()
    restored.engine.rightsBoard = bench.engine.rightsBoard
    #expect(try restored.fault(owner, put(signed(1))) == .conflict)
    try restored.repairPolicies()
    restored.restart()
    #expect(restored.storedSerial == 2)
    #expect(try restored.fault(ada, .authenticate) == .keyRevoked)
  }

  @Test func aPolicyEndsWithItsTenantUnlessAFailoverUndoesTheDeletion() throws {
    var bench = TokenBench()
    let owner = try bench.tenant("acme")
    _ = try bench.ask(owner, put(signed(5)))
    try bench.repairPolicies()
    var follower: TokenBench = bench
    _ = try bench.admin(.deleteTenant(org: "acme"))
    let successor = try bench.tenant("acme")
    try bench.repairPolicies()
    #expect(bench.storedSerial == nil && bench.engine.rightsBoard.table.policies.isEmpty)
    follower.engine.rightsBoard = bench.engine.rightsBoard
    try follower.repairPolicies()
    #expect(follower.engine.rightsBoard.table.policies["acme"]?.serial == 5)
    #expect(try bench.fault(successor, put(signed(1, root: 2))) == nil)
  }

  @Test func boardsAgreeInWhateverOrderEntriesArrive() throws {
    let lifted = Ban(.revoked, tenant: "globex@b", agent: "bob", liftedUnixMs: 0)
    let newest = try signed(2, root: 2)
    let entries: [RightsEntry] = try [
      RightsEntry(.policy("acme"), .init(era: 1, stamp: 9), .removed),
      RightsEntry(.policy("acme"), .init(era: 2, stamp: 1), .policy(signed(7))),
      RightsEntry(.policy("acme"), .init(era: 2, stamp: 2), .policy(signed(1, root: 2))),
      RightsEntry(.policy("acme"), .init(era: 2, stamp: 2), .policy(newest)),
      RightsEntry(.ban([1]), .init(stamp: 1), .ban(Ban(.revoked, tenant: "globex@b"))),
      RightsEntry(.ban([1]), .init(stamp: 2), .ban(lifted), expiresUnix: 5),
    ]
    for entry in entries { #expect(RightsEntry(decoding: entry.encoded) == entry) }
    var random = SimRandom(seed: 1)
    for _ in 0..<30 {
      var board = RightsBoard()
      for entry in entries.shuffled(using: &random) { board.merge(entry, at: .zero) }
      #expect(board.table.policies == ["acme": newest])
      #expect(board.table.bans == ["globex@b": [lifted]])
      let listed = (0..<board.sequence).flatMap { board.changes(after: $0, limit: 1).digests }
      #expect(listed.compactMap(board.entry(withDigest:)).count == 2)
      _ = board.expire(at: Instant(nanoseconds: 5_000_000_000))
      #expect(board.table.bans.isEmpty)
    }
  }
}
