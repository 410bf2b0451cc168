internal import CNgtcp2
internal import Glibc

/// The TLS 1.3 session of one connection. It issues no tickets and takes no early data, so there is no 0-RTT to replay.
final class QuicTls {
  private(set) var session: gnutls_session_t?
  /// The session points into these credentials, which a reload takes from the endpoint.
  private var certificate: QuicCertificate
  private let serverName: String?

  // SAFETY: never changed after this; GnuTLS counts its references atomically.
  private nonisolated(unsafe) static let priorities: gnutls_priority_t? = {
    let ciphers =
      "%DISABLE_TLS13_COMPAT_MODE:NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+AES-128-GCM"
      + ":+AES-256-GCM:+CHACHA20-POLY1305:-GROUP-ALL:+GROUP-X25519:+GROUP-SECP256R1"
      + ":+GROUP-SECP384R1"
    var made: gnutls_priority_t?
    gnutls_priority_init(&made, ciphers, nil)
    return made
  }()

  /// `serverName`: the host name or IP address that a client expects in the server's certificate.
  init(
    _ endpoint: QuicEndpoint, _ profile: QuicProfile, isServer: Bool, serverName: String?,
    _ reference: UnsafeMutablePointer<ngtcp2_crypto_conn_ref>
  ) throws(QuicFault) {
    certificate = endpoint.certificate
    self.serverName = serverName
    // GNUTLS_SERVER and GNUTLS_CLIENT are macros, too, and ambiguous here.
    let role: UInt32 = isServer ? 1 : 2
    let flags = [
      GNUTLS_NO_END_OF_EARLY_DATA, GNUTLS_NO_AUTO_SEND_TICKET, GNUTLS_FORCE_CLIENT_CERT,
    ].reduce(role) { $0 | UInt32($1.rawValue) }
    try QuicCertificate.check("making a TLS session", gnutls_init(&session, flags))
    gnutls_session_set_ptr(session, reference)
    let second = isServer ? endpoint.secondService?.profile.protocols ?? [] : []
    try QuicCertificate.check(
      "setting TLS up", gnutls_priority_set(session, Self.priorities),
      isServer
        ? ngtcp2_crypto_gnutls_configure_server_session(session)
        : ngtcp2_crypto_gnutls_configure_client_session(session),
      gnutls_credentials_set(
        session, GNUTLS_CRD_CERTIFICATE, UnsafeMutableRawPointer(certificate.credentials)),
      Self.setProtocols(session, profile.protocols + second))
    if !second.isEmpty {
      gnutls_handshake_set_post_client_hello_function(session) { session in
        quicConnection(session).selectService() ? 0 : GNUTLS_E_INTERNAL_ERROR
      }
    }
    if isServer, certificate.isMutual {
      gnutls_certificate_server_set_request(session, GNUTLS_CERT_REQUIRE)
    }
    // IP addresses are not allowed in SNI (RFC 6066 section 3).
    if let serverName, !serverName.contains(":"), serverName.contains(where: \.isLetter) {
      let name = Array(serverName.utf8)
      try QuicCertificate.check(
        "naming the server", gnutls_server_name_set(session, GNUTLS_NAME_DNS, name, name.count))
    }
  }

  deinit { if let session { gnutls_deinit(session) } }

  /// The name that ALPN has selected.
  var selectedProtocol: String? {
    var name = gnutls_datum_t()
    guard gnutls_alpn_get_selected_protocol(session, &name) == 0 else { return nil }
    return String(
      decoding: UnsafeBufferPointer(start: name.data, count: Int(name.size)), as: UTF8.self)
  }

  /// Replaces a server's certificate before the ServerHello is written. Returns false on failure.
  func use(_ other: QuicCertificate) -> Bool {
    gnutls_certificate_server_set_request(
      session, other.isMutual ? GNUTLS_CERT_REQUIRE : GNUTLS_CERT_IGNORE)
    certificate = other
    return gnutls_credentials_set(
      session, GNUTLS_CRD_CERTIFICATE, UnsafeMutableRawPointer(other.credentials)) == 0
  }

  /// Returns the peer's self-signed certificate.
  func peerCertificate() throws(QuicFault) -> PeerCertificate {
    var count: UInt32 = 0
    guard let list = gnutls_certificate_get_peers(session, &count), count == 1 else {
      throw QuicFault("the peer shows no certificate, or more than one")
    }
    let der = UnsafeBufferPointer(start: list.pointee.data, count: Int(list.pointee.size))
    return try PeerCertificate(der: Array(der))
  }

  /// Checks the server's chain, dates, name and key purpose.
  func verifyServer() throws(QuicFault) {
    guard let serverName else { throw QuicFault("no name to check the certificate against") }
    var wanted = [
      (GNUTLS_DT_DNS_HOSTNAME, serverName), (GNUTLS_DT_KEY_PURPOSE_OID, GNUTLS_KP_TLS_WWW_SERVER),
    ].map { type, text in
      let copy = UnsafeMutableRawPointer(strdup(text)!).assumingMemoryBound(to: UInt8.self)
      return gnutls_typed_vdata_st(type: type, data: copy, size: 0)
    }
    defer { for one in wanted { free(one.data) } }
    var status: UInt32 = 0
    let doing = "TLS: certificate verify failed"
    try QuicCertificate.check(doing, gnutls_certificate_verify_peers(session, &wanted, 2, &status))
    if status == 0 { return }
    var text = gnutls_datum_t()
    try QuicCertificate.check(
      doing, gnutls_certificate_verification_status_print(status, GNUTLS_CRT_X509, &text, 0))
    defer { free(text.data) }
    throw QuicFault("\(doing): \(String(cString: text.data))")
  }

  private static func setProtocols(_ session: gnutls_session_t?, _ names: [String]) -> Int32 {
    // The library copies them.
    var texts = names.map { name in
      let copy = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: name.utf8.count)
      _ = copy.initialize(from: name.utf8)
      return gnutls_datum_t(data: copy.baseAddress, size: UInt32(copy.count))
    }
    defer { for text in texts { text.data.deallocate() } }
    return gnutls_alpn_set_protocols(
      session, &texts, UInt32(texts.count), UInt32(GNUTLS_ALPN_MANDATORY.rawValue))
  }
}
