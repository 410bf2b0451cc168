internal import Base
internal import Digest
internal import Rights
internal import TrustMessages

/// A certificate that an agent has signed in with, or that a command has reported. Each has a row behind its key's,
/// which a node of 0.3.0 skips, moves and replicates.
struct SeenCertificate {
  /// The strongest statement of an operator, or of a tenant's own key, about this root on this key.
  enum Registration: UInt8, WireValue {
    case unreported = 0
    case reported = 1
    /// The key was made for the credential, so it is tied also without a policy.
    case original = 2
  }

  static let rowSuffix: UInt8 = UInt8(ascii: "c")
  static let idBytes: Int = 16

  let certificate: AgentCertificate
  /// A digest of the signed claims, so that two encodings of one certificate are one entry.
  let id: [UInt8]
  let root: String
  let skills: ServedSkills
  var registration: Registration = .unreported
  /// The time of its first record, which orders certificates of the same second.
  var added: Instant
  /// 0: its credential has no CA.
  var caExpiresUnix: Int64 = 0
  /// The fingerprints are the SHA-256 of each cluster CA in its credential, concatenated; nil: no command has reported them.
  var caFingerprints: [UInt8]?
  /// The relay's URLs in its credential; nil: they are unknown. They have a row of their own, which a node of 0.4.0 skips.
  var url: String?
  /// The last attempt to sign in with it; 0: there was none.
  var lastSeenUnix: Int64 = 0
  /// The value of `lastSeenUnix` in the row.
  var writtenSeenUnix: Int64 = 0

  init(_ certificate: AgentCertificate, added: Instant) {
    self.certificate = certificate
    self.added = added
    root = certificate.rootFingerprint
    skills = ServedSkills(validAmong: certificate.skills.map(\.description))
    let claims: [UInt8] = wireBytes(
      root, certificate.fingerprint, certificate.agent.description, skills.claim,
      certificate.issuedUnix, certificate.expiresUnix)
    id = Array(sha256(claims).prefix(Self.idBytes))
  }

  /// Verifies that the sender of `bearer` holds the credential. Throws `forbidden`, or `unauthorized` for a stale proof.
  init(_ proof: TrustSignInProof, bearer: String, tenant: String, at now: Now) throws(Fault) {
    let second: Int64 = now.wall.unixSeconds
    guard CertificateLimits.times.contains(proof.timeUnix),
      abs(proof.timeUnix - second) <= CertificateLimits.proofSeconds
    else { throw Fault(.unauthorized, ReleasedTexts.staleProof + "\(second)", reason: .staleProof) }
    guard proof.proof.count <= CertificateLimits.proofBytes else {
      throw Fault(.tooLarge, "a proof has at most \(CertificateLimits.proofBytes) bytes")
    }
    let statement: Statement = .signIn(bearer: bearer, agent: proof.agent, at: proof.timeUnix)
    let certificate: AgentCertificate
    do throws(CredentialError) {
      certificate = try AgentCertificate(proof: proof.proof, of: statement)
    } catch {
      throw Fault(.forbidden, error.description)
    }
    try self.init(certificate, tenant: tenant, caExpiresUnix: proof.caExpiresUnix, at: now)
    try take(caFingerprints: proof.caFingerprints)
    take(url: proof.url)
  }

  init(_ certificate: AgentCertificate, tenant: String, caExpiresUnix: Int64, at now: Now)
    throws(Fault)
  {
    guard certificate.tenant == tenant else {
      throw Fault(
        .forbidden,
        "the certificate is for tenant \(certificate.tenant), but the key or token is for \(tenant)"
      )
    }
    // A party reads the time 0 as no expiry.
    guard certificate.expiresUnix > 0 else {
      throw Fault(.forbidden, "the certificate has no expiry")
    }
    self.init(certificate, added: now.wall)
    // A CA may last until the year 9999.
    self.caExpiresUnix = min(max(caExpiresUnix, 0), CertificateLimits.times.upperBound - 1)
  }

  mutating func take(caFingerprints reported: [UInt8]?) throws(Fault) {
    guard let reported else { return }
    let (count, rest): (Int, Int) = reported.count.quotientAndRemainder(dividingBy: 32)
    guard rest == 0 else { throw Fault(.badRequest, "`ca_fingerprints` has 32 bytes for each CA") }
    if count <= CertificateLimits.embeddedCAs { caFingerprints = reported }
  }

  mutating func take(url reported: String?) {
    if let reported, reported.utf8.count <= CertificateLimits.urlBytes { url = reported }
  }

  var party: Party {
    Party(
      tenant: certificate.tenant, name: certificate.agent.description,
      issuedUnix: certificate.firstIssuedUnix, root: root, expiresUnix: certificate.expiresUnix)
  }

  /// A policy's root replaces all reported ones.
  func isVerified(under policy: TenantPolicy?) -> Bool {
    policy.map { $0.rootFingerprint == root } ?? (registration != .unreported)
  }

  func isOlder(than other: SeenCertificate) -> Bool {
    (certificate.issuedUnix, added) < (other.certificate.issuedUnix, other.added)
  }

  /// The identity that a certificate shares with its renewals.
  struct Lineage: Hashable {
    let root: String
    let agent: NamePattern
  }

  var lineage: Lineage { Lineage(root: root, agent: certificate.agent) }

  func isRetired(at second: Int64) -> Bool {
    second - max(certificate.expiresUnix, lastSeenUnix) > CertificateLimits.retirementSeconds
  }

  // MARK: the row

  var rowValue: [UInt8] {
    wireBytes(
      rowVersion, registration, added, caExpiresUnix, lastSeenUnix, Sized(certificate.encoded))
      + (caFingerprints.map { wireBytes(Sized($0)) } ?? [])
  }

  /// Reads the value behind its version.
  static func read(_ v: inout ByteReader) throws(ReadError) -> SeenCertificate {
    let registration: Registration = try v.get()
    let added: Instant = try v.get()
    let caExpires: Int64 = try v.get()
    let lastSeen: Int64 = try v.get()
    let bytes: [UInt8] = try v.sized()
    guard let certificate = try? AgentCertificate(recorded: bytes),
      [caExpires, lastSeen].allSatisfy(CertificateLimits.times.contains)
    else { throw .malformed }
    var seen: SeenCertificate = SeenCertificate(certificate, added: added)
    seen.registration = registration
    seen.caExpiresUnix = caExpires
    seen.lastSeenUnix = lastSeen
    if !v.atEnd { seen.caFingerprints = try v.sized() }
    return seen
  }
}
