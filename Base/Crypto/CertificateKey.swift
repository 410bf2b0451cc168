public import Base
internal import CLibssl
internal import Digest

/// A private key that outlives its certificates.
public struct CertificateKey: Sendable {
  /// The key as PEM (PKCS #8), not encrypted.
  public let pem: Secret
  /// The fingerprint equals `Certificate.keyFingerprint` of the key's certificates.
  public let fingerprint: [UInt8]

  /// Makes a fresh EC P-256 key.
  public init() throws(Fault) {
    guard let pem = try KeyHandle.make().pem else { throw CertificateDraft.failure("write a key") }
    try self.init(pem: pem)
  }

  /// Throws `bad_certificate` for bytes that are no private key.
  public init(pem: Secret) throws(Fault) {
    let handle: KeyHandle = try KeyHandle(pem: pem)
    self.pem = pem
    fingerprint = withExtendedLifetime(handle) { publicKeyDigest(handle.key) }
    if fingerprint.isEmpty { throw CertificateDraft.failure("write a public key") }
  }
}

extension Certificate {
  /// The fingerprint is the SHA-256 of the certificate's DER.
  public var fingerprint: [UInt8] { sha256(der) }

  /// The key's fingerprint is the SHA-256 of the SubjectPublicKeyInfo (RFC 7469 section 2.4), and empty for an unreadable key.
  public var keyFingerprint: [UInt8] { withX509 { publicKeyDigest(X509_get0_pubkey($0)) } ?? [] }

  /// The certificate as one block of PEM.
  public var pem: [UInt8] { X509Handle(Secret(der))?.pem ?? [] }

  /// Returns whether the issuer's key has made the signature. Dates, names and usages do not count.
  public func isSigned(by issuer: Certificate) -> Bool {
    let verdict: Bool? = withX509 { own in
      issuer.withX509 { X509_verify(own, X509_get0_pubkey($0)) } == 1
    }
    return verdict == true
  }

  private func withX509<Value>(_ use: (OpaquePointer) -> Value) -> Value? {
    // A handshake may be under way on this thread, and its errors must stay.
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    guard let handle = X509Handle(Secret(der)) else { return nil }
    return withExtendedLifetime(handle) { use(handle.x509) }
  }
}

private func publicKeyDigest(_ key: OpaquePointer?) -> [UInt8] {
  var der: UnsafeMutablePointer<UInt8>?
  let count: Int32 = i2d_PUBKEY(key, &der)
  guard count > 0, let der else { return [] }
  defer { CRYPTO_free(der, #file, #line) }
  return sha256(UnsafeRawBufferPointer(start: der, count: Int(count)))
}
