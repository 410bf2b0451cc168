internal import BaseCrypto
internal import CLibssl
internal import Loop
internal import Report

/// The watch holds the open connections of mutual TLS to the CAs that are trusted now. Any thread may use the watch.
final class TrustWatch: Sendable {
  let connections: WatchedConnections = WatchedConnections()
  /// The roster's verdict on a certificate; nil: the CAs alone decide.
  private let admits: (@Sendable (Certificate) -> Bool)?
  private let current: Lock<ContextHandle>

  init(_ context: ContextHandle, admits: (@Sendable (Certificate) -> Bool)? = nil) {
    self.admits = admits
    current = Lock(context)
  }

  func receive(_ context: ContextHandle) {
    current.withLock { $0 = context }
    connections.review()
  }

  func rosterObjection(to certificate: Certificate) -> Verdict? {
    guard let admits, !admits(certificate) else { return nil }
    return Verdict(.notInRoster, "the roster does not admit the key of \(certificate.subject)")
  }

  /// Verifies the peer of a finished handshake that has used the context `made`. Dates are ignored, because a connection
  /// outlasts renewals. A roster decides alone, because its keys outlast even the CA.
  func objection(to ssl: OpaquePointer, made: ContextHandle) -> Verdict? {
    let trusted: ContextHandle = current.withLock { $0 }
    if admits == nil, trusted === made { return nil }
    let shown: OpaquePointer? = SSL_get0_peer_certificate(ssl)
    guard let certificate = Certificate(of: shown) else {
      return Verdict(.badCertificate, "the peer's certificate cannot be read")
    }
    if admits != nil { return rosterObjection(to: certificate) }
    let check: OpaquePointer? = X509_STORE_CTX_new()
    defer {
      X509_STORE_CTX_free(check)
      ERR_clear_error()
    }
    return withExtendedLifetime(trusted) {
      let store: OpaquePointer? = SSL_CTX_get_cert_store(trusted.context)
      guard let check, X509_STORE_CTX_init(check, store, shown, SSL_get_peer_cert_chain(ssl)) == 1,
        X509_STORE_CTX_set_default(check, SSL_is_server(ssl) == 1 ? "ssl_client" : "ssl_server")
          == 1
      else { return Verdict(.other, "cannot verify the peer's certificate: \(opensslReason())") }
      X509_STORE_CTX_set_flags(check, UInt(X509_V_FLAG_NO_CHECK_TIME))
      return X509_verify_cert(check) == 1 ? nil : Verdict(chain: check, certificate)
    }
  }

  /// Returns whether this node has changed its CA since `made`. Peers will then close the connections of that context.
  func isOutdated(_ made: ContextHandle) -> Bool {
    admits == nil && current.withLock { $0.ownRoot } != made.ownRoot
  }
}
