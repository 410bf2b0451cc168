import Base
import BaseCrypto
import Codec
import CredentialMessages
import Digest
import Rights
import TestKit
import Testing
import TrustMessages

@testable import Token

/// Signs a change of `parents`, as the command line does. `statesAncestors` false: as version 0.4.0 does.
private func change(
  _ parents: [TenantPolicy], revoking: String? = nil, unrevoking: String? = nil,
  statesAncestors: Bool = true, root: UInt8 = 1
) throws -> TenantPolicy {
  var terms = PolicyTerms()
  for parent in parents { terms.unite(with: parent.terms) }
  if let revoking {
    terms.add([.init(agent: try AgentPattern(revoking, owner: "acme"), issuedBeforeUnix: nil)])
  }
  terms.revoked.removeAll { $0.agent.name.name == unrevoking }
  let key = try #require(Ed25519Key(seed: Secret([UInt8](repeating: root, count: 32))))
  return try TenantPolicy.sign(
    terms, of: "acme", serial: (parents.map(\.serial).max() ?? 0) + 1,
    after: statesAncestors ? TenantPolicy.ancestors(after: parents.flatMap(\.branches)) : [],
    at: 1, salt: [1], by: key)
}

private func revoked(_ policy: TenantPolicy?) -> Set<String> {
  Set(policy?.terms.revoked.map(\.agent.name.description) ?? [])
}

private func put(_ policy: TenantPolicy) -> TokenAction {
  .trust(.putPolicy(.init(policy: policy.encoded)))
}

@Suite("Revocations only grow when two histories of a policy meet")
struct PolicyForkTests {
  @Test("Boards that meet random histories in any order agree on their union", arguments: 1...40)
  func union(seed: UInt64) throws {
    var draws = seed << 32
    func draw(_ count: Int) -> Int {
      draws += 1
      return Int(splitMix(draws) % UInt64(count))
    }
    var all = [try change([], revoking: "first")]
    var leaves = Set([all[0].name])
    for number in 1...7 {
      let parent = all[draw(all.count)]
      all.append(try change([parent], revoking: "agent-\(number)"))
      leaves.remove(parent.name)
      leaves.insert(all[number].name)
    }
    var boards = [RightsBoard](repeating: RightsBoard(), count: 3)
    func send(_ entry: RightsEntry?, to place: Int) throws {
      guard let entry else { return }
      boards[place].merge(try #require(RightsEntry(decoding: entry.encoded)), at: .zero)
    }
    for policy in all {
      // A restore from before the first policy has the root registered again.
      let version = RightsEntry.Version(era: 1, stamp: Int64(draw(2)))
      try send(RightsEntry(.policy("acme"), version, .policy(policy)), to: draw(3))
      try send(boards[draw(3)][.policy("acme")], to: draw(3))
    }
    for place in [0, 1, 2, 0] { try send(boards[place][.policy("acme")], to: (place + 1) % 3) }
    let result = try #require(boards[0].table.policies["acme"])
    #expect(boards.allSatisfy { $0[.policy("acme")] == boards[0][.policy("acme")] })
    #expect(revoked(result).count == all.count && Set(result.branches.map(\.name)) == leaves)
  }

  @Test("Only a policy that descends from a revocation takes it back")
  func explicit() throws {
    let backup = try change([], revoking: "early")
    let lost = try change([backup], revoking: "ada")
    let later = try change([change([backup], revoking: "bob")], unrevoking: "early")
    let forked = later.joined(with: lost)
    #expect(revoked(forked) == ["early", "ada", "bob"] && forked.encodedHead == later.encodedHead)
    let healed = try change([forked], unrevoking: "ada")
    for old in [backup, lost, later, forked] { #expect(healed.joined(with: old) == healed) }
  }

  @Test("A lost branch without any revocation is a rival too, as it may have denied a caller")
  func rivalRules() throws {
    let backup = try change([])
    let lost = try change([backup])
    let later = try change([change([backup], revoking: "bob")])
    #expect(later.joined(with: lost).rivals == [lost])
  }

  @Test("A rival keeps its revocations beside a policy of over half the size limit")
  func largeRival() throws {
    var terms = PolicyTerms()
    for number in 1...300 {
      let name = String(repeating: "a", count: 1_000) + "\(number)"
      terms.add([.init(agent: try AgentPattern(name, owner: "acme"), issuedBeforeUnix: nil)])
    }
    let key = try #require(Ed25519Key(seed: Secret([UInt8](repeating: 1, count: 32))))
    let backup = try TenantPolicy.sign(terms, of: "acme", serial: 1, at: 1, salt: [1], by: key)
    let joined = try change([change([backup], revoking: "bob")]).joined(
      with: change([backup], revoking: "ada"))
    let isRevoked = revoked(joined).contains("ada")
    #expect(isRevoked)
    let decoded = try TenantPolicy(decoding: joined.encoded)
    let parts = try joined.uploads.map { try TenantPolicy(decoding: $0) }
    let isWhole = decoded == joined && parts.count == 2 && parts[0].joined(with: parts[1]) == joined
    #expect(isWhole)
    let answer = TrustStoredPolicy(joined)
    let isSplit =
      answer.policy == parts[1].encoded && answer.policy + answer.rivals == joined.encoded
    #expect(isSplit)
  }

  @Test("Neither an ancestor nor another root's policy passes for a rival")
  func falseRivals() throws {
    let old = try change([], revoking: "ada", statesAncestors: false)
    var newest = try change([old], unrevoking: "ada")
    for _ in 0...CredentialLimits.policyAncestors { newest = try change([newest]) }
    let foreign = try change([], revoking: "bob", root: 2)
    let padding = EncodedPolicy(rivals: [old.encoded, foreign.encoded, [1, 2, 3]]).encoded()
    #expect(try TenantPolicy(decoding: newest.encoded + padding) == newest)
  }

  @Test("A node takes the lost branch from an agent, and no command of 0.4.0 drops it")
  func offer() throws {
    var bench = TokenBench()
    let owner = try bench.tenant("acme")
    let agent = try bench.bearer(bench.jwt(owner))
    let backup = try change([])
    let lost = try change([backup], revoking: "ada")
    let later = try change([change([backup])], revoking: "bob")
    #expect(try bench.fault(owner, put(later)) == nil)
    #expect(try bench.fault(agent, put(backup)) == .conflict)
    #expect(try bench.fault(agent, put(lost)) == nil)
    #expect(try bench.fault(owner, put(later)) == nil)
    let stored = bench.engine.accounts[TenantID(org: "acme")]?.policy?.policy
    #expect(revoked(stored) == ["ada", "bob"])
    #expect(try bench.fault(owner, put(change([later], statesAncestors: false))) == .conflict)
    let healed = try change([#require(stored)])
    #expect(try bench.fault(owner, put(healed)) == nil)
  }
}
