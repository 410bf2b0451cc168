import Base
import BaseCrypto
import ChannelMessages
import MLSCrypto
import Testing

@testable import AgentKit
@testable import CallCrypto

/// With other tests, this suite proves the following. The relay cannot alter payloads, replace a pin or pose as a verified
/// caller. A credential is limited to its name and skills.
@Suite("Trust between callers and workers")
struct CallTrustTests {
  let acme = try! TenantRoot(tenant: "acme")
  let impostor = try! TenantRoot(tenant: "acme")
  let globex = try! TenantRoot(tenant: "globex")
  let now = CallParty.now
  let day = CallParty.day
  let secret = String(repeating: "s", count: 32)

  @Test("A new caller accepts only a key that a credential for the skill has endorsed")
  func skillKeys() throws {
    let caller = try CallParty(acme) { $0.skills = [] }
    let real = try CallParty(acme).serve()
    let plain = try CallParty(nil).serve()
    var transplanted = plain
    transplanted.keys[0].endorsement = real.keys[0].endorsement
    var byCaller = plain
    byCaller.keys[0].endorsement = Endorsement.make(
      of: plain.keys[0], identity: plain.identity, in: CallParty.skill.queue, agreementKey: [],
      expiresUnix: .max,
      by: caller.settings.credential!)
    for forged in [plain, transplanted, byCaller, try CallParty(impostor).serve()] {
      #expect(caller.refusal(of: forged) == "unverified_skill")
    }
    #expect(caller.refusal(of: real) == nil)
  }

  @Test("A skill's pin stands in for the root only until the skill has had a credential")
  func pins() throws {
    let caller = try CallParty(acme)
    let plain = try CallParty(nil, secret: secret).serve()
    try caller.trust.trust(CallParty.skill, fingerprint: Fingerprint.of(plain.identity))
    #expect(caller.refusal(of: plain) == nil)
    let moved = try CallParty(acme) { $0.importedSecret = secret }
    #expect(try caller.refusal(of: moved.serve(plain)) == nil)
    #expect(caller.refusal(of: plain) == "unverified_skill")
    #expect(caller.refusal(of: plain, named: "acme/work@east") == "unverified_skill")
  }

  @Test("The generation in a stranger's certificate retires no key")
  func strangersGeneration() throws {
    let caller = try CallParty(nil)
    let plain = try CallParty(nil, secret: secret).serve()
    let stranger = try CallParty(impostor) {
      $0.importedSecret = secret
      $0.generations = 9...9
    }
    #expect(try caller.refusal(of: stranger.serve(plain)) == nil)
    #expect(caller.refusal(of: plain) == nil)
  }

  @Test("A lie about which cluster is the agent's own does not lead to trust on first use")
  func clusters() throws {
    let forged = try CallParty(impostor).serve()
    #expect(try CallParty(acme).refusal(of: forged, named: "acme/work@home") == "unverified_skill")
    let guest = try CallParty(globex) { $0.trustedRoots = ["acme@east": acme.fingerprint] }
    #expect(
      guest.refusal(of: forged, named: "acme/work@east", as: "acme/work") == "unverified_skill")
    #expect(try guest.refusal(of: CallParty(acme).serve(), named: "acme/work@east") == nil)
  }

  @Test("A caller refuses a retired or expired key, but not the first key of a new queue")
  func oldKeys() throws {
    let worker = try CallParty(acme)
    let caller = try CallParty(acme)
    let first = try worker.serve()
    #expect(caller.refusal(of: first, at: now + 32 * day) == "unavailable")
    #expect(caller.refusal(of: first, at: now + day) == nil)
    #expect(try caller.refusal(of: worker.serve(first, at: now + day), at: now + day) == nil)
    #expect(caller.refusal(of: first, at: now + day) == "unavailable")
    #expect(try caller.refusal(of: worker.serve(at: now + 2 * day), at: now + 2 * day) == nil)
  }

  @Test("A worker verifies a caller's name and tenant by its credential, until it distrusts it")
  func callers() throws {
    let worker = try CallParty(acme)
    let config = try worker.serve()
    let own = try CallParty(acme)
    let guest = try CallParty(globex).session(to: config)
    #expect(try worker.open(own.session(to: config)).caller.isVerified)
    #expect(throws: CryptoFault.self) { try worker.open(own.session(to: config, as: "bank")) }
    for stranger in [try CallParty(impostor), try CallParty(nil)] {
      #expect(try !worker.open(stranger.session(to: config)).caller.isVerified)
    }
    #expect(try !worker.open(guest, tenant: "globex").caller.isVerified)
    try worker.trust.roots.trust(tenant: "globex", root: globex.fingerprint)
    let verified = try ["globex", "acme", "globex@east"].map {
      try worker.open(guest, tenant: $0).caller.isVerified
    }
    #expect(verified == [true, false, false])
    try worker.trust.roots.distrust(globex.fingerprint)
    #expect(try !worker.open(guest, tenant: "globex").caller.isVerified)
  }

  @Test("A stored call outlives its caller's certificate, by two weeks at most")
  func expiry() throws {
    let worker = try CallParty(acme)
    let session = try CallParty(acme) { $0.lifeSeconds = 10 }.session(to: worker.serve())
    #expect(try worker.open(session, at: now + day).caller.isVerified)
    #expect(try !worker.open(session, submitted: now + day, at: now + day).caller.isVerified)
    #expect(try !worker.open(session, at: now + 15 * day).caller.isVerified)
  }

  @Test("A leaked queue key forges neither the first piece of a request nor a later one")
  func forgery() throws {
    let worker = try CallParty(acme)
    var config = try worker.serve()
    let session = try CallParty(acme).session(to: config)
    #expect(throws: CryptoFault.self) { try worker.open(session, isForged: true) }
    config.keys[0].endorsement = []
    #expect(try !worker.open(CallParty(acme).session(to: config)).caller.isVerified)

    var reader = PieceChain(key: session.key, id: [1], authentication: session.authentication)
    var writer = reader
    var forger = PieceChain(key: session.key, id: [1])
    let piece = Piece(form: 1, data: [1], isLast: false)
    let first = try writer.seal(piece)
    _ = try reader.open(first[...], isLast: false)
    _ = try forger.open(first[...], isLast: false)
    #expect(throws: CryptoFault.self) { try reader.open(forger.seal(piece)[...], isLast: false) }
    #expect(try reader.open(writer.seal(piece)[...], isLast: false).data == [1])
  }

  @Test("A rotation keeps stored calls and the fingerprint, and locks the earlier credential out")
  func rotation() throws {
    let old = try CallParty(acme)
    let new = try CallParty(acme) { $0.generations = 1...2 }
    let caller = try CallParty(acme)
    let before = try old.serve()
    let after = try new.serve(before)
    #expect(after.identity == before.identity && after.keys.count == 2)
    #expect(try new.open(caller.session(to: before)).caller.isVerified)
    #expect(try new.open(caller.session(to: after)).caller.isVerified)
    #expect(try old.serve(after) == after)
    #expect(old.keyring.outdated?.code == "credential_outdated")
    #expect(throws: CryptoFault.self) { try old.open(caller.session(to: after)) }
    #expect(caller.refusal(of: after) == nil)
    let thief = try CallParty(acme)
    #expect(try caller.refusal(of: thief.serve(at: now + day), at: now + day) == "unavailable")
    #expect(try old.serve(before, at: now + day) == before)
  }

  @Test("A renewed credential endorses a new key, which the earlier one accepts")
  func renewal() throws {
    let old = try CallParty(acme, issued: now - day)
    let after = try CallParty(acme) { $0.lifeSeconds = 100 }.serve(old.serve())
    #expect(after.keys.count == 2)
    #expect(try old.serve(after) == after)
    #expect(try old.open(CallParty(acme).session(to: after)).caller.isVerified)
  }

  @Test(
    "An idempotency key keeps its id through an import and a rotation, and its result gets a new key"
  )
  func idempotencyKeys() throws {
    func keys(_ party: CallParty) throws -> CallKeys {
      try party.secrets.keys(ofCallTo: CallParty.skill, key: "order-7")
    }
    let plain = try keys(CallParty(nil, secret: secret))
    let rotated = try keys(
      CallParty(acme) {
        $0.importedSecret = secret
        $0.generations = 1...2
      })
    #expect(rotated.id == plain.id && rotated.digestKey == plain.digestKey)
    #expect(rotated.resultKeys.firstIndex(of: plain.resultKeys[0]) == 1)
    let first = try keys(CallParty(acme))
    let later = try keys(CallParty(acme) { $0.generations = 2...2 })
    #expect(later.id == first.id && !later.resultKeys.contains(first.resultKeys[0]))
  }

  @Test("A skill moves to a credential with its stored calls, its pins and its other replicas")
  func move() throws {
    let old = try CallParty(nil, secret: secret)
    let new = try CallParty(acme) { $0.importedSecret = secret }
    let caller = try CallParty(nil)
    let before = try old.serve()
    #expect(caller.refusal(of: before) == nil)
    let after = try old.serve(new.serve(before))
    #expect(caller.refusal(of: after) == nil && !new.secrets.requiresVerifiedCallers)
    #expect(try CallParty(acme).refusal(of: after) == nil)
    #expect(try new.open(caller.session(to: before)).first.data == [42])
    #expect(try old.open(CallParty(acme).session(to: after)).first.data == [42])
  }

  @Test("A leftover skill secret changes nothing for an agent with a credential")
  func leftover() throws {
    let worker = try CallParty(acme, secret: secret)
    #expect(try worker.serve().identity == CallParty(acme).serve().identity)
    #expect(worker.secrets.requiresVerifiedCallers)
    #expect(throws: CryptoFault.self) { try worker.serve(CallParty(nil, secret: secret).serve()) }
  }

  @Test("Only a replica without a secret of the queue accepts one from a worker")
  func handOver() throws {
    func accepts(_ party: CallParty, isTrusted: Bool) -> Bool {
      party.secrets.obstacleToHandOver(of: CallParty.skill.queue, isIdentityTrusted: isTrusted)
        == nil
    }
    #expect(try !accepts(CallParty(acme), isTrusted: true))
    #expect(try !accepts(CallParty(nil, secret: secret), isTrusted: true))
    let replica = try CallParty(nil)
    #expect(accepts(replica, isTrusted: false))
    replica.secrets.noteServing(CallParty.skill.queue, with: .directory)
    #expect(!accepts(replica, isTrusted: false) && accepts(replica, isTrusted: true))
  }

  @Test(
    "A repeated call is never attempt 1, and one that has ended or is past its limit does not start"
  )
  func replays() {
    var memory = ReplayGuard(capacity: 2)
    func start(_ submission: UInt64, lease: UInt64, at time: Int64 = 0) -> UInt32? {
      let head = CallHead(submission: submission, deadlineUnix: 100, replayLimitUnix: 1_000)
      guard case .starts(let attempt) = memory.begin(head, lease: lease, attempt: 1, at: time)
      else { return nil }
      return attempt
    }
    #expect(start(1, lease: 1) == 1)
    memory.withdraw(1)
    #expect(start(1, lease: 2) == 1)
    memory.endLease(2, .returned)
    #expect(start(1, lease: 3) == 2)
    memory.endLease(3, .answered)
    #expect(start(8, lease: 4, at: 1_060) == 2)
    #expect(start(16, lease: 5, at: 1_061) == nil)
    #expect(start(1, lease: 6) == nil)
    // The first call has moved to another queue.
    #expect(start(2, lease: 7) == 2)
  }
}
