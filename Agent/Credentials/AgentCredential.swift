public import BaseCrypto
import Codec
import CredentialMessages

/// Everything that a workload needs, as one line of text. Descriptions show no secret.
public struct AgentCredential: Sendable {
  public let certificate: AgentCertificate
  /// The terms that the credential was issued with.
  public let terms: CredentialTerms
  /// The absolute path of the regular file that the credential was read from. An agent looks there for renewals.
  public package(set) var file: String?
  private let signer: Ed25519Key
  private let message: EncodedCredential

  /// Reads a credential, expired or not.
  public init(parsing text: String) throws(CredentialError) {
    let bytes = try SecretText.credential.decode(text)
    guard let message = try? EncodedCredential(decoding: bytes) else {
      throw CredentialError("the credential cannot be decoded")
    }
    try self.init(message)
  }

  init(_ message: EncodedCredential) throws(CredentialError) {
    let certificate = try AgentCertificate(decoding: message.certificate)
    let misfit = "the credential's keys do not fit its certificate"
    guard let signer = Ed25519Key(seed: Secret(message.seed)),
      signer.publicKey == certificate.claims.key,
      message.oldestGeneration <= certificate.generation
    else { throw CredentialError(misfit) }
    var terms = Self.terms(of: message, certificate)
    for held in message.skillSecrets {
      try require(held.oldestGeneration <= certificate.highestGeneration, misfit)
      try require(!held.secrets.isEmpty && held.secrets.allSatisfy { $0.count == 32 }, misfit)
      let newest: UInt32 = held.oldestGeneration + UInt32(held.secrets.count - 1)
      terms.acceptedBySkill[try NamePattern(held.skill)] = held.oldestGeneration...newest
    }
    try terms.check(tenant: certificate.tenant)
    try require(message.generations.map { $0.number } == terms.heldGenerations, misfit)
    for held in message.generations {
      try require(held.skillSecrets.count == certificate.skills.count, misfit)
      try require((held.skillSecrets + [held.agentSecret]).allSatisfy { $0.count == 32 }, misfit)
    }
    self.certificate = certificate
    self.terms = terms
    self.signer = signer
    self.message = message
  }

  private static func terms(of message: EncodedCredential, _ certificate: AgentCertificate)
    -> CredentialTerms
  {
    func present(_ text: String) -> String? { text.isEmpty ? nil : text }
    var terms = CredentialTerms(agent: certificate.claims.agent, skills: certificate.claims.skills)
    terms.lifeSeconds = certificate.expiresUnix - certificate.issuedUnix
    terms.generations = message.oldestGeneration...certificate.generation
    terms.importedSecret = present(message.importedSecret)
    terms.isVerifiedOnly = message.verifiedOnly
    terms.url = present(message.url)
    terms.authorityPem = present(message.authorityPem)
    terms.apiKey = present(message.apiKey)
    terms.tokenFile = present(message.tokenFile)
    for root in message.trusted { terms.trustedRoots[root.tenant] = root.fingerprint }
    terms.distrusted = message.distrusted
    terms.policySerial = certificate.policySerial
    terms.holder = certificate.claims.holder
    for (skill, generation) in zip(terms.skills, certificate.claims.skillGenerations)
    where generation != certificate.generation {
      terms.skillGenerations[skill] = generation
    }
    return terms
  }

  /// The secret line for `POSTHOUSE_CREDENTIAL`.
  public var text: String { SecretText.credential.encode(message.encoded()) }

  /// Returns the certificate and a signature of the statement, for `AgentCertificate(proof:of:)`.
  public func prove(_ statement: Statement) -> [UInt8] {
    EncodedProof(certificate: certificate.encoded, signature: sign(statement)).encoded()
  }

  package func sign(_ statement: Statement) -> [UInt8] {
    signer.sign(statement.content(by: certificate))
  }

  /// Returns the secret that an agent's replicas share; nil: the credential lacks the name or the generation.
  public func secret(ofAgent name: String, generation: UInt32) -> Secret? {
    guard let held = message.generations.first(where: { $0.number == generation }) else {
      return nil
    }
    return certificate.agent.leaf(of: name, below: held.agentSecret).map { Secret($0) }
  }

  /// Returns the secret that a skill's workers share; nil: the credential lacks the skill or the generation.
  public func secret(ofSkill name: String, generation: UInt32) -> Secret? {
    let nodes = message.generations.first { $0.number == generation }?.skillSecrets ?? []
    for (pattern, node) in zip(certificate.skills, nodes) {
      if let leaf = pattern.leaf(of: name, below: node) { return Secret(leaf) }
    }
    for held in message.skillSecrets
    where generation >= held.oldestGeneration
      && generation - held.oldestGeneration < held.secrets.count
    {
      let node: [UInt8] = held.secrets[Int(clamping: generation - held.oldestGeneration)]
      if let leaf = (try? NamePattern(held.skill))?.leaf(of: name, below: node) {
        return Secret(leaf)
      }
    }
    return nil
  }
}
