import Base
import BaseCrypto
import Codec
import CredentialMessages
import Digest

/// The key from which a tenant makes credentials. It stays on the tenant's own machine, and has no state beside its seed.
public struct TenantRoot: Sendable {
  public let tenant: String
  private let seed: [UInt8]
  private let signer: Ed25519Key

  /// Makes a new root.
  public init(tenant: String) throws(CredentialError) {
    try self.init(EncodedRoot(tenant: tenant, seed: Random.bytes(Ed25519.keyBytes)))
  }

  public init(parsing text: String) throws(CredentialError) {
    let bytes = try SecretText.root.decode(text)
    guard let root = try? EncodedRoot(decoding: bytes), root.seed.count == Ed25519.keyBytes else {
      throw CredentialError("the tenant root cannot be decoded")
    }
    try self.init(root)
  }

  private init(_ root: EncodedRoot) throws(CredentialError) {
    try require(
      isOrgName(root.tenant), "a tenant's name has 1 to 63 lower-case letters, digits or hyphens")
    let signing = hmacSHA256(key: root.seed, Array("posthouse root signing".utf8))
    guard let signer = Ed25519Key(seed: Secret(signing)) else {
      throw CredentialError("libcrypto refuses the root's key")
    }
    tenant = root.tenant
    seed = root.seed
    self.signer = signer
  }

  /// The secret line for the root's file.
  public var text: String {
    SecretText.root.encode(EncodedRoot(tenant: tenant, seed: seed).encoded())
  }

  /// The public value by which other tenants trust this one.
  public var fingerprint: String { Fingerprint.of(signer.publicKey) }

  /// Makes a credential. Its secrets depend only on the root, the names, the holder and the generations, so issuing the terms of
  /// an existing credential renews it.
  ///
  /// Its private key is always new: otherwise a thief could use the renewed certificate, which is public.
  public func issue(_ terms: CredentialTerms, at unixSeconds: Int64) throws(CredentialError)
    -> AgentCredential
  {
    try issue(terms, at: unixSeconds, replacing: nil)
  }

  /// The same for the successor of a credential. Unless the agent's secret changes, a revocation covers both or neither.
  public func issue(
    _ terms: CredentialTerms, at unixSeconds: Int64, replacing old: AgentCertificate?
  )
    throws(CredentialError) -> AgentCredential
  {
    try terms.check(tenant: tenant)
    let keySeed = Random.bytes(Ed25519.keyBytes)
    var claims = EncodedClaims(
      rootKey: signer.publicKey, tenant: tenant, agent: terms.agent,
      key: Ed25519Key(seed: Secret(keySeed))?.publicKey ?? [], skills: terms.skills,
      generation: terms.generations.upperBound, issuedUnix: unixSeconds,
      expiresUnix: unixSeconds + terms.lifeSeconds, policySerial: terms.policySerial)
    claims.holder = terms.holder
    if let old, claims.generation <= old.generation { claims.firstIssuedUnix = old.firstIssuedUnix }
    if !terms.skillGenerations.isEmpty {
      claims.skillGenerations = terms.skills.map { terms.skillGenerations[$0] ?? claims.generation }
    }
    if terms.highestGeneration > claims.generation {
      claims.highestGeneration = terms.highestGeneration
    }
    let certificate = try AgentCertificate(claims, signedBy: signer)
    let credential = try AgentCredential(
      EncodedCredential(
        certificate: certificate.encoded, seed: keySeed,
        generations: terms.heldGenerations.map { secrets(of: certificate, generation: $0) },
        oldestGeneration: terms.generations.lowerBound, importedSecret: terms.importedSecret ?? "",
        verifiedOnly: terms.isVerifiedOnly, url: terms.url ?? "",
        authorityPem: terms.authorityPem ?? "", apiKey: terms.apiKey ?? "",
        tokenFile: terms.tokenFile ?? "",
        trusted: terms.trustedRoots.sorted { $0.key < $1.key }.map {
          EncodedTrustedRoot(tenant: $0.key, fingerprint: $0.value)
        }, distrusted: terms.distrusted,
        skillSecrets: terms.acceptedBySkill.inOrder.map { skill, accepted in
          EncodedSkillSecrets(
            skill: skill.description, oldestGeneration: accepted.lowerBound,
            secrets: accepted.map { skill.node(below: skillTree(of: $0)) })
        }))
    try require(
      credential.text.utf8.count <= CredentialLimits.textBytes,
      "a credential has at most \(CredentialLimits.textBytes) characters: include only the relay's own CA"
    )
    return credential
  }

  /// Signs the tenant's policy.
  public func sign(_ terms: PolicyTerms, serial: UInt64, at unixSeconds: Int64)
    throws(CredentialError) -> TenantPolicy
  {
    try sign(terms, serial: serial, after: [], at: unixSeconds)
  }

  package func sign(
    _ terms: PolicyTerms, serial: UInt64, after ancestors: [PolicyName], at unixSeconds: Int64
  ) throws(CredentialError) -> TenantPolicy {
    try TenantPolicy.sign(
      terms, of: tenant, serial: serial, after: ancestors, at: unixSeconds, salt: Random.bytes(16),
      by: signer)
  }

  private func skillTree(of generation: UInt32) -> [UInt8] {
    hmacSHA256(key: seed, Array("posthouse skills \(generation)".utf8))
  }

  private func secrets(of certificate: AgentCertificate, generation: UInt32) -> EncodedGeneration {
    let holder: String = certificate.claims.holder == 0 ? "" : " \(certificate.claims.holder)"
    let agents = hmacSHA256(key: seed, Array("posthouse agents \(generation)\(holder)".utf8))
    let skills = skillTree(of: generation)
    return EncodedGeneration(
      number: generation, agentSecret: certificate.agent.node(below: agents),
      skillSecrets: certificate.skills.map { $0.node(below: skills) })
  }
}
