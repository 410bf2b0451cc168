import AgentStore
import Base
import ChannelMessages
import Testing

@testable import AgentKit
@testable import CallCrypto

@Suite("Policies in an agent's trust")
struct PolicyTrustTests {
  let acme: TenantRoot = try! TenantRoot(tenant: "acme")
  let globex: TenantRoot = try! TenantRoot(tenant: "globex")
  let now: Int64 = CallParty.now

  /// The entry for `revoking` covers the credentials that were issued before `now`.
  private func policy(
    _ root: TenantRoot, _ serial: UInt64, revoking: String? = nil, partners: [TenantRoot] = [],
    callers: [String]? = nil
  ) throws -> TenantPolicy {
    var terms = PolicyTerms()
    if let revoking {
      terms.revoked = [
        .init(agent: try AgentPattern(revoking, owner: root.tenant), issuedBeforeUnix: now)
      ]
    }
    for partner in partners {
      terms.partners[partner.tenant, default: []].append(partner.fingerprint)
    }
    terms.callers[try NamePattern("work")] = try callers?.map {
      PolicyTerms.Caller(who: try AgentPattern($0, owner: root.tenant))
    }
    return try root.sign(terms, serial: serial, at: now)
  }

  private func head(_ policy: TenantPolicy) throws -> TenantPolicy {
    try TenantPolicy(decoding: policy.encodedHead)
  }

  private func show(_ policy: TenantPolicy, to parties: CallParty...) {
    for party in parties { _ = party.trust.roots.receive(policy, of: policy.tenant) }
  }

  @Test("No older, foreign or stripped policy is accepted, under any name, also after a restart")
  func acceptance() throws {
    let settings: CallSettings = try CallParty(acme).settings.forCalls
    let store = try AgentStore()
    defer { store.end() }
    let before = TrustedRoots(settings, store)
    #expect(try before.receive(policy(acme, 1), of: "acme") == .accepted)
    #expect(try before.receive(policy(acme, 2), of: "acme") == .accepted)
    let roots = TrustedRoots(settings, store)
    for name in ["acme", "acme@east", "globex"] {
      #expect(try roots.receive(policy(acme, 1), of: name) == .outdated)
      #expect(try roots.receive(head(policy(acme, 3)), of: name) == .incomplete)
      #expect(try roots.receive(policy(TenantRoot(tenant: "acme"), 9), of: name) != .accepted)
    }
    #expect(roots.policy(of: "acme")?.serial == 2)
  }

  @Test("An agent keeps a revocation that a newer policy of another history lacks")
  func fork() throws {
    let settings: CallSettings = try CallParty(acme).settings.forCalls
    let store = try AgentStore()
    defer { store.end() }
    let lost = try policy(acme, 1, revoking: "ada")
    let later = try acme.sign(PolicyTerms(), serial: 2, after: [.none], at: now)
    let before = TrustedRoots(settings, store)
    #expect([lost, later].map { before.receive($0, of: "acme") } == [.accepted, .forked])
    let roots = TrustedRoots(settings, store)
    #expect(roots.receive(later, of: "acme") == .outdated)
    #expect(roots.ownPolicy?.serial == 2 && roots.ownPolicy?.terms.revoked == lost.terms.revoked)
    let ancestors = TenantPolicy.ancestors(after: [lost, later])
    let healed = try acme.sign(PolicyTerms(), serial: 3, after: ancestors, at: now)
    #expect(roots.receive(healed, of: "acme") == .accepted && roots.ownPolicy == healed)
  }

  @Test("Callers wait while a revoked worker's key is replaced, and stored calls still run")
  func revokedWorker() throws {
    let config: QueueConfig = try CallParty(acme, issued: now - 1) { $0.agent = "ada" }.serve()
    let worker = try CallParty(acme, issued: now - 2)
    let caller = try CallParty(acme)
    let stored: CallSession = try caller.session(to: config)
    #expect(try worker.serve(config) == config && caller.refusal(of: config) == nil)
    show(try policy(acme, 1, revoking: "ada"), to: worker, caller)
    #expect(caller.refusal(of: config) == "unavailable")
    #expect(caller.refusal(of: config, named: "acme/work@east") == "unavailable")
    #expect(try caller.refusal(of: worker.serve(config)) == nil)
    #expect(try worker.open(stored).access == .admitted)
  }

  @Test("A revocation covers a known session, a backdated request and one name of a pattern")
  func revokedCaller() throws {
    let worker = try CallParty(acme)
    let config: QueueConfig = try worker.serve()
    let jobs = try CallParty(acme, issued: now - 100) { $0.agent = "job-*" }
    let session: CallSession = try jobs.session(to: config, as: "job-7")
    #expect(try worker.open(session).access == .admitted)
    show(try policy(acme, 1, revoking: "job-7"), to: worker)
    #expect(
      try worker.open(session, submitted: now - 50).access
        == .refused("the policy of acme revokes acme/job-7"))
    #expect(try worker.open(jobs.session(to: config, as: "job-8")).access == .admitted)
    let successor = try CallParty(acme) { $0.agent = "job-7" }
    #expect(try worker.open(successor.session(to: config, as: "job-7")).access == .admitted)
  }

  @Test("An unverified name matches only *", arguments: ["shop", "s*", "*"])
  func unverifiedName(rule: String) throws {
    let worker = try CallParty(acme)
    let config: QueueConfig = try worker.serve()
    show(try policy(acme, 1, callers: [rule]), to: worker)
    #expect(try worker.open(CallParty(acme).session(to: config)).access == .admitted)
    for stranger in [try CallParty(nil), try CallParty(TenantRoot(tenant: "acme"))] {
      let isAdmitted: Bool = try worker.open(stranger.session(to: config)).access == .admitted
      #expect(isAdmitted == (rule == "*"))
    }
  }

  @Test("A partner has several roots, and a removed partner is not trusted on first use")
  func partners() throws {
    let second = try TenantRoot(tenant: "acme")
    let configs: [QueueConfig] = try [acme, second, nil].map { try CallParty($0).serve() }
    let caller = try CallParty(globex)
    show(try policy(globex, 1, partners: [acme, second]), to: caller)
    #expect(configs.map { caller.refusal(of: $0) } == [nil, nil, "unverified_skill"])
    show(try policy(globex, 2), to: caller)
    #expect(configs.allSatisfy { caller.refusal(of: $0) == "unverified_skill" })
    let configured = try CallParty(globex) { $0.trustedRoots["acme"] = acme.fingerprint }
    show(try policy(globex, 1, partners: [second]), to: configured)
    #expect(configs.map { configured.refusal(of: $0) == nil } == [false, true, false])
  }

  @Test("A partner's certificate is a floor, and its head may come before its root is trusted")
  func floors() throws {
    let worker = try CallParty(acme)
    let config: QueueConfig = try worker.serve()
    func access(_ root: TenantRoot, floor: UInt64) throws -> CallerAccess {
      let guest = try CallParty(root) { $0.policySerial = floor }
      return try worker.open(guest.session(to: config), tenant: "globex").access
    }
    show(try head(policy(globex, 1)), to: worker)
    #expect(try access(globex, floor: 9) == .closed)
    show(try policy(acme, 1, partners: [globex], callers: ["globex/*"]), to: worker)
    _ = try access(TenantRoot(tenant: "globex"), floor: 9)
    #expect(try access(globex, floor: 1) == .admitted)
    let waiting = CallerAccess.awaitsPolicy(
      "the policy of globex has at least the serial 2, but the relay has shown only the serial 1")
    #expect(try [access(globex, floor: 2), access(globex, floor: 1)] == [waiting, waiting])
    show(try head(policy(globex, 2)), to: worker)
    #expect(try access(globex, floor: 2) == .admitted)
  }
}
