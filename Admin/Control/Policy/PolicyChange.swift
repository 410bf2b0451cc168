internal import Base
internal import Rights

/// A certificate of the tenant's root, with the node's word on its use.
struct KnownCertificate {
  let certificate: AgentCertificate
  /// 0: no agent has signed in with it.
  var lastSeenUnix: Int64 = 0
  var isRevoked: Bool = false
  /// The API key or the issuer's rule that it was used with.
  var keyID: String = ""

  func serves(_ skill: NamePattern) -> Bool { certificate.skills.contains(where: skill.overlaps) }

  /// Whether the entry revokes a name that the certificate can use.
  func isHit(by entry: PolicyTerms.Revocation) -> Bool {
    entry.agent.tenant == certificate.tenant && entry.agent.name.overlaps(certificate.agent)
      && entry.covers(issuedUnix: certificate.firstIssuedUnix)
  }
}

/// The edits of one command to a policy. It does no I/O.
struct PolicyChange {
  /// The most by which a revocation's time may be ahead of the clock. A node accepts five minutes.
  static let furthestRevocationSeconds: Int64 = 180

  let owner: String
  let old: PolicyTerms
  let known: [KnownCertificate]
  let now: Int64
  private(set) var terms: PolicyTerms
  private(set) var notes: [String] = []
  /// A file has stated all rules, so they do not rest on the earlier policy.
  private(set) var isFromFile: Bool = false

  init(of old: PolicyTerms, owner: String, known: [KnownCertificate], at now: Int64) {
    self.owner = owner
    self.old = old
    self.known = known
    self.now = now
    terms = old
  }

  /// Takes a file's terms. A stale file undoes no revocation and no rotation.
  mutating func replace(with file: PolicyTerms) throws(Fault) {
    isFromFile = true
    terms.partners = file.partners
    terms.callers = file.callers
    // Only a list cancels jobs. Without one, the stored jobs of a partner that has lost its right would run or wait.
    for (skill, list) in old.callers.inOrder
    where file.listedCallers(of: skill) == nil && list.contains(where: { $0.who.tenant != owner }) {
      throw Fault(
        .conflict,
        "the file drops the list of \(skill), which admits other tenants: first apply callers = [\"*\"], to cancel their jobs"
      )
    }
    terms.requiresCertificates = file.requiresCertificates
    unite(with: file)
    noteRevocations(beyond: file, of: "The file")
  }

  /// Adds the revocations and the generations of other terms, and removes none.
  mutating func unite(with other: PolicyTerms) {
    for (skill, entry) in other.generations {
      terms.raise(skill, active: entry.active, next: entry.next)
    }
    add(other.revoked)
  }

  mutating func noteRevocations(beyond given: PolicyTerms, of source: String) {
    let omitted: Int = terms.revoked.count - given.revoked.count
    guard omitted > 0 else { return }
    notes.append(
      "\(source) lacks \(omitted) of the revocations. They stay until `posthouse policy unrevoke` removes them."
    )
  }

  // MARK: revocations

  /// Revokes all credentials that an own agent has got so far. Another tenant could issue new ones, so its agent gets no time.
  mutating func revoke(_ agent: AgentPattern, keys: [BoundKey]) {
    var entry = PolicyTerms.Revocation(agent: agent, issuedBeforeUnix: nil)
    if agent.tenant == owner {
      // Another machine may have issued a certificate or a key by a clock that is ahead.
      let keyTimes: [Int64] = keys.filter { agent.name.matches($0.agent) }.map(\.createdUnix)
      let newestKey: Int64 = keyTimes.filter { $0 < now + Self.furthestRevocationSeconds }.reduce(
        now, max)
      let latest: Int64 = known.filter { $0.isHit(by: entry) }.reduce(newestKey) {
        max($0, $1.certificate.firstIssuedUnix)
      }
      if latest < now + Self.furthestRevocationSeconds { entry.issuedBeforeUnix = latest + 1 }
    }
    add([entry])
  }

  /// Revokes one credential with its renewals. Others of its name go on.
  mutating func revoke(alone certificate: AgentCertificate) throws(Fault) {
    let agent: AgentPattern = try checked { () throws(CredentialError) in
      try AgentPattern("\(owner)/\(certificate.agent)", owner: owner)
    }
    add(
      [PolicyTerms.Revocation(agent: agent, issuedAtUnix: certificate.firstIssuedUnix)],
      beside: [KnownCertificate(certificate: certificate)])
    notes.append(
      "The other credentials of \(certificate.agent) share its secret until you replace them with `posthouse credential rotate`."
    )
  }

  /// `unlisted`: certificates that the node may not know.
  private mutating func add(
    _ entries: [PolicyTerms.Revocation], beside unlisted: [KnownCertificate] = []
  ) {
    let before: PolicyTerms = terms
    terms.add(entries)
    var exposed: Set<NamePattern> = []
    for (entry, earlier) in terms.revocations(beyond: before) {
      for one in known + unlisted where one.isHit(by: entry) && earlier.map(one.isHit) != true {
        exposed.formUnion(one.certificate.skills)
      }
    }
    // A revoked worker knows its skills' secrets.
    for skill in exposed.sorted(by: { $0.description < $1.description }) { rotate(skill) }
  }

  mutating func unrevoke(_ agent: AgentPattern) throws(Fault) {
    guard terms.revoked.contains(where: { $0.agent == agent }) else {
      throw Fault(
        .notFound, "the policy has no revocation of \(agent): `posthouse policy show` lists them")
    }
    terms.revoked.removeAll { $0.agent == agent }
    guard agent.tenant == owner else { return }
    notes.append(
      "Revoked API keys stay revoked: `posthouse credential renew --new-key` gets the agent another one."
    )
  }

  // MARK: callers and partners

  /// Returns the list that applies to the skills of a pattern; nil: the policy has none.
  func callers(of skill: NamePattern) -> [PolicyTerms.Caller]? { terms.listedCallers(of: skill) }

  /// Adds a caller to `list`, which becomes the skill's list. A caller that is listed keeps its rate unless `rate` is given.
  mutating func admit(
    _ who: AgentPattern, rate: Double??, to skill: NamePattern, beside list: [PolicyTerms.Caller]
  ) {
    let earlier: Double? = callers(of: skill)?.first { $0.who == who }?.rate
    terms.callers[skill] =
      list.filter { $0.who != who } + [PolicyTerms.Caller(who: who, rate: rate ?? earlier)]
    if let entry = terms.revoked.first(where: { $0.issuedBeforeUnix == nil && $0.agent.covers(who) }
    ) {
      notes.append(
        "The policy still revokes \(entry.agent), until `posthouse policy unrevoke` removes that entry."
      )
    }
  }

  mutating func deny(_ who: AgentPattern, from skill: NamePattern) throws(Fault) {
    guard let list = callers(of: skill) else {
      throw Fault(
        .notFound,
        "the policy does not list the callers of \(skill): begin with `policy admit --only`")
    }
    // The rule for all tenants does not stand for the rules that name a tenant.
    let rest: [PolicyTerms.Caller] = list.filter {
      $0.who.tenant != who.tenant || !who.covers($0.who)
    }
    if let wider = rest.first(where: { $0.who.covers(who) }) {
      throw Fault(
        .conflict,
        "the rule \(wider.who) would still admit \(who) to \(skill): deny that, or revoke the agent"
      )
    }
    guard rest.count < list.count else {
      throw Fault(.notFound, "\(who) is not a caller of \(skill)")
    }
    terms.callers[skill] = rest
  }

  mutating func trust(_ tenant: String, root: String, replacing: Bool) throws(Fault) {
    let earlier: [String] = replacing ? [] : terms.partners[tenant] ?? []
    if earlier.contains(root) { return }
    guard earlier.isEmpty else {
      throw Fault(
        .conflict,
        "the policy trusts another root for \(tenant): `posthouse policy trust --replace` changes it"
      )
    }
    terms.partners[tenant] = [root]
  }

  mutating func untrust(_ tenant: String) throws(Fault) {
    guard terms.partners.removeValue(forKey: tenant) != nil else {
      throw Fault(.notFound, "the policy trusts no root of \(tenant)")
    }
    notes.append(
      "To lock that tenant out and cancel its jobs, run: posthouse policy revoke '\(tenant)/*'")
  }

  // MARK: generations

  /// Begins a rotation, to a generation that no known credential holds for the skill.
  mutating func rotate(_ skill: NamePattern, atLeast least: UInt32 = 2) {
    let held: [UInt32] = known.filter { $0.serves(skill) }.map(\.certificate.highestGeneration)
    let ruled: [UInt32] = terms.generations.filter { $0.key.overlaps(skill) }.map {
      $0.value.next ?? $0.value.active
    }
    terms.raise(skill, active: 1, next: max(least, ((held + ruled).max() ?? 1) + 1))
    notes.append(
      "To replace the secret of \(skill), renew its workers' credentials, and then run: "
        + "posthouse policy activate \(Shown.shellWord(skill.description))")
  }

  mutating func activate(_ skill: NamePattern) throws(Fault) {
    guard let entry = terms.generations[skill] else {
      throw Fault(
        .notFound, "no rotation of \(skill) is under way: `posthouse policy rotate` begins one")
    }
    guard let next = entry.next else { return }
    terms.raise(skill, active: next, next: nil)
    notes.append(
      "When the stored calls of \(skill) have finished, renew its workers' credentials with --drop-earlier."
    )
  }
}

extension PolicyTerms {
  /// The entries that `old` lacks, or has with an earlier time.
  func revocations(beyond old: PolicyTerms) -> [(entry: Revocation, earlier: Revocation?)] {
    let before = [Revocation.Subject: Revocation](
      uniqueKeysWithValues: old.revoked.map { ($0.subject, $0) })
    return revoked.map { ($0, before[$0.subject]) }.filter { $0.entry != $0.earlier }
  }

  func listedCallers(of skill: NamePattern) -> [Caller]? {
    callers[skill]
      ?? callers.filter { $0.key.covers(skill) }.max { $0.key.rank < $1.key.rank }?.value
  }
}

extension AgentPattern {
  func covers(_ other: AgentPattern) -> Bool {
    (tenant == other.tenant || tenant == Self.anyTenant && !other.tenant.contains("@"))
      && name.covers(other.name)
  }
}
