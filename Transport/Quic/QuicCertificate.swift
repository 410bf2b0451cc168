internal import Base
internal import CNgtcp2
internal import Glibc

/// The TLS credentials of an endpoint: its certificate, or the authorities that it trusts. Immutable, so loops may share one.
public final class QuicCertificate: @unchecked Sendable {
  private static let days = 36_500
  /// A reference to GnuTLS that is never released. Without it, the library's destructor frees its state at exit, while loops
  /// still use it.
  private static let library = gnutls_global_init()

  let credentials: gnutls_certificate_credentials_t
  /// True when servers ask clients for a certificate.
  private(set) var isMutual = false

  init() throws(QuicFault) {
    try Self.check("starting GnuTLS", Self.library)
    var made: gnutls_certificate_credentials_t?
    gnutls_certificate_allocate_credentials(&made)
    guard let made else { throw QuicFault("no memory for a certificate") }
    credentials = made
  }

  /// Makes a self-signed certificate for mutual TLS, with one extension that names its holder.
  /// `extension`: an object identifier, and the value for a public key (SubjectPublicKeyInfo).
  public convenience init(
    extension identifier: String, _ value: ([UInt8]) throws(QuicFault) -> [UInt8]
  ) throws(QuicFault) {
    try self.init()
    isMutual = true
    var key: gnutls_x509_privkey_t?
    var certificate: gnutls_x509_crt_t?
    gnutls_x509_privkey_init(&key)
    gnutls_x509_crt_init(&certificate)
    defer {
      gnutls_x509_crt_deinit(certificate)
      gnutls_x509_privkey_deinit(key)
    }
    let now = time(nil)
    // SECP256R1: every implementation of TLS 1.3 has it.
    let bits = UInt32(bitPattern: Int32.min) | UInt32(GNUTLS_ECC_CURVE_SECP256R1.rawValue)
    var serial: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0]
    gnutls_rnd(GNUTLS_RND_RANDOM, &serial, serial.count)
    serial[0] = serial[0] & 0x7F | 1
    try QuicCertificate.check(
      "making a certificate",
      gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA, bits, 0),
      gnutls_x509_crt_set_version(certificate, 3),
      gnutls_x509_crt_set_serial(certificate, serial, serial.count),
      gnutls_x509_crt_set_activation_time(certificate, now - 3_600),
      gnutls_x509_crt_set_expiration_time(certificate, now + Self.days * 86_400),
      gnutls_x509_crt_set_key(certificate, key))
    let extra = try value(PeerCertificate.publicKey(of: certificate))
    try QuicCertificate.check(
      "signing a certificate",
      gnutls_x509_crt_set_extension_by_oid(certificate, identifier, extra, extra.count, 0),
      gnutls_x509_crt_sign2(certificate, certificate, key, GNUTLS_DIG_SHA256, 0))
    try QuicCertificate.check(
      "using a certificate", gnutls_certificate_set_x509_key(credentials, &certificate, 1, key))
    gnutls_certificate_set_verify_function(credentials) { session in
      quicConnection(session).acceptsPeer() ? 0 : GNUTLS_E_CERTIFICATE_ERROR
    }
  }

  deinit { gnutls_certificate_free_credentials(credentials) }

  static func check(_ doing: String, _ codes: Int32...) throws(QuicFault) {
    for code in codes where code < 0 { throw QuicFault(doing, gnutls: code) }
  }
}

/// The certificate of a peer, which has signed it itself and has its key.
public struct PeerCertificate {
  /// SubjectPublicKeyInfo.
  public let publicKey: [UInt8]
  public let der: [UInt8]
  /// From the start of its validity to the end.
  public let validitySeconds: Int64
  public let isRsa: Bool

  /// - Throws: when it does not parse, its own signature is wrong, or its time is not now.
  init(der: [UInt8]) throws(QuicFault) {
    self.der = der
    (publicKey, validitySeconds, isRsa) = try Self.read(der) { certificate throws(QuicFault) in
      let now = time(nil)
      let start = gnutls_x509_crt_get_activation_time(certificate)
      let end = gnutls_x509_crt_get_expiration_time(certificate)
      guard start <= now, end >= now else {
        throw QuicFault("the peer's certificate is not valid at this time")
      }
      try PeerCertificate.checkSignature(certificate, der)
      let algorithm = gnutls_x509_crt_get_pk_algorithm(certificate, nil)
      let isRsa = [GNUTLS_PK_RSA, GNUTLS_PK_RSA_PSS].contains { $0.rawValue == algorithm }
      return (try PeerCertificate.publicKey(of: certificate), Int64(end - start), isRsa)
    }
  }

  /// The value of an extension; nil when the certificate has none of that name.
  public func value(ofExtension identifier: String) -> [UInt8]? {
    try? PeerCertificate.read(der) { certificate throws(QuicFault) in
      var count = der.count
      var value = [UInt8](repeating: 0, count: count)
      let code = gnutls_x509_crt_get_extension_by_oid(
        certificate, identifier, 0, &value, &count, nil)
      try QuicCertificate.check("reading an extension", code)
      return Array(value.prefix(count))
    }
  }

  static func publicKey(of certificate: gnutls_x509_crt_t?) throws(QuicFault) -> [UInt8] {
    try withPublicKey(of: certificate) { key throws(QuicFault) in
      var text = gnutls_datum_t()
      try QuicCertificate.check(
        "reading a public key", gnutls_pubkey_export2(key, GNUTLS_X509_FMT_DER, &text))
      defer { free(text.data) }
      return Array(UnsafeBufferPointer(start: text.data, count: Int(text.size)))
    }
  }

  private static func withPublicKey<T>(
    of certificate: gnutls_x509_crt_t?, _ work: (gnutls_pubkey_t?) throws(QuicFault) -> T
  ) throws(QuicFault) -> T {
    var key: gnutls_pubkey_t?
    gnutls_pubkey_init(&key)
    defer { gnutls_pubkey_deinit(key) }
    try QuicCertificate.check(
      "reading a public key", gnutls_pubkey_import_x509(key, certificate, 0))
    return try work(key)
  }

  private static func read<T>(
    _ der: [UInt8], _ work: (gnutls_x509_crt_t?) throws(QuicFault) -> T
  ) throws(QuicFault) -> T {
    var certificate: gnutls_x509_crt_t?
    gnutls_x509_crt_init(&certificate)
    defer { gnutls_x509_crt_deinit(certificate) }
    var bytes = der
    let code = bytes.withUnsafeMutableBufferPointer { buffer in
      var text = gnutls_datum_t(data: buffer.baseAddress, size: UInt32(buffer.count))
      return gnutls_x509_crt_import(certificate, &text, GNUTLS_X509_FMT_DER)
    }
    try QuicCertificate.check("reading the peer's certificate", code)
    return try work(certificate)
  }

  /// RFC 5280 section 4.1: the signature is over the first part of the certificate.
  private static func checkSignature(
    _ certificate: gnutls_x509_crt_t?, _ der: [UInt8]
  ) throws(QuicFault) {
    var rest = der[...]
    guard var parts = DerElement(DerElement.sequence, from: &rest)?.content,
      var signed = DerElement(DerElement.sequence, from: &parts)?.whole
    else { throw QuicFault("the peer's certificate is no X.509") }
    var count = der.count
    var signature = [UInt8](repeating: 0, count: count)
    let algorithm = gnutls_x509_crt_get_signature_algorithm(certificate)
    let got = signature.withUnsafeMutableBytes {
      gnutls_x509_crt_get_signature(certificate, $0.bindMemory(to: CChar.self).baseAddress, &count)
    }
    try QuicCertificate.check("reading the peer's certificate", algorithm, got)
    try withPublicKey(of: certificate) { key throws(QuicFault) in
      let code = signed.withUnsafeMutableBufferPointer { data in
        signature.withUnsafeMutableBufferPointer { signature in
          var first = gnutls_datum_t(data: data.baseAddress, size: UInt32(data.count))
          var second = gnutls_datum_t(data: signature.baseAddress, size: UInt32(count))
          return gnutls_pubkey_verify_data2(
            key, gnutls_sign_algorithm_t(UInt32(algorithm)), 0, &first, &second)
        }
      }
      try QuicCertificate.check("the peer's certificate is not signed by its own key", code)
    }
  }
}
