import Base
import ChannelMessages
import MLSCrypto
import Testing

@testable import AgentKit
@testable import CallCrypto

/// With other tests, this suite proves the following. A relay's lies about policies have the outcomes that the manual's page
/// on threats states.
@Suite("Policies, and the rule for a call")
struct RightsTableTests {
  let acme = try! TenantRoot(tenant: "acme")
  var terms = PolicyTerms()

  init() throws {
    func who(_ text: String) throws -> AgentPattern { try AgentPattern(text, owner: "acme") }
    terms.revoked = try [
      .init(agent: who("job-*"), issuedBeforeUnix: 100),
      .init(agent: who("job-1"), issuedBeforeUnix: 10),
      .init(agent: who("globex/eve"), issuedBeforeUnix: nil),
    ]
    terms.callers[try NamePattern("q*")] = []
    terms.callers[try NamePattern("quote")] = try [
      .init(who: who("caf\u{e9}")), .init(who: who("globex/*"), rate: 1),
      .init(who: who("globex/vip"), rate: 9),
    ]
    terms.callers[try NamePattern("open")] = try [.init(who: who("*/*"))]
  }

  func decide(
    _ tenant: String, _ name: String, _ skill: String, issued: Int64 = 50, workers: [String] = [],
    ban: Ban? = nil,
    _ occasion: RightsTable.Occasion = .live(atUnix: 200)
  ) throws -> Ruling {
    var table = RightsTable()
    table.policies["acme"] = try acme.sign(terms, serial: 1, at: 100)
    if let ban { table.bans[ban.tenant] = [ban] }
    return table.decide(
      Party(tenant: tenant, name: name, issuedUnix: issued, expiresUnix: 300),
      calling: QueueName(tenant: "acme", skill: skill)!, .init(workerCallers: workers), occasion)
  }

  @Test("The narrowest rule applies, names are bytes, and workers only narrow")
  func callers() throws {
    #expect(try decide("acme", "caf\u{e9}", "quote").isAllowed)
    #expect(try decide("acme", "cafe\u{301}", "quote") == .notListed)
    #expect(try decide("acme", "caf\u{e9}", "query") == .notListed)
    #expect(
      try decide("globex", "vip", "quote") == .listed(terms.callers[NamePattern("quote")]![2]))
    #expect(try decide("globex", "vip", "quote", workers: ["initech"]) == .closedByWorkers)
    #expect(try decide("initech", "a", "quote", workers: ["initech"]) == .notListed)
    #expect(try decide("globex", "vip", "other") == .closedByWorkers)
    #expect(try decide("initech", "", "open").isAllowed)
    #expect(try decide("acme@b", "a", "open") == .notListed)
  }

  @Test("A revocation cancels stored calls, and an expiry or a suspension keeps them")
  func endings() throws {
    let stored = RightsTable.Occasion.stored(createdUnixMs: 5)
    #expect(try decide("acme", "job-1", "other", stored).cancelsStoredCalls)
    #expect(try decide("acme", "job-1", "other", issued: 100).isAllowed)
    #expect(try decide("globex", "eve", "quote", issued: 199, stored).cancelsStoredCalls)
    #expect(try decide("acme", "a", "other", .live(atUnix: 301)) == .expired(atUnix: 300))
    let suspended = try decide("x@b", "a", "other", ban: Ban(.suspended, tenant: "@b"), stored)
    #expect(!suspended.isAllowed && !suspended.cancelsStoredCalls)
    let lifted = Ban(.revoked, tenant: "x@b", liftedUnixMs: 6)
    #expect(try decide("x@b", "a", "other", ban: lifted, stored).cancelsStoredCalls)
    #expect(try decide("x@b", "a", "other", ban: lifted, .stored(createdUnixMs: 6)).isAllowed)
  }

  @Test("A worker endorses its own key again, but not a thief's key under the same id")
  func reendorsement() throws {
    let now = CallParty.now
    let queue = CallParty.skill.queue
    let thief = try CallParty(acme, issued: now - 10)
    let worker = try CallParty(acme) { $0.generations = 1...2 }
    var config = try worker.serve()
    #expect(try worker.keyring.makeKey(at: now, mayReuse: true).id == config.keys[0].id)
    var forged = try thief.serve().keys[0]
    forged.id = config.keys[0].id
    forged.signature = try thief.keyring.signer.sign(
      "posthouse queue key", forged.signed(for: queue))
    forged.endorsement = Endorsement.make(
      of: forged, identity: config.identity, in: queue, agreementKey: [], expiresUnix: .max,
      by: thief.settings.credential!)
    config.keys = [forged]
    _ = worker.keyring.receive(config)
    #expect(try worker.keyring.makeKey(at: now, mayReuse: true).publicKey != forged.publicKey)
  }

  @Test("No altered byte changes a policy's rules, and its head names no other tenant")
  func signature() throws {
    let policy = try acme.sign(terms, serial: 1, at: 100)
    #expect(policy.terms == terms && !policy.encodedHead.contains(Array("globex".utf8)))
    for index in policy.encoded.indices {
      var altered = policy.encoded
      altered[index] ^= 1
      #expect((try? TenantPolicy(decoding: altered))?.isComplete != true)
    }
  }

  @Test(
    "A worker holds the next generation without using it, follows another worker there, and cannot claim more"
  )
  func generations() throws {
    let ready = try CallParty(acme) { $0.acceptedBySkill[try! NamePattern("work")] = 1...2 }
    let behind = try CallParty(acme)
    let first = try behind.serve(ready.serve())
    #expect(first.keys.count == 1 && behind.keyring.outdated == nil)
    let second = try CallParty(acme) { $0.generations = 1...2 }.serve(first)
    var third = try ready.serve(second, at: CallParty.now + 2 * CallParty.day)
    func generation() -> UInt32? {
      Endorsement(of: third.keys.last!, identity: third.identity, in: CallParty.skill.queue)?
        .generation
    }
    #expect(third.keys.count == 3 && generation() == 2)
    third.keys[2].endorsement = Endorsement.make(
      of: third.keys[2], identity: third.identity, in: CallParty.skill.queue, agreementKey: [],
      expiresUnix: .max,
      generation: 2, by: behind.settings.credential!)
    #expect(generation() == nil)
  }
}
