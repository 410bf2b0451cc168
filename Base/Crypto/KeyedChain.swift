public import Base
internal import CLibssl

/// A private key with the certificates that speak for it.
public struct KeyedChain: Sendable {
  /// The key's own certificate first, then its issuers upwards, whatever their order in the file.
  public let certificates: [Certificate]
  /// DER, in a form that `d2i_AutoPrivateKey` reads; not encrypted.
  public let key: Secret

  /// Throws `bad_certificate` or `not_found` with a sentence that names the file, what it is and the cure.
  public init(certificate: String, key: String) throws(Fault) {
    let found = try CertificateFile.naming(certificate) { bytes throws(Fault) in
      try X509Handle.read(pem: bytes)
    }
    let keys = try CertificateFile.naming(key) { bytes throws(Fault) in
      try KeyHandle.readAll(bytes)
    }
    defer { ERR_clear_error() }
    for (handle, der) in keys {
      guard let own = found.first(where: { X509_check_private_key($0.x509, handle.key) == 1 })
      else { continue }
      self.key = der
      var chain: [Certificate] = []
      do throws(Fault) {
        for one in Self.upwards(from: own, found) { chain.append(try Certificate(one)) }
      } catch {
        throw Fault(error.code, "\(certificate): \(error.detail)")
      }
      certificates = chain
      return
    }
    throw Fault(
      .badCertificate,
      "key \(key) does not belong to certificate \(certificate): one of them is of another pair")
  }

  /// Sorts certificates from `own` upwards by issuer; unrelated ones keep their order at the end.
  private static func upwards(from own: X509Handle, _ all: [X509Handle]) -> [X509Handle] {
    var rest = all.filter { X509_cmp($0.x509, own.x509) != 0 }
    var chain = [own]
    while let last = chain.last,
      let next = rest.firstIndex(where: { X509_check_issued($0.x509, last.x509) == X509_V_OK })
    {
      let issuer = rest.remove(at: next)
      rest.removeAll { X509_cmp($0.x509, issuer.x509) == 0 }
      chain.append(issuer)
    }
    return chain + rest
  }
}

/// A certificate that a program shows or believes, and the file it came from.
public struct CertificateInUse: Sendable, Hashable {
  public let path: String
  /// The certificate whose end decides how long the file serves.
  public let certificate: Certificate

  /// A chain that this program shows is good until its first certificate ends.
  public init(path: String, shown: [Certificate]) {
    self.path = path
    // The root's own dates are the other side's matter: it has its own copy.
    let counted = shown.enumerated().filter { $0.offset == 0 || !$0.element.isSelfIssued }
    certificate = counted.map(\.element).min { $0.notAfter < $1.notAfter }!
  }

  /// Authorities that this program believes are good until the last of them ends: an old and a new one may stand side by side.
  public init(path: String, believed: [Certificate]) {
    self.path = path
    certificate = believed.max { $0.notAfter < $1.notAfter }!
  }
}
