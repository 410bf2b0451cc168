internal import CNgtcp2
internal import Glibc
public import Loop

extension QuicCertificate {
  /// Loads a server's certificate chain and key: PEM in any order, or DER.
  public convenience init(chainFile: String, keyFile: String) throws(QuicFault) {
    try self.init()
    var key: gnutls_x509_privkey_t?
    var list: UnsafeMutablePointer<gnutls_x509_crt_t?>?
    var count: UInt32 = 0
    gnutls_x509_privkey_init(&key)
    defer { gnutls_x509_privkey_deinit(key) }
    try Self.read(keyFile) { gnutls_x509_privkey_import2(key, $0, $1, nil, 0) }
    try Self.read(chainFile) { gnutls_x509_crt_list_import2(&list, &count, $0, $1, 0) }
    var chain = Array(UnsafeBufferPointer(start: list, count: Int(count)))
    defer {
      for certificate in chain { gnutls_x509_crt_deinit(certificate) }
      free(list)
    }
    let wanted = Self.keyID { gnutls_x509_privkey_get_key_id(key, 0, $0, $1) }
    let leaf = chain.firstIndex { one in
      Self.keyID { gnutls_x509_crt_get_key_id(one, 0, $0, $1) } == wanted
    }
    guard let leaf else { throw QuicFault("\(keyFile) belongs to no certificate of \(chainFile)") }
    chain.swapAt(0, leaf)
    for at in chain.indices.dropFirst() {
      let issuer = chain[at...].firstIndex { gnutls_x509_crt_check_issuer(chain[at - 1], $0) == 1 }
      chain.swapAt(at, issuer ?? at)
    }
    try Self.check(
      "using \(chainFile)", gnutls_certificate_set_x509_key(credentials, &chain, Int32(count), key))
  }

  /// Loads the authorities that a client trusts from a PEM file. nil: from the store, of which some paths may be unreadable.
  public convenience init(trusting caPath: String?, otherwise store: TrustStore)
    throws(QuicFault)
  {
    try self.init()
    if let file = caPath {
      let count = gnutls_certificate_set_x509_trust_file(credentials, file, GNUTLS_X509_FMT_PEM)
      try QuicCertificate.check("reading \(file)", count)
      if count == 0 { throw QuicFault("\(file) holds no certificate") }
    } else {
      let (files, directories) = store.eagerSources
      let counts =
        files.map { gnutls_certificate_set_x509_trust_file(credentials, $0, GNUTLS_X509_FMT_PEM) }
        + directories.map {
          gnutls_certificate_set_x509_trust_dir(credentials, $0, GNUTLS_X509_FMT_PEM)
        }
      guard counts.contains(where: { $0 > 0 }) else {
        throw QuicFault("no CA certificate in \((files + directories).joined(separator: ", "))")
      }
    }
    verifyServers()
  }

  /// Loads the CAs that a client trusts from certificates in DER.
  public convenience init(trusting caCertificates: [[UInt8]]) throws(QuicFault) {
    try self.init()
    for var der in caCertificates {
      let count = der.withUnsafeMutableBufferPointer { bytes in
        var datum = gnutls_datum_t(data: bytes.baseAddress, size: UInt32(bytes.count))
        return gnutls_certificate_set_x509_trust_mem(credentials, &datum, GNUTLS_X509_FMT_DER)
      }
      try QuicCertificate.check("reading a CA certificate", count)
    }
    verifyServers()
  }

  private func verifyServers() {
    gnutls_certificate_set_verify_function(credentials) { session in
      quicConnection(session).acceptsServer() ? 0 : GNUTLS_E_CERTIFICATE_ERROR
    }
  }

  /// Derives a secret from the private key: processes with the same key and `purpose` get the same bytes.
  public func secret(for purpose: String) throws(QuicFault) -> [UInt8] {
    var key: gnutls_x509_privkey_t?
    try QuicCertificate.check(
      "reading a key", gnutls_certificate_get_x509_key(credentials, 0, &key))
    defer { gnutls_x509_privkey_deinit(key) }
    var der = gnutls_datum_t()
    try QuicCertificate.check(
      "reading a key", gnutls_x509_privkey_export2(key, GNUTLS_X509_FMT_DER, &der))
    defer {
      gnutls_memset(der.data, 0, Int(der.size))
      free(der.data)
    }
    var secret = [UInt8](repeating: 0, count: 32)
    let text = Array(purpose.utf8)
    try QuicCertificate.check(
      "deriving a secret",
      gnutls_hmac_fast(GNUTLS_MAC_SHA256, der.data, Int(der.size), text, text.count, &secret))
    return secret
  }

  /// Hands a file's content and its format to `parse`, which returns a code of GnuTLS.
  private static func read(
    _ path: String, _ parse: (UnsafePointer<gnutls_datum_t>, gnutls_x509_crt_fmt_t) -> Int32
  ) throws(QuicFault) {
    var content = gnutls_datum_t()
    try check("reading \(path)", gnutls_load_file(path, &content))
    defer {
      gnutls_memset(content.data, 0, Int(content.size))
      free(content.data)
    }
    // The library ends the content with a zero byte.
    let isPem =
      strstr(UnsafeRawPointer(content.data!).assumingMemoryBound(to: CChar.self), "-----BEGIN")
      != nil
    try check("reading \(path)", parse(&content, isPem ? GNUTLS_X509_FMT_PEM : GNUTLS_X509_FMT_DER))
  }

  private static func keyID(
    _ get: (UnsafeMutablePointer<UInt8>, UnsafeMutablePointer<Int>) -> Int32
  ) -> [UInt8]? {
    var id = [UInt8](repeating: 0, count: 64)
    var count = id.count
    return get(&id, &count) < 0 ? nil : id
  }
}
