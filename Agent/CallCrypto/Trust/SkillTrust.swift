package import AgentBase
package import Base
package import ChannelMessages
package import Credentials

/// Decides whether a queue key or a record is the skill's, and whether a caller is who it says. It owns the pins of skills.
///
/// Calls wait while the relay shows an older or expired key, as after a restore, because the next worker replaces that key.
package struct SkillTrust: Sendable {
  package let roots: TrustedRoots
  private let store: any HostStore
  private let current: CurrentCredential?
  private var isVerifiedOnly: Bool { current?.value.terms.isVerifiedOnly ?? false }
  private let log: (@Sendable (AgentEvent) -> Void)?
  private var pins: Pins { Pins(store: store) }

  package init(_ settings: CallSettings, _ store: any HostStore) {
    roots = TrustedRoots(settings, store)
    self.store = store
    current = settings.current
    log = settings.log
  }

  // MARK: pins of skills

  /// No tenant has a colon in its name.
  private static let pinPrefix = "skill:"

  private func pinName(_ tenant: String, _ skill: String) -> MemberName {
    MemberName(tenant: Self.pinPrefix + tenant, name: skill)
  }

  package func trust(_ skill: SkillAddress, fingerprint: String) throws(AgentError) {
    let fingerprint = try Fingerprint.read(pasted: fingerprint)
    try roots.endDistrust(of: fingerprint)
    let name: MemberName = pinName(skill.tenant, skill.queue.skill)
    let former: String? = try pins.fingerprint(of: name)
    try pins.pin(name, fingerprint: fingerprint, isVerified: true)
    roots.warnOfReplacing(former, by: fingerprint, for: "the skill \(skill)")
  }

  /// The tenants whose roots the program has given, and then the skills whose fingerprints it has given.
  package func trustedNames() throws(AgentError) -> [String] {
    let skills = try pins.given(tenantPrefix: Self.pinPrefix).map { pin in
      let peer = QualifiedName(pin.tenant)
      return peer.map { "\($0.name)/\(pin.name)@\($0.cluster)" } ?? "\(pin.tenant)/\(pin.name)"
    }
    return try roots.tenants().filter(isTenantName) + skills
  }

  /// Whether the program has given this identity's fingerprint for a skill of the agent's own cluster.
  package func isTrusted(identity: [UInt8], of queue: QueueName) -> Bool {
    isPinned(identity, as: pinName(queue.tenant, queue.skill))
  }

  private func isPinned(_ key: [UInt8], as name: MemberName) -> Bool {
    guard case .verified? = try? pins.check(name, key: key, pinsFirstUse: false) else {
      return false
    }
    return !roots.isDistrusted(Fingerprint.of(key))
  }

  // MARK: queue keys

  /// Checks the key that the relay shows for a skill, and returns its endorsement.
  /// - Parameters:
  ///   - named: the skill as the program has written it.
  ///   - skill: the same without the name of the agent's own cluster, by the relay's word.
  /// - Throws: `key_changed`; `unverified_skill`; `unavailable` for a key that is expired or retired.
  package func check(
    _ key: QueueKey, identity: [UInt8], of skill: SkillAddress, named: SkillAddress, at now: Int64
  )
    throws(AgentError) -> Endorsement?
  {
    guard key.isSigned(by: identity, for: skill.queue) else {
      throw AgentError(
        .auth, "key_changed", "the relay shows a key for \(skill) that the skill has not signed")
    }
    if roots.isDistrusted(Fingerprint.of(identity)) {
      throw unverified(skill, "its fingerprint is distrusted")
    }
    let endorsement = Endorsement(of: key, identity: identity, in: skill.queue)
    if let endorsement { try checkPolicies(on: endorsement.certificate, of: named) }
    let root = try verify(endorsement?.certificate, of: skill, named: named)
    try checkPins(
      identity, endorsement?.certificate, of: skill, isVerified: root != nil, pinsFirstUse: true)
    if endorsement?.hasExpired(at: now) == true {
      throw AgentError(
        .transport, "unavailable",
        "the key of \(skill) has expired, and no worker with a valid credential has replaced it")
    }
    if let root, let generation = endorsement?.generation {
      if try activatedGeneration(of: named) > generation {
        throw AgentError(
          .transport, "unavailable",
          "the relay shows a retired key for \(named): its policy has activated a later generation, which no worker uses yet"
        )
      }
      if try inheritedGeneration(of: named, under: root) > generation {
        throw AgentError(
          .transport, "unavailable",
          "the relay shows a retired key for \(named): this agent has seen a later generation of \(named.queue)"
        )
      }
      try requireNewest(key, generation: generation, of: named, under: root, at: now)
    } else {
      // Anybody can certify any generation under a root of their own.
      try requireNewest(key, generation: 1, of: skill, under: Fingerprint.of(identity), at: now)
    }
    return endorsement
  }

  /// Judges the signer of a record as that of a queue key, but stores nothing. `identity` nil: the skill has no record.
  /// - Returns: whether the trust in the skill rests on a root or a pin that the program has given.
  /// - Throws: `key_changed`, `unverified_skill`.
  package func check(
    signer identity: [UInt8]?, _ certificate: AgentCertificate?, of skill: SkillAddress,
    named: SkillAddress, at now: Int64
  ) throws(AgentError) -> Bool {
    let root = try verify(certificate, of: skill, named: named)
    if let identity {
      if roots.isDistrusted(Fingerprint.of(identity)) {
        throw unverified(skill, "its fingerprint is distrusted")
      }
      try checkPins(identity, certificate, of: skill, isVerified: root != nil, pinsFirstUse: false)
    }
    if let certificate, now > certificate.expiresUnix + CredentialLimits.clockSkewSeconds {
      throw .refusedRecord(of: skill, "the credential that has signed it has expired")
    }
    guard let root, let certificate else {
      return try pins.isGiven(pinName(skill.tenant, skill.queue.skill))
    }
    let seen = try newestKey(in: newestKeyRow(of: named, under: root)).first ?? 0
    if try max(seen, inheritedGeneration(of: named, under: root), activatedGeneration(of: named))
      > certificate.highestGeneration
    {
      throw .refusedRecord(of: skill, "the credential that has signed it was rotated")
    }
    // A record names no cluster, so the relay could have added any that the program has not named itself.
    if try roots.root(of: named.tenant) != nil || skill.cluster == nil { return true }
    return try pins.isGiven(pinName(skill.tenant, skill.queue.skill))
  }

  /// The generation in the policy of the tenant whose root verifies the skill.
  private func activatedGeneration(of named: SkillAddress) throws(AgentError) -> Int64 {
    let tenant: String = try roots.root(of: named.tenant) != nil ? named.tenant : named.queue.tenant
    return Int64(roots.policy(of: tenant)?.generation(of: named.queue.skill) ?? 1)
  }

  /// A name that falls back to its bare tenant's root also has the bare name's generation. Otherwise each invented cluster would
  /// revive a rotated credential.
  private func inheritedGeneration(of named: SkillAddress, under root: String) throws(AgentError)
    -> Int64
  {
    guard named.cluster != nil, try roots.root(of: named.tenant) == nil else { return 0 }
    var bare = named
    bare.cluster = nil
    return try newestKey(in: newestKeyRow(of: bare, under: root)).first ?? 0
  }

  /// The relay says which cluster is the agent's own. So without a root for `tenant@cluster`, that of `tenant` is required.
  private func trustedTenant(of named: SkillAddress) throws(AgentError) -> String {
    try roots.root(of: named.tenant) != nil ? named.tenant : named.queue.tenant
  }

  private func revocation(of certificate: AgentCertificate, serving named: SkillAddress)
    throws(AgentError) -> String?
  {
    let tenant: String = try trustedTenant(of: named)
    return roots.revocation(of: certificate, in: tenant)
      ?? roots.revocation(of: certificate, in: named.tenant)
  }

  /// Calls wait for a missing policy, and for the key with which the other workers replace that of a revoked one.
  private func checkPolicies(on certificate: AgentCertificate, of named: SkillAddress)
    throws(AgentError)
  {
    if let error = roots.missingPolicy(for: certificate, of: try trustedTenant(of: named)) {
      throw error
    }
    guard let reason = try revocation(of: certificate, serving: named) else { return }
    throw AgentError(
      .transport, "unavailable", "\(reason), and no other worker has replaced its key for \(named)")
  }

  /// Returns the trusted root that has certified the skill's worker; nil: the trust has to rest on a pin.
  private func verify(_ certificate: AgentCertificate?, of skill: SkillAddress, named: SkillAddress)
    throws(AgentError) -> String?
  {
    if let certificate, try revocation(of: certificate, serving: named) != nil {
      throw unverified(named, "a policy revokes the credential of its worker")
    }
    let tenant: String = try trustedTenant(of: named)
    let verdict = certificate.map { roots.judge($0, of: tenant, at: nil) }
    if case .refused(let reason) = verdict { throw unverified(named, reason) }
    guard let root = try roots.root(of: tenant) else { return nil }
    if verdict == .verified { return certificate?.rootFingerprint }
    // An identity never expires, so its pin stands in only for a skill that has yet to move to a credential.
    for root in try roots.all(of: tenant) + [root] {
      guard !isVerifiedOnly, try pins.isGiven(pinName(skill.tenant, skill.queue.skill)),
        try store.text(in: newestKeyRow(of: named, under: root)) == nil,
        try store.text(in: newestKeyRow(of: skill, under: root)) == nil
      else { throw unverified(named, "no credential has endorsed its key") }
    }
    return nil
  }

  /// A pin that the program has given always holds. Without one or a trusted root, the identity and the root are pinned.
  private func checkPins(
    _ identity: [UInt8], _ certificate: AgentCertificate?, of skill: SkillAddress, isVerified: Bool,
    pinsFirstUse: Bool
  )
    throws(AgentError)
  {
    let name = pinName(skill.tenant, skill.queue.skill)
    let isGiven = try pins.isGiven(name)
    if isVerified, !isGiven { return }
    if case .changed(let pinned) = try pins.check(name, key: identity, pinsFirstUse: pinsFirstUse) {
      throw AgentError(
        .auth, "key_changed",
        "the skill \(skill) has the fingerprint \(Fingerprint.of(identity)), not \(pinned)",
        remedy:
          "ask the skill's owner for its fingerprint, by another way than this relay, and trust it")
    }
    if let certificate, !isGiven {
      try checkFirst(root: certificate.rootFingerprint, of: skill, pinsFirstUse: pinsFirstUse)
    }
  }

  /// The pin is the skill's, not its tenant's: one worker with a trial root would otherwise block all other skills.
  private func checkFirst(root: String, of skill: SkillAddress, pinsFirstUse: Bool)
    throws(AgentError)
  {
    let row = "/first root/\(skill)"
    if let pinned = try store.text(in: row) {
      guard pinned == root else {
        throw .keyChanged("the root of \(skill)", from: pinned, to: root)
      }
      return
    }
    guard pinsFirstUse else { return }
    try store.set(row, to: root)
    let text =
      "the root of \(skill) is pinned on first use, on the relay's word: ask \(skill.tenant) whether its root is \(root), "
      + "and trust that with `posthouse policy trust`, in the credential or in POSTHOUSE_TRUSTED_ROOTS"
    log?(AgentEvent(level: .warning, text: text))
  }

  /// `anchor`: the fingerprint on which the trust rests, a root's or an identity's.
  private func newestKeyRow(of skill: SkillAddress, under anchor: String) -> String {
    "/newest key/\(anchor)/\(skill)"
  }

  /// Returns the generation and the time of the newest key that this agent has seen, or nothing.
  private func newestKey(in row: String) throws(AgentError) -> [Int64] {
    try store.text(in: row)?.split(separator: " ").compactMap { Int64($0) } ?? []
  }

  /// Remembers the generation and the time of the newest key. Numbers would not do: a queue that is made anew counts from 1.
  private func requireNewest(
    _ key: QueueKey, generation: UInt32, of skill: SkillAddress, under anchor: String, at now: Int64
  )
    throws(AgentError)
  {
    let row = newestKeyRow(of: skill, under: anchor)
    let seen = try newestKey(in: row)
    if [Int64(generation), key.createdUnix].lexicographicallyPrecedes(seen) {
      let worker =
        seen[0] > generation ? "a worker whose credential has --generation \(seen[0])" : "a worker"
      throw AgentError(
        .transport, "unavailable",
        "the relay shows a retired key for \(skill): this agent has seen a newer one, and \(worker) has to replace it"
      )
    }
    // A worker whose clock is far ahead must not retire the keys of the others, and a full disk must not stop calls.
    try? store.set(row, to: "\(generation) \(min(key.createdUnix, now))")
  }

  private func unverified(_ skill: SkillAddress, _ reason: String) -> AgentError {
    AgentError(
      .auth, "unverified_skill", "the skill \(skill) is not verified: \(reason)",
      remedy:
        "serve it with a credential of the root that this agent trusts for \(skill.tenant); "
        + "if it is served with a plain API key, trust the skill's fingerprint")
  }

  // MARK: callers

  /// All that `doubt` rests on, as lines in a fixed order.
  package func rulesForCallers() throws(AgentError) -> [String] {
    var rules = try roots.rules()
    for agent in try pins.given(tenantPrefix: "") where !agent.tenant.hasPrefix(Self.pinPrefix) {
      rules.append("pin \(try pins.fingerprint(of: agent) ?? "") \(agent.tenant)/\(agent.name)")
    }
    return rules
  }

  /// Returns why the caller of a session is not verified, apart from its certificate's expiry; nil: it is verified.
  package func doubt(about session: CallSession, of tenant: String) -> String? {
    let head = session.head
    if roots.isDistrusted(Fingerprint.of(head.publicKey)) { return "its fingerprint is distrusted" }
    let verdict = session.certificate.map { roots.judge($0, of: tenant, name: head.agent, at: nil) }
    if case .revoked(let reason) = verdict { return reason }
    if case .refused(let reason) = verdict { return reason }
    if verdict == .verified
      || isPinned(head.publicKey, as: MemberName(tenant: tenant, name: head.agent))
    {
      return nil
    }
    return verdict == nil
      ? "it has no credential" : "the worker trusts no root of the tenant \(tenant)"
  }
}
