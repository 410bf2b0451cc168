package import AgentBase
package import Base
package import BaseCrypto
package import ChannelMessages
package import Credentials
package import MLSCrypto

/// A worker's secrets of one skill: unwraps the keys of its queues, decides when a new one is due, and makes it.
///
/// The order of generations and credentials is total, so the workers of a rolling deployment converge on one key. An imported
/// skill secret takes the place of generation 1, so agents with and without the credential work together until the first
/// rotation.
package final class QueueKeyring {
  package struct UnwrappedKey {
    package let pair: KeyPair
    /// The skill's long-term key in the generation that has wrapped this key.
    package let agreement: KeyPair
    package let generation: UInt32
  }

  private let queue: QueueName
  private var credential: AgentCredential?
  /// The end of `credential`. Each response asks for the expiry, and a copy of the whole credential would be wasteful.
  private var expiresUnix: Int64
  /// Set while a renewed credential does not cover the skill.
  private var lostRight: AgentError?
  private let intervalSeconds: Int64?
  private let roots: TrustedRoots
  /// The secrets that the queue may have in generation 1. The first one is in use.
  private var candidates: [(secret: QueueSecret, source: SkillSecrets.Source)] = []
  /// A configuration has decided which secret is in use. From then on only the main queue changes that.
  private var isSecretChosen = false
  /// By region: a lane's keys, and the generation of the newest. A lane may be ahead of the main queue's stream, or behind it.
  private var lanes: [String: (keys: [UInt64: UnwrappedKey], generation: UInt32)] = [:]
  /// The main queue's, by id.
  package private(set) var keys: [UInt64: UnwrappedKey] = [:]
  private var newest: QueueKey?
  /// That of the newest key, unless this agent refuses its certificate.
  private var endorsement: Endorsement?
  /// The highest generation that a trusted root has certified in any queue of the skill. No later configuration lowers it.
  private var highestGeneration: UInt32 = 1
  /// The queue is near its limit of keys. The last places are kept for renewals and rotations.
  private var isCrowded = false

  package init(
    _ queue: QueueName, _ settings: CallSettings, _ secrets: SkillSecrets, _ roots: TrustedRoots
  ) throws(AgentError) {
    self.queue = queue
    self.roots = roots
    let current: AgentCredential? = settings.credential
    credential = current
    expiresUnix = current?.certificate.expiresUnix ?? .max
    intervalSeconds = settings.keyUpdateInterval?.components.seconds
    for (secret, source) in try secrets.candidates(for: queue) {
      guard let usable = try? QueueSecret(secret, of: queue) else { throw .sealing }
      candidates.append((usable, source))
    }
  }

  package var signer: SignatureKey { candidates[0].secret.identity }
  package var identity: [UInt8] { signer.publicKey }
  package var source: SkillSecrets.Source { candidates[0].source }
  private var generations: ClosedRange<UInt32> {
    credential?.terms.acceptedGenerations(of: queue.skill) ?? 1...1
  }

  /// The generation that the policy has activated, or to which another worker has moved the skill.
  private var requiredGeneration: UInt32 {
    let activated: UInt32 = roots.policy(of: queue.tenant)?.generation(of: queue.skill) ?? 1
    let inMain: UInt32 = max(activated, highestGeneration, endorsement?.generation ?? 1)
    return lanes.values.reduce(inMain) { max($0, $1.generation) }
  }

  /// The generation of new keys. A credential can hold a later one, which is not in use yet.
  private var presentGeneration: UInt32 {
    let own: UInt32 = credential?.certificate.generation(of: queue.skill) ?? 1
    return min(max(own, requiredGeneration, generations.lowerBound), generations.upperBound)
  }

  /// Set once the skill has moved to a generation that the credential lacks.
  package var outdated: AgentError? {
    let later: UInt32 = requiredGeneration
    guard later > 1, later > generations.upperBound else { return nil }
    return AgentError(
      .auth, "credential_outdated",
      "\(queue) is served with generation \(later) of its secrets, but this agent has generation \(generations.upperBound)",
      remedy: "deploy the rotated or renewed credential, or create one with --generation \(later)")
  }

  /// Returns the keyed hash by which the relay knows a release. It is never 0.
  package func hash(ofRelease digest: [UInt8]) -> UInt64 {
    let keyed = CipherSuite.calls.expand(
      candidates[0].secret.secret, label: "queue release", context: digest)
    return UInt64(shortening: keyed.readable(0..<keyed.count)) | 1
  }

  // MARK: the credential

  /// Takes a renewed credential, and forgets the keys of the generations that it has dropped. `receive` finds those of new ones.
  /// Returns false if the keyring has this credential.
  package func adopt(_ renewed: AgentCredential) -> Bool {
    if renewed.certificate == credential?.certificate { return false }
    credential = renewed
    expiresUnix = renewed.certificate.expiresUnix
    lostRight = renewed.certificate.mayServe(queue.skill) ? nil : renewed.refusal(toServe: queue)
    let accepted: ClosedRange<UInt32> = generations
    keys = keys.filter { accepted.contains($0.value.generation) }
    lanes = lanes.mapValues { lane in
      (lane.keys.filter { accepted.contains($0.value.generation) }, lane.generation)
    }
    return true
  }

  /// Returns the error of a credential that has expired, or that no longer covers the skill.
  package func lapse(at now: Int64) -> AgentError? {
    lostRight ?? (now > expiresUnix ? credential?.expiry(at: now) : nil)
  }

  // MARK: the queue's keys

  /// `lane` nil: the main queue.
  package func keys(in lane: String?) -> [UInt64: UnwrappedKey] {
    guard let lane else { return keys }
    return lanes[lane]?.keys ?? [:]
  }

  /// Takes the keys of the main queue. Returns false, and changes nothing, if no secret fits the queue's identity.
  package func receive(_ config: QueueConfig) -> Bool {
    guard chooseSecret(of: config.identity.isEmpty ? identity : config.identity) else {
      return false
    }
    keys = unwrap(config.keys, known: keys)
    isCrowded = config.keys.count >= Limits.queueKeys - 8
    endorsement = judgeEndorsement(of: config.keys.last)
    newest = config.keys.last
    return true
  }

  /// Takes the keys of a lane. Returns false, and forgets the lane, if it has another identity than the worker.
  package func receive(_ config: QueueConfig, ofLane lane: String) -> Bool {
    guard isSecretChosen ? config.identity == identity : chooseSecret(of: config.identity) else {
      forget(lane: lane)
      return false
    }
    let generation = judgeEndorsement(of: config.keys.last)?.generation ?? 1
    lanes[lane] = (unwrap(config.keys, known: keys(in: lane)), generation)
    return true
  }

  package func forget(lane: String) { lanes[lane] = nil }

  private func chooseSecret(of identity: [UInt8]) -> Bool {
    let fitting = candidates.firstIndex { $0.secret.identity.publicKey == identity }
    guard let fitting else { return false }
    isSecretChosen = true
    if fitting == 0 { return true }
    candidates.swapAt(0, fitting)
    // A key of one secret must not be used on the terms of another.
    keys = [:]
    lanes = [:]
    return true
  }

  /// Returns the key's endorsement, unless this agent refuses its certificate, and notes a certified generation.
  private func judgeEndorsement(of key: QueueKey?) -> Endorsement? {
    guard let key, let found = verifiedEndorsement(of: key) else { return nil }
    let verdict = roots.judge(found.certificate, of: queue.tenant, at: nil)
    guard verdict == .verified || verdict == .unknownTenant else { return nil }
    if verdict == .verified {
      highestGeneration = max(highestGeneration, found.generation)
    }
    return found
  }

  /// Each new stream shows the same key again. Its three signatures would be most of the cost of a reconnection.
  private func verifiedEndorsement(of key: QueueKey) -> Endorsement? {
    if key == newest, let endorsement, endorsement.identity == identity { return endorsement }
    guard !key.endorsement.isEmpty, key.isSigned(by: identity, for: queue) else { return nil }
    return Endorsement(of: key, identity: identity, in: queue)
  }

  private func unwrap(_ wrapped: [QueueKey], known: [UInt64: UnwrappedKey]) -> [UInt64:
    UnwrappedKey]
  {
    var keys: [UInt64: UnwrappedKey] = [:]
    for key in wrapped { keys[key.id] = keys[key.id] ?? known[key.id] ?? unwrap(key) }
    return keys
  }

  private func unwrap(_ key: QueueKey) -> UnwrappedKey? {
    for generation in generations.reversed() {
      guard let secret = try? secret(of: generation), let pair = try? secret.unwrap(key) else {
        continue
      }
      return UnwrappedKey(pair: pair, agreement: secret.agreement, generation: generation)
    }
    return nil
  }

  private func secret(of generation: UInt32) throws(CryptoFault) -> QueueSecret {
    let first = candidates[0].secret
    if generation == 1 { return first }
    guard let later = credential?.secret(ofSkill: queue.skill, generation: generation) else {
      throw .badKey
    }
    return try QueueSecret(later, of: queue, identity: first.identity)
  }

  /// Apart from a key's age, only a later generation or a newer credential replaces it. So replicas with different
  /// credentials do not replace each other's keys in turn.
  package func needsKey(at now: Int64, isEndorsementStored: Bool) -> Bool {
    guard outdated == nil, lapse(at: now) == nil else { return false }
    let isDue = isNewestDue(at: now) || isEndorsementStored && isEndorsementDue(at: now)
    guard isDue, let own = credential?.certificate else { return isDue }
    // A worker that distrusts its own credential would replace its keys without end.
    return newest == nil || roots.judge(own, of: queue.tenant, at: nil) == .verified
  }

  /// The next time at which `needsKey` can become true, or the credential expires, without any input.
  package func nextReview(after now: Int64) -> Int64? {
    var lastGoodTimes = [credential?.certificate.expiresUnix, endorsement?.expiresUnix]
    lastGoodTimes.append(endorsement.map { $0.expiresUnix &- AgentLimits.queueKeyGraceSeconds / 2 })
    if let newest, let intervalSeconds {
      lastGoodTimes.append(newest.createdUnix &+ intervalSeconds &- 1)
    }
    return lastGoodTimes.compactMap { $0 }.filter { $0 >= now && $0 < 1 << 33 }.min().map { $0 + 1 }
  }

  private func isNewestDue(at now: Int64) -> Bool {
    guard let newest, keys[newest.id]?.generation == presentGeneration else { return true }
    return !isCrowded && now &- newest.createdUnix >= intervalSeconds ?? .max
  }

  private func isEndorsementDue(at now: Int64) -> Bool {
    guard let endorsement else { return credential != nil }
    if endorsement.expiresUnix < now { return true }
    guard let own = credential?.certificate else { return false }
    let other = endorsement.certificate
    if other.issuedUnix != own.issuedUnix { return other.issuedUnix < own.issuedUnix }
    return endorsement.expiresUnix
      < min(own.expiresUnix, now + AgentLimits.queueKeyGraceSeconds / 2)
  }

  /// With `mayReuse`, a newest key that lacks only a newer endorsement gets that. Otherwise frequent renewals would use up the
  /// queue's keys, each of which stays while a stored call needs it.
  package func makeKey(at now: Int64, mayReuse: Bool = false) throws(CryptoFault) -> QueueKey {
    let secret = try secret(of: presentGeneration)
    // Callers refuse a key that is older than one they have seen, and another worker's clock may be ahead.
    let created = max(now, min(newest?.createdUnix ?? now, now + 3_600))
    // `keys` goes by id. A thief of an earlier generation can sign a key of its own under that id, so this one is unwrapped anew.
    let isReused: Bool =
      mayReuse && credential != nil && endorsement != nil && !isNewestDue(at: now)
      && newest.flatMap { unwrap($0) }?.generation == presentGeneration
    var key: QueueKey =
      if isReused, let newest { newest } else {
        try secret.makeKey(number: (newest?.number ?? 0) &+ 1, at: created)
      }
    if let credential {
      key.endorsement = Endorsement.make(
        of: key, identity: identity, in: queue, agreementKey: secret.agreement.publicKey,
        expiresUnix: intervalSeconds.map { now + $0 + AgentLimits.queueKeyGraceSeconds } ?? .max,
        generation: presentGeneration, by: credential)
    }
    return key
  }

  // MARK: hand-over

  package var secretToHandOver: [UInt8] {
    invariant(credential == nil, "a worker with a credential hands over the secret of \(queue)")
    let secret = candidates[0].secret.secret
    return secret.readable(0..<secret.count)
  }

  package func adopt(_ secret: Secret, identity: [UInt8]) throws(AgentError) {
    guard let usable = try? QueueSecret(secret, of: queue), usable.identity.publicKey == identity
    else { throw AgentError(.auth, "key_changed", "its answer does not fit the queue") }
    candidates.append((usable, .handOver))
  }
}

extension CurrentCredential {
  package func expiry(at unixSeconds: Int64) -> AgentError? {
    unixSeconds > expiresUnix ? value.expiry(at: unixSeconds) : nil
  }
}

extension AgentCredential {
  func refusal(toServe queue: QueueName) -> AgentError {
    AgentError(
      .auth, "bad_credential",
      "the credential of \(certificate.tenant)/\(terms.agent) may not serve \(queue)",
      remedy: "have the skill's tenant create one with --serve \(queue.skill)")
  }

  /// Returns the error of a credential that has expired.
  package func expiry(at unixSeconds: Int64) -> AgentError? {
    guard unixSeconds > certificate.expiresUnix else { return nil }
    return AgentError(
      .auth, "credential_expired",
      "the credential of \(certificate.tenant)/\(terms.agent) has expired",
      remedy: "run `posthouse credential renew`, and deploy the result")
  }
}
