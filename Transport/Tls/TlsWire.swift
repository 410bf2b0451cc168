internal import Base
internal import CLibssl
internal import Glibc
internal import Loop

/// TLS over one socket. OpenSSL reads and writes the descriptor itself; its buffers are released when
/// idle.
class TlsWire: Wire {
  final let ssl: OpaquePointer
  /// Keeps the context alive, and the objects that its callbacks point at.
  final private let context: ContextHandle
  final private let protocols: ProtocolList?
  /// The watch is set before the handshake; nil: the peer is verified only once.
  final var watch: TrustWatch?
  final private(set) var isDone = false
  final private var failed = false
  final private var brokenBy: String?
  final private var cause: FaultReason?
  /// A client that checks a server's name; its failures are read by people who may have the wrong address.
  final private let namesServer: Bool

  init?(
    _ context: ContextHandle, keeping protocols: ProtocolList?, isServer: Bool, serverName: String?
  ) {
    guard let ssl = SSL_new(context.context) else { return nil }
    self.ssl = ssl
    self.context = context
    self.protocols = protocols
    namesServer = serverName != nil
    super.init()
    if isServer {
      SSL_set_accept_state(ssl)
    } else {
      SSL_set_connect_state(ssl)
      // Neither SNI (RFC 6066 section 3) nor a certificate has the trailing dot.
      if let serverName = serverName.map(HostName.canonical) {
        let isAddress =
          serverName.contains(":") || serverName.allSatisfy { $0.isNumber || $0 == "." }
        if isAddress {
          X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), serverName)
        } else {
          _ = posthouse_ssl_server_name(ssl, serverName)
          SSL_set1_host(ssl, serverName)
        }
      }
    }
  }

  deinit { SSL_free(ssl) }

  override func attach(descriptor: Int32, peer: PeerAddress) { SSL_set_fd(ssl, descriptor) }

  override var watched: WatchedConnections? { watch?.connections }
  override var isOutdated: Bool { watch?.isOutdated(context) == true }
  override func verifyAgain() -> String? { findObjection()?.text }

  final func findObjection() -> Verdict? { watch?.objection(to: ssl, made: context) }

  override var breakage: String? { brokenBy }
  override var failureReason: FaultReason? { cause }

  override var applicationProtocol: String? {
    var name: UnsafePointer<UInt8>?
    var count: UInt32 = 0
    SSL_get0_alpn_selected(ssl, &name, &count)
    guard let name, count > 0 else { return nil }
    return String(decoding: UnsafeBufferPointer(start: name, count: Int(count)), as: UTF8.self)
  }

  override var serverName: String? {
    SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name).map { String(cString: $0) }
  }

  override var peerName: String? {
    guard SSL_get_verify_result(ssl) == Int(X509_V_OK), let shown = SSL_get1_peer_certificate(ssl)
    else { return nil }
    defer { X509_free(shown) }
    var name = [CChar](repeating: 0, count: 512)
    let count = X509_NAME_get_text_by_NID(
      X509_get_subject_name(shown), NID_commonName, &name, Int32(name.count))
    guard count > 0, count < name.count - 1 else { return nil }
    let bytes = name[..<Int(count)].map { UInt8(bitPattern: $0) }
    // A zero inside is a trick.
    return bytes.contains(0) ? nil : String(validating: bytes, as: UTF8.self)
  }

  /// True on a server whose client has hung up before the server's first byte. Such a handshake cannot complete.
  private var isAbandoned: Bool {
    guard SSL_is_server(ssl) == 1, BIO_number_written(SSL_get_wbio(ssl)) == 0 else { return false }
    // POLLRDHUP, which Swift does not import. Resets and errors are reported unasked (poll(2)).
    let peerHasClosed: Int16 = 0x2000
    var socket = pollfd(fd: SSL_get_fd(ssl), events: peerHasClosed, revents: 0)
    return poll(&socket, 1, 0) > 0
  }

  override func handshake() -> Step {
    // The clients of a slow server time out and connect again. Signing for the connections that they have left would slow the
    // server further, until it does nothing else.
    if isAbandoned {
      failed = true
      cause = .tlsFailed
      return .failed(explain(nil, inHandshake: true))
    }
    ERR_clear_error()
    let result = SSL_do_handshake(ssl)
    cause = result == 1 ? nil : .tlsFailed
    if result == 1 {
      isDone = true
      return .done
    }
    switch SSL_get_error(ssl, result) {
    case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE: return .needsMoreIO
    case SSL_ERROR_SSL:
      failed = true
      let code = ERR_get_error()
      ERR_clear_error()
      cause = Self.reason(of: code)
      return .failed(explain(code, inHandshake: true))
    default:
      failed = true
      ERR_clear_error()
      return .failed(explain(nil, inHandshake: true))
    }
  }

  private static func reason(of code: UInt) -> FaultReason {
    switch ERR_GET_REASON(code) {
    case SSL_R_CERTIFICATE_VERIFY_FAILED: .untrustedCertificate
    case SSL_R_WRONG_VERSION_NUMBER, SSL_R_PACKET_LENGTH_TOO_LONG: .notTls
    case SSL_R_TLSV1_ALERT_NO_APPLICATION_PROTOCOL: .noSharedProtocol
    case SSL_R_SSLV3_ALERT_NO_CERTIFICATE...SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN,
      SSL_R_TLSV1_ALERT_UNKNOWN_CA, SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
      .certificateRefused
    // OpenSSL reports a received alert as its number plus this offset.
    case SSL_AD_REASON_OFFSET...SSL_AD_REASON_OFFSET + 255: .tlsAlert
    default: .tlsFailed
    }
  }

  /// One line about OpenSSL's first error; nil: the peer just went. Once, when the connection is over.
  func explain(_ code: UInt?, inHandshake: Bool) -> String {
    guard let code else { return ConnectionText.endInHandshake(namesServer: namesServer) }
    guard code != 0, let words = ERR_reason_error_string(code) else { return "unknown reason" }
    let text = String(cString: words)
    guard namesServer, inHandshake else { return text }
    switch ERR_GET_REASON(code) {
    case SSL_R_CERTIFICATE_VERIFY_FAILED:
      let cause = String(cString: X509_verify_cert_error_string(SSL_get_verify_result(ssl)))
      return "\(text): \(cause)"
    case SSL_R_WRONG_VERSION_NUMBER, SSL_R_PACKET_LENGTH_TOO_LONG:
      return ConnectionText.notTls
    case SSL_R_TLSV1_ALERT_NO_APPLICATION_PROTOCOL:
      return "\(text): the peer does not speak this client's HTTP version (gRPC requires HTTP/2)"
    default: return text
    }
  }

  override func read(into buffer: UnsafeMutableRawBufferPointer) -> Int {
    ERR_clear_error()
    // The callback's argument becomes non-null when the socket has given less than OpenSSL asked for.
    BIO_set_callback_arg(SSL_get_rbio(ssl), nil)
    BIO_set_callback_ex(SSL_get_rbio(ssl)) { bio, operation, _, asked, _, _, result, given in
      if operation == BIO_CB_READ | BIO_CB_RETURN, result > 0, let given, given.pointee < asked {
        BIO_set_callback_arg(bio, UnsafeMutablePointer(bitPattern: 1))
      }
      return Int(result)
    }
    let n = SSL_read(ssl, buffer.baseAddress, Int32(clamping: buffer.count))
    return n > 0 ? Int(n) : outcome(n)
  }

  override var isDrained: Bool {
    BIO_get_callback_arg(SSL_get_rbio(ssl)) != nil && SSL_has_pending(ssl) == 0
  }

  /// Writes records until the socket is full. OpenSSL keeps a record that has not fitted, so the next call repeats its bytes.
  override func write(_ bytes: UnsafeRawBufferPointer) -> Int {
    var taken: Int = 0
    while taken < bytes.count {
      let count: Int = writeRecord(UnsafeRawBufferPointer(rebasing: bytes[taken...]))
      if count <= 0 { return taken > 0 ? taken : count }
      taken += count
    }
    return taken
  }

  private func writeRecord(_ bytes: UnsafeRawBufferPointer) -> Int {
    ERR_clear_error()
    let n = SSL_write(ssl, bytes.baseAddress, Int32(clamping: bytes.count))
    return n > 0 ? Int(n) : outcome(n)
  }

  private func outcome(_ n: Int32) -> Int {
    switch SSL_get_error(ssl, n) {
    case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE: return Wire.later
    case SSL_ERROR_ZERO_RETURN: return 0
    case SSL_ERROR_SSL:
      if !failed {
        let code = ERR_get_error()
        cause = Self.reason(of: code)
        brokenBy = explain(code, inHandshake: false)
      }
      failed = true
      ERR_clear_error()
      return Wire.broken
    default:
      failed = true
      ERR_clear_error()
      return Wire.broken
    }
  }

  override func shutdown() {
    guard isDone, !failed else { return }
    ERR_clear_error()
    SSL_shutdown(ssl)
    ERR_clear_error()
  }
}
