import Base
package import BaseCrypto
import Codec
package import CredentialMessages
import Digest

/// A root's statement about a credential. Its signature is checked, but anybody can make a root: the reader still has to compare
/// `rootFingerprint` with a root that it trusts for `tenant`.
public struct AgentCertificate: Sendable, Equatable {
  public let agent: NamePattern
  /// The skills that the agent may serve, without the tenant.
  public let skills: [NamePattern]
  public let encoded: [UInt8]
  package let claims: EncodedClaims

  public var tenant: String { claims.tenant }
  public var rootFingerprint: String { Fingerprint.of(claims.rootKey) }
  /// The fingerprint of the credential's own key. A renewed credential has another one.
  public var fingerprint: String { Fingerprint.of(claims.key) }
  public var generation: UInt32 { claims.generation }
  /// The highest generation of any secret in the credential.
  public var highestGeneration: UInt32 { max(claims.generation, claims.highestGeneration) }
  public var issuedUnix: Int64 { claims.issuedUnix }
  /// The time by which revocations judge the certificate. A renewal keeps it, and so cannot bring a revoked agent back.
  public var firstIssuedUnix: Int64 {
    claims.firstIssuedUnix > 0 ? min(claims.firstIssuedUnix, issuedUnix) : issuedUnix
  }
  public var expiresUnix: Int64 { claims.expiresUnix }
  /// The serial that the tenant's policy had when the root signed the certificate; 0: there was none.
  public var policySerial: UInt64 { claims.policySerial }

  public init(decoding bytes: [UInt8]) throws(CredentialError) {
    try self.init(bytes, checksSignature: true)
  }

  /// Reads a certificate from a cluster's own record. Its signature was checked on entry, and thousands of checks would
  /// stall a loop.
  package init(recorded bytes: [UInt8]) throws(CredentialError) {
    try self.init(bytes, checksSignature: false)
  }

  private init(_ bytes: [UInt8], checksSignature: Bool) throws(CredentialError) {
    try require(
      bytes.count <= CredentialLimits.certificateBytes,
      "a certificate has at most \(CredentialLimits.certificateBytes) bytes: name fewer skills, or use a pattern"
    )
    guard let signed = try? EncodedCertificate(decoding: bytes),
      let claims = try? EncodedClaims(decoding: signed.claims),
      !checksSignature
        || Ed25519.verifyRecurring(
          signature: signed.signature, of: Self.content(signed.claims), key: claims.rootKey)
    else { throw CredentialError("the certificate is not signed by the root that it names") }
    try require(
      isOrgName(claims.tenant) && claims.key.count == Ed25519.keyBytes
        && (1...CredentialLimits.highestGeneration).contains(claims.generation)
        && (0..<1 << 33).contains(claims.issuedUnix) && (0..<1 << 33).contains(claims.expiresUnix),
      "the certificate has a field that is out of bounds")
    let highest: UInt32 = max(claims.generation, claims.highestGeneration)
    try require(
      highest <= CredentialLimits.highestGeneration
        && [0, claims.skills.count].contains(claims.skillGenerations.count)
        && claims.skillGenerations.allSatisfy { (1...highest).contains($0) },
      "the certificate has a generation that is out of bounds")
    agent = try NamePattern(claims.agent)
    skills = try claims.skills.map { text throws(CredentialError) in try NamePattern(text) }
    encoded = bytes
    self.claims = claims
  }

  package init(_ claims: EncodedClaims, signedBy root: Ed25519Key) throws(CredentialError) {
    let bytes = claims.encoded()
    let signed = EncodedCertificate(claims: bytes, signature: root.sign(Self.content(bytes)))
    try self.init(decoding: signed.encoded())
  }

  /// Returns the certificate of the credential that has made `proof` for this statement.
  public init(proof: [UInt8], of statement: Statement) throws(CredentialError) {
    guard let proof = try? EncodedProof(decoding: proof) else {
      throw CredentialError("the proof cannot be decoded")
    }
    try self.init(decoding: proof.certificate)
    try require(
      hasSigned(statement, signature: proof.signature),
      "the proof is not signed by the credential that it names")
  }

  package func hasSigned(_ statement: Statement, signature: [UInt8]) -> Bool {
    Ed25519.verify(signature: signature, of: statement.content(by: self), key: claims.key)
  }

  /// The generation of the queue keys that the credential makes for a skill, unless the skill has moved to a later one.
  public func generation(of skill: String) -> UInt32 {
    zip(skills, claims.skillGenerations).filter { $0.0.matches(skill) }.map { $0.1 }.max()
      ?? generation
  }

  private static func content(_ claims: [UInt8]) -> [UInt8] {
    Array("posthouse certificate\0".utf8) + claims
  }

  public func mayServe(_ skill: String) -> Bool { skills.contains { $0.matches(skill) } }

  /// Whether it is time to warn: in the last third of the certificate's life, and at most 30 days ahead.
  public func expiresSoon(at unixSeconds: Int64) -> Bool {
    expiresUnix - unixSeconds <= min((expiresUnix - issuedUnix) / 3, 30 * 86_400)
  }
}

/// Something that a credential signs. A proof holds for one purpose, one list of parts and one certificate.
public struct Statement: Sendable {
  public enum Purpose: String, Sendable {
    /// A process key belongs to an agent's name.
    case member
    case callSession = "call session"
    case queueKey = "queue key"
    case keyGeneration = "key generation"
    case skillRecord = "skill record"
    /// An agent asks a node for a token.
    case signIn = "sign in"
  }

  private let purpose: Purpose
  private let parts: [[UInt8]]

  public init(_ purpose: Purpose, _ parts: [[UInt8]]) {
    self.purpose = purpose
    self.parts = parts
  }

  /// The statement of a sign-in. `bearer` is the API key or the token in the same request, which holds for one cluster only.
  public static func signIn(bearer: String, agent: String, at unixSeconds: Int64) -> Statement {
    Statement(
      .signIn,
      [Array(bearer.utf8), Array(agent.utf8), bigEndianBytes(UInt64(bitPattern: unixSeconds))])
  }

  package func content(by certificate: AgentCertificate) -> [UInt8] {
    Array("posthouse \(purpose.rawValue)\0".utf8)
      + ([certificate.encoded] + parts).flatMap { sha256($0) }
  }
}
