import Base

/// Everything that the holder of a root decides about a credential. Some fields are secret, so descriptions show only the agent.
public struct CredentialTerms: Sendable, Equatable {
  /// The agent's name, or a prefix and `*`.
  public var agent: String
  /// The skills that the agent may serve, without the tenant: names, or prefixes and `*`.
  public var skills: [String]
  public var lifeSeconds: Int64 = 365 * 86_400
  /// New keys belong to the last generation. Stored calls and results of the others can still be read.
  public var generations: ClosedRange<UInt32> = 1...1
  /// The entries of `skills` whose new keys have another generation than the last of `generations`.
  public var skillGenerations: [String: UInt32] = [:]
  /// The skills that accept other generations than `generations`. The narrowest pattern applies.
  public var acceptedBySkill: [NamePattern: ClosedRange<UInt32>] = [:]
  /// The skill secret that the agent has used with a plain API key. With it, skills keep their fingerprints and stored calls, and
  /// idempotency keys keep their meaning.
  public var importedSecret: String?
  /// Skills under an imported secret accept unverified callers until this is set.
  public var isVerifiedOnly = false
  /// Addresses of the token API, separated by commas.
  public var url: String?
  /// The CA certificates of the relay.
  public var authorityPem: String?
  public var apiKey: String?
  /// The path at which the workload finds an issuer's token.
  public var tokenFile: String?
  /// The fingerprints of other tenants' roots, by `tenant` or `tenant@cluster`.
  public var trustedRoots: [String: String] = [:]
  /// Fingerprints of roots, credentials and keys that verify nobody.
  public var distrusted: [String] = []
  /// The serial of the tenant's policy. Agents that see the certificate accept no older policy.
  public var policySerial: UInt64 = 0
  /// Tells apart the agents that have had this name, who so share no secret of an agent; 0: the first.
  public var holder: UInt64 = 0

  public init(agent: String, skills: [String] = []) {
    self.agent = agent
    self.skills = skills
  }

  /// Generation 1 is always among them, as the skills' identities and the ids of calls derive from it.
  var heldGenerations: [UInt32] { Set(generations).union([1]).sorted() }

  /// Throws the first problem that the terms have for a credential of this tenant.
  public func check(tenant: String) throws(CredentialError) {
    _ = try NamePattern(agent)
    try require(
      skills.count <= CredentialLimits.skills,
      "a credential names at most \(CredentialLimits.skills) skills: use a pattern such as report-*"
    )
    for skill in skills { _ = try PolicyTerms.skill(skill) }
    try require(
      (1...CredentialLimits.lifeSeconds).contains(lifeSeconds),
      "a credential must last 1 second to 10 years")
    try require(
      generations.lowerBound >= 1 && generations.upperBound <= CredentialLimits.highestGeneration,
      "a generation must be 1 to \(CredentialLimits.highestGeneration)")
    try require(
      generations.count <= CredentialLimits.acceptedGenerations,
      "a credential accepts at most \(CredentialLimits.acceptedGenerations) generations")
    try require(importedSecret?.count ?? .max >= 32, "a skill secret has at least 32 characters")
    try require(
      apiKey == nil || tokenFile == nil, "a credential has an API key or a token file, not both")
    try checkSkillGenerations()
    try checkTrust(tenant: tenant)
  }

  private func checkTrust(tenant: String) throws(CredentialError) {
    try require(
      max(trustedRoots.count, distrusted.count) <= CredentialLimits.fingerprints,
      "a credential trusts at most \(CredentialLimits.fingerprints) roots, and distrusts as many fingerprints"
    )
    for other in trustedRoots.keys {
      try require(isTenantName(other), "\(other.debugDescription) is no tenant's name")
      try require(other != tenant, "the root of \(tenant) is the one that signs the credential")
    }
    try require(
      (distrusted + trustedRoots.values).allSatisfy { Fingerprint.parse($0) == $0 },
      "a fingerprint has 64 hexadecimal digits")
  }
}
