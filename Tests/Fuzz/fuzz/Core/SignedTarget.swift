import AgentBase
import Base
import BaseCrypto
import CallCrypto
import CallVectors
import ChannelMessages
import Codec
import CredentialMessages
import Credentials
import Digest
import MLSCrypto
import RelayAccess
import Seeded

/// Another agent's content under a valid signature: a certificate's claims, a queue key with its endorsement, a record, and
/// the head and the rules of a policy.
struct SignedTarget: FuzzTarget {
  static let name = "signed"
  static let wantedShare = 20_000
  let corpus: [[UInt8]]
  private let skill = SampleSkill()
  private let root: Ed25519Key = valid(Ed25519Key(seed: Secret([UInt8](repeating: 1, count: 32))))

  init() {
    let claims = EncodedClaims(
      rootKey: root.publicKey, tenant: "acme", agent: "shop", key: root.publicKey,
      skills: ["mail-*"], generation: 1,
      issuedUnix: skill.now, expiresUnix: skill.now + 60)
    let key = QueueKey(id: 1, number: 1, publicKey: root.publicKey, createdUnix: skill.now)
    let record = SkillRecord(
      name: skill.address.description, description: "Sends mail.", tags: ["a": "b"],
      examples: ["{}"])
    let head = EncodedPolicyHead(
      rootKey: root.publicKey, tenant: "acme", serial: 1, signedUnix: skill.now,
      revoked: [EncodedRevocation(agent: "acme/job-*", issuedBeforeUnix: skill.now)],
      generations: [EncodedSkillGeneration(skill: "mail-*", active: 2, next: 3)])
    let rules = EncodedPolicyRules(
      partners: [EncodedPartner(tenant: "globex@b", roots: [Fingerprint.of(root.publicKey)])],
      skills: [
        EncodedSkillCallers(
          skill: "mail-*", callers: [EncodedCallerRule(who: "globex@b/*", rate: 2.5)])
      ])
    corpus = [claims.encoded(), key.encoded(), record.encoded(), head.encoded(), rules.encoded()]
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    let content = Array(input) + random.boundaryFields(upTo: 8)
    let odd = random.pick(Mutator.oddIntegers)
    switch origin {
    case 0: return try readCertificate(content)
    case 1: return readKey(content, expiresUnix: Int64(bitPattern: odd))
    case 3: return try readPolicy(head: content, rules: corpus[4])
    case 4: return try readPolicy(head: corpus[3], rules: content)
    default: return try readRecord(content, workers: UInt32(truncatingIfNeeded: odd))
    }
  }

  private func readCertificate(_ claims: [UInt8]) throws(Finding) -> Bool {
    guard (try? EncodedClaims(decoding: claims)) != nil else { return false }
    let signed = EncodedCertificate(
      claims: claims, signature: root.sign(Array("posthouse certificate\0".utf8) + claims))
    guard let certificate = try? AgentCertificate(decoding: signed.encoded()) else { return false }
    _ = certificate.expiresSoon(at: skill.now)
    try check(certificate.expiryText.utf8.count == 24, "the expiry is \(certificate.expiryText)")
    try check(
      skill.agent.trust.roots.judge(certificate, of: "acme", at: skill.now) != .verified,
      "another root is trusted")
    return true
  }

  private func readPolicy(head: [UInt8], rules: [UInt8]) throws(Finding) -> Bool {
    guard var message = try? EncodedPolicyHead(decoding: head),
      (try? EncodedPolicyRules(decoding: rules)) != nil
    else { return false }
    message.rulesDigest = sha256(rules)
    let bytes = message.encoded()
    let signed = EncodedPolicy(
      head: bytes, signature: root.sign(Array("posthouse policy\0".utf8) + bytes), rules: rules)
    guard let policy = try? TenantPolicy(decoding: signed.encoded()) else { return false }
    try check(
      policy.terms.difference(from: policy.terms, owner: "acme").isEmpty,
      "a policy differs from itself")
    return true
  }

  private func readKey(_ content: [UInt8], expiresUnix: Int64) -> Bool {
    guard var key = try? QueueKey(decoding: content) else { return false }
    let keyring: QueueKeyring = skill.makeKeyring()
    let address = skill.address
    key.signature = valid(
      try? keyring.signer.sign("posthouse queue key", key.signed(for: address.queue)))
    key.endorsement = Endorsement.make(
      of: key, identity: keyring.identity, in: address.queue, agreementKey: key.publicKey,
      expiresUnix: expiresUnix, by: skill.credential)
    let config = QueueConfig(identity: keyring.identity, keys: [key])
    _ = keyring.receive(config)
    _ = keyring.nextReview(after: skill.now)
    if keyring.needsKey(at: skill.now, isEndorsementStored: true) {
      _ = valid(try? keyring.makeKey(at: skill.now))
    }
    let caller = VectorAgent(skill.agent.settings)
    var source = SessionSource(to: address, caller.settings, caller.trust, keyring.signer)
    var check = SessionSource.Check()
    let now = Now(monotonic: .zero, wall: .zero + .seconds(skill.now))
    return (try? source.session(to: config, of: address, isLane: false, &check, at: now)) != nil
  }

  private func readRecord(_ record: [UInt8], workers: UInt32) throws(Finding) -> Bool {
    guard (try? SkillRecord(decoding: record)) != nil else { return false }
    let signature = valid(try? skill.keyring.signer.sign("posthouse skill record", record))
    let entry = CatalogueEntry(
      name: skill.address.description,
      signed: SignedSkillRecord(
        record: record, identity: skill.keyring.identity, signature: signature),
      regions: ["eu", "eu", "us"].map { RegionWorkers(region: $0, workers: workers) })
    let reader = VectorAgent(CallSettings(identity: "reader", workerName: "reader"))
    let verifier = RecordVerifier(trust: reader.trust, ownTenant: nil, now: skill.now)
    guard let found = try? verifier.check(entry) else { return false }
    let total = Int32(clamping: 3 * Int64(workers))
    try check(found.json.includes("\"workers\":\(total),"), "the workers are miscounted")
    return true
  }
}
