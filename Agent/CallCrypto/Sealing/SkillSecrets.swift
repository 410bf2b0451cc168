package import AgentBase
package import Base
package import BaseCrypto
import Credentials
import MLSCrypto

import class Report.Lock

private let suite = CipherSuite.calls

/// The id and the keys of one call. With an idempotency key, they are the same for all replicas of an agent.
package struct CallKeys {
  package let id: [UInt8]
  /// The first one goes into the request. The others are those of earlier generations.
  package let resultKeys: [[UInt8]]
  /// Like the id, it outlasts a rotation.
  package let digestKey: [UInt8]
  let hasGenerations: Bool

  package init(id: [UInt8], resultKeys: [[UInt8]], digestKey: [UInt8], hasGenerations: Bool) {
    self.id = id
    self.resultKeys = resultKeys
    self.digestKey = digestKey
    self.hasGenerations = hasGenerations
  }
}

/// The secrets from which an agent's queues and idempotency keys derive: those of its credential, or its skill secret.
package final class SkillSecrets: Sendable {
  /// Where a worker has a queue's secret from.
  package enum Source {
    case credential
    /// A skill secret in the settings, or imported into the credential.
    case configured
    case directory
    case handOver
  }

  private enum Warning { case serving, keys, unverifiedCallers }
  private struct State {
    var isGenerated: Bool
    var warned: Set<Warning> = []
    /// The secret of calls in generation 1.
    var ofCalls: Secret?
    /// The secrets of calls in later generations. No renewal changes them.
    var rotated: [UInt32: Secret] = [:]
  }

  private let settings: CallSettings
  private let store: any HostStore
  private let state: Lock<State>
  /// The skill secret that all replicas have. With a credential only an imported one counts, so that its replicas agree.
  private let configured: String?

  package init(_ settings: CallSettings, _ store: any HostStore) {
    self.settings = settings
    self.store = store
    state = Lock(State(isGenerated: settings.skillSecretOrigin == .generated))
    let given = settings.skillSecretOrigin == .configured ? settings.skillSecret : nil
    configured = settings.credential == nil ? given : settings.credential?.terms.importedSecret
  }

  // MARK: the skill secret

  /// The configured secret, else the one in the directory, which an agent without a credential makes at the first use.
  package func skillSecret() throws(AgentError) -> String {
    if let given = configured { return given }
    return try state.withLock { state in
      Result { () throws(AgentError) in
        if let stored = try storedSecret() { return stored }
        guard settings.credential == nil else {
          throw AgentError(
            .runtime, "not_found", "an agent with a credential has no skill secret",
            remedy: "give its workers the same credential")
        }
        let made = "phs_" + Text.hex(Random.bytes(32))
        try store.set("/skill secret", to: made)
        state.isGenerated = true
        return made
      }
    }.get()
  }

  private func storedSecret() throws(AgentError) -> String? {
    if let given = settings.skillSecret { return given }
    return try store.text(in: "/skill secret")
  }

  private static func extract(_ text: String) -> Secret {
    suite.extract(salt: nil, Secret(Array(text.utf8)))
  }

  private static func derive(_ label: String, _ context: String, from secret: Secret) -> Secret {
    suite.expand(secret, label: label, context: suite.hash(Array(context.utf8)))
  }

  // MARK: queues

  /// Whether workers refuse unverified callers by default. A skill that is moving to a credential still has callers without one.
  package var requiresVerifiedCallers: Bool {
    settings.credential.map { configured == nil || $0.terms.isVerifiedOnly } ?? false
  }

  /// The secrets that a queue may have in generation 1. A new queue gets the first.
  func candidates(for queue: QueueName) throws(AgentError) -> [(secret: Secret, source: Source)] {
    func derive(_ text: String) -> Secret {
      Self.derive("queue", queue.description, from: Self.extract(text))
    }
    var found = configured.map { [(secret: derive($0), source: Source.configured)] } ?? []
    if let credential = settings.credential {
      guard credential.certificate.tenant == queue.tenant,
        let secret = credential.secret(ofSkill: queue.skill, generation: 1)
      else { throw credential.refusal(toServe: queue) }
      // The directory's secret is not among them. The relay chooses by the identity that it shows, and that secret may
      // have leaked.
      found.append((secret, .credential))
    } else if configured == nil {
      found.append((derive(try skillSecret()), .directory))
      let handed = try store.secret(in: "/queue/\(queue)")
      if let handed { found.append((handed, .handOver)) }
    }
    return found
  }

  /// Returns why this agent does not accept the queue's secret from a running worker; nil: it does.
  package func obstacleToHandOver(of queue: QueueName, isIdentityTrusted: Bool) -> String? {
    if settings.credential != nil { return "an agent with a credential accepts no other secret" }
    if configured != nil { return "an agent with a configured secret accepts no other" }
    guard !isIdentityTrusted, (try? store.text(in: "/served/\(queue)") == nil) != true else {
      return nil
    }
    return
      "this agent has served it before, so it accepts another secret only once it trusts the skill's new fingerprint"
  }

  /// Stores a secret that a worker has handed over. `unverified`: the skill's identity, unless the program trusts it.
  package func keep(_ secret: Secret, of queue: QueueName, unverified identity: [UInt8]?)
    throws(AgentError)
  {
    try store.set("/queue/\(queue)", secret: secret)
    guard let identity else { return }
    warn(
      "this worker has received the secret of \(queue) from a worker that it cannot verify: check that the skill's "
        + "fingerprint is \(Fingerprint.of(identity)), or give all workers one credential")
  }

  package func noteServing(_ queue: QueueName, with source: Source) {
    guard settings.credential != nil else {
      // The row only makes a later hand-over stricter, so a full disk does not stop the worker.
      if configured == nil { try? store.set("/served/\(queue)", to: "1") }
      if source == .directory {
        warnOfGenerated(.serving, "cannot serve \(queue) or read its stored calls")
      }
      return
    }
    if !requiresVerifiedCallers {
      warn(
        once: .unverifiedCallers,
        "\(queue) is served with a credential that has an imported secret, so unverified callers are not refused by default: "
          + "once all callers have credentials, run `posthouse credential renew --verified-only`")
    }
  }

  // MARK: calls

  package func keys(ofCallTo skill: SkillAddress, key: String?, random: RandomPool? = nil)
    throws(AgentError) -> CallKeys
  {
    guard let key else {
      let id: [UInt8] = random?.bytes(16) ?? Random.bytes(16)
      let resultKey: [UInt8] = random?.bytes(16) ?? Random.bytes(16)
      return CallKeys(id: id, resultKeys: [resultKey], digestKey: [], hasGenerations: false)
    }
    return try keys("call", key, for: skill)
  }

  /// Returns the keys that seal the labels of this agent's jobs.
  package func labels(ofJobsOf skill: SkillAddress) throws(AgentError) -> JobLabels {
    JobLabels(try keys("job label", "", for: skill))
  }

  private func keys(_ label: String, _ key: String, for skill: SkillAddress) throws(AgentError)
    -> CallKeys
  {
    let first = derive(label, key, for: skill, from: try secretOfCalls())
    let credential: AgentCredential? = settings.credential
    let accepted: [[UInt8]] = (credential?.terms.generations ?? 1...1).reversed().compactMap {
      generation in
      if generation == 1 { return first }
      return rotatedSecret(generation, of: credential).map {
        derive(label, key, for: skill, from: $0)
      }
    }
    return CallKeys(
      id: Array(first[..<16]), resultKeys: accepted.map { Array($0[16...]) },
      digestKey: Array(first[16...]), hasGenerations: credential != nil)
  }

  private func rotatedSecret(_ generation: UInt32, of credential: AgentCredential?) -> Secret? {
    state.withLock { state in
      if let known = state.rotated[generation] { return known }
      state.rotated = state.rotated.filter {
        credential?.terms.generations.contains($0.key) == true
      }
      state.rotated[generation] = credential?.secret(
        ofAgent: settings.identity, generation: generation)
      return state.rotated[generation]
    }
  }

  /// Returns the keyed hash by which the relay knows an affinity key or a group.
  package func hash(affinity: String, for skill: SkillAddress) throws(AgentError) -> UInt64 {
    UInt64(shortening: derive("affinity", affinity, for: skill, from: try secretOfCalls()))
  }

  /// Returns the keyed hash by which the relay knows a user.
  package func hash(user: String, for skill: SkillAddress) throws(AgentError) -> UInt64 {
    UInt64(shortening: derive("user", user, for: skill, from: try secretOfCalls()))
  }

  /// Returns the value by which a child's queue knows one life of its parent. No relay can tell the parent from it.
  package func sponsor(ofKey key: String, life: UInt64, for skill: SkillAddress) throws(AgentError)
    -> UInt64
  {
    UInt64(shortening: derive("sponsor", "\(life) \(key)", for: skill, from: try secretOfCalls()))
  }

  private func derive(_ label: String, _ key: String, for skill: SkillAddress, from secret: Secret)
    -> [UInt8]
  {
    let context = "\(skill) \(settings.identity.utf8.count) \(settings.identity)\(key)"
    return Self.derive(label, context, from: secret).readable(0..<32)
  }

  private func secretOfCalls() throws(AgentError) -> Secret {
    if let known = state.withLock({ $0.ofCalls }) { return known }
    let secret: Secret
    if let credential = settings.credential {
      guard let own = credential.secret(ofAgent: settings.identity, generation: 1) else {
        throw AgentError(
          .auth, "bad_credential", "the credential is not for the agent \(settings.identity)")
      }
      secret = configured.map(Self.extract) ?? own
      if configured == nil, try storedSecret() != nil {
        warn(
          "idempotency keys do not find the calls that this agent made with its earlier skill secret: "
            + "import that secret with `posthouse credential renew --import-secret-file`"
        )
      }
    } else {
      secret = Self.extract(try skillSecret())
      warnOfGenerated(
        .keys, "has other idempotency keys and groups, and so runs a repeated call again")
    }
    state.withLock { $0.ofCalls = secret }
    return secret
  }

  // MARK: warnings

  private func warnOfGenerated(_ topic: Warning, _ consequence: String) {
    guard state.withLock({ $0.isGenerated }) else { return }
    warn(
      once: topic,
      "this agent has just generated a skill secret in \(settings.directory). "
        + "Another worker or a new container without it \(consequence). "
        + "Give all of them one credential (`posthouse credential create --import-secret-file`), or one POSTHOUSE_SKILL_SECRET"
    )
  }

  private func warn(once topic: Warning? = nil, _ text: String) {
    if let topic, !state.withLock({ $0.warned.insert(topic).inserted }) { return }
    settings.log?(AgentEvent(level: .warning, text: text))
  }
}
