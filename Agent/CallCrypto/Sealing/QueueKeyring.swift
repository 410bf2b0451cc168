package import AgentBase
package import Base
package import BaseCrypto
package import ChannelMessages
import Credentials
package import MLSCrypto

/// A worker's secrets of one skill: unwraps the keys of its queues, decides when a new one is due, and makes it.
package struct QueueKeyring {
  package struct UnwrappedKey {
    package let pair: KeyPair
    /// The skill's long-term key in the generation that has wrapped this key.
    package let agreement: KeyPair
    package let generation: UInt32
  }

  private let queue: QueueName
  private let credential: AgentCredential?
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
    credential = settings.credential
    intervalSeconds = settings.keyUpdateInterval?.components.seconds
    for (secret, source) in try secrets.candidates(for: queue) {
      guard let usable = try? QueueSecret(secret, of: queue) else { throw .sealing }
      candidates.append((usable, source))
    }
  }

  package var signer: SignatureKey { candidates[0].secret.identity }
  package var identity: [UInt8] { signer.publicKey }
  package var source: SkillSecrets.Source { candidates[0].source }
  private var generations: ClosedRange<UInt32> { credential?.terms.generations ?? 1...1 }

  /// Set once a worker of a later generation has made the newest key.
  package var outdated: AgentError? {
    let inMain = max(highestGeneration, endorsement?.certificate.generation ?? 1)
    let later = lanes.values.reduce(inMain) { max($0, $1.generation) }
    guard later > generations.upperBound else { return nil }
    return AgentError(
      .auth, "credential_outdated",
      "\(queue) is served with generation \(later) of its secrets, but this agent has generation \(generations.upperBound)",
      remedy: "deploy the rotated credential, or create one with --generation \(later)")
  }

  /// Returns the keyed hash by which the relay knows a release. It is never 0.
  package func hash(ofRelease digest: [UInt8]) -> UInt64 {
    let keyed = CipherSuite.calls.expand(
      candidates[0].secret.secret, label: "queue release", context: digest)
    return UInt64(shortening: keyed.readable(0..<keyed.count)) | 1
  }

  // MARK: the queue's keys

  /// `lane` nil: the main queue.
  package func keys(in lane: String?) -> [UInt64: UnwrappedKey] {
    guard let lane else { return keys }
    return lanes[lane]?.keys ?? [:]
  }

  /// Takes the keys of the main queue. Returns false, and changes nothing, if no secret fits the queue's identity.
  package mutating func receive(_ config: QueueConfig) -> Bool {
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
  package mutating func receive(_ config: QueueConfig, ofLane lane: String) -> Bool {
    guard isSecretChosen ? config.identity == identity : chooseSecret(of: config.identity) else {
      forget(lane: lane)
      return false
    }
    let generation = judgeEndorsement(of: config.keys.last)?.certificate.generation ?? 1
    lanes[lane] = (unwrap(config.keys, known: keys(in: lane)), generation)
    return true
  }

  package mutating func forget(lane: String) { lanes[lane] = nil }

  private mutating func chooseSecret(of identity: [UInt8]) -> Bool {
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
  private mutating func judgeEndorsement(of key: QueueKey?) -> Endorsement? {
    guard let key, let found = verifiedEndorsement(of: key) else { return nil }
    let verdict = roots.judge(found.certificate, of: queue.tenant, at: nil)
    if case .refused = verdict { return nil }
    if verdict == .verified {
      highestGeneration = max(highestGeneration, found.certificate.generation)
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
    guard outdated == nil, credential?.expiry(at: now) == nil else { return false }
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
    guard let newest, keys[newest.id]?.generation == generations.upperBound else { return true }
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

  package func makeKey(at now: Int64) throws(CryptoFault) -> QueueKey {
    let secret = try secret(of: generations.upperBound)
    // Callers refuse a key that is older than one they have seen, and another worker's clock may be ahead.
    let created = max(now, min(newest?.createdUnix ?? now, now + 3_600))
    var key = try secret.makeKey(number: (newest?.number ?? 0) &+ 1, at: created)
    if let credential {
      key.endorsement = Endorsement.make(
        of: key, identity: identity, in: queue, agreementKey: secret.agreement.publicKey,
        expiresUnix: intervalSeconds.map { now + $0 + AgentLimits.queueKeyGraceSeconds } ?? .max,
        by: credential)
    }
    return key
  }

  // MARK: hand-over

  package var secretToHandOver: [UInt8] {
    invariant(credential == nil, "a worker with a credential hands over the secret of \(queue)")
    let secret = candidates[0].secret.secret
    return secret.readable(0..<secret.count)
  }

  package mutating func adopt(_ secret: Secret, identity: [UInt8]) throws(AgentError) {
    guard let usable = try? QueueSecret(secret, of: queue), usable.identity.publicKey == identity
    else { throw AgentError(.auth, "key_changed", "its answer does not fit the queue") }
    candidates.append((usable, .handOver))
  }
}

extension AgentCredential {
  /// Returns the error of a credential that has expired.
  package func expiry(at unixSeconds: Int64) -> AgentError? {
    guard unixSeconds > certificate.expiresUnix else { return nil }
    return AgentError(
      .auth, "credential_expired",
      "the credential of \(certificate.tenant)/\(terms.agent) has expired",
      remedy: "run `posthouse credential renew`, and deploy the result")
  }
}
