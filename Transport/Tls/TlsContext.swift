internal import Base
public import BaseCrypto
internal import CLibssl
public import Loop
internal import Report

/// Why a TLS context could not be made: clear text, no secrets.
public struct TlsError: Error, Sendable, CustomStringConvertible {
  public var description: String
}

/// PEM files of a server.
public struct TlsFiles: Sendable {
  public var certificate: String
  public var key: String
  /// Clients must present a certificate of this authority. nil: none is asked for.
  public var clientCAFile: String?
  public init(certificate: String, key: String, clientCAFile: String? = nil) {
    self.certificate = certificate
    self.key = key
    self.clientCAFile = clientCAFile
  }
}

/// One `SSL_CTX`, counted.
final class ContextHandle: @unchecked Sendable {
  let context: OpaquePointer
  /// The root CA of a node's own certificate is set before the context is shared.
  var ownRoot: Certificate?
  init(_ context: OpaquePointer) { self.context = context }
  deinit { SSL_CTX_free(context) }
}

/// ALPN protocols we speak, in our order.
public enum ApplicationProtocol: String, Sendable {
  case h2
  case http11 = "http/1.1"

  static func wireForm(_ list: [ApplicationProtocol]) -> [UInt8] {
    list.flatMap { [UInt8($0.rawValue.utf8.count)] + Array($0.rawValue.utf8) }
  }
}

/// The shared part of a TLS server's connections: certificate, key, protocols. `reload` swaps it
/// for new connections; open ones keep theirs, unless their client's CA is gone. Safe from any thread.
public final class TlsServerContext: Sendable {
  private let files: TlsFiles
  private let protocols: ProtocolList
  private let current: Lock<LoadedContext>
  /// The watch is nil unless clients show certificates.
  private let watch: TrustWatch?

  public init(_ files: TlsFiles, protocols: [ApplicationProtocol]) throws(TlsError) {
    self.files = files
    self.protocols = ProtocolList(protocols)
    let loaded: LoadedContext = try TlsServerContext.load(files, self.protocols)
    current = Lock(loaded)
    watch = files.clientCAFile == nil ? nil : TrustWatch(loaded.handle)
  }

  /// Reads the files again. On failure the old certificate stays in use, and so it does when it holds and the new one
  /// does not.
  public func reload() throws(TlsError) {
    let fresh = try TlsServerContext.load(files, protocols)
    try fresh.checkSuccession(after: current.withLock { $0 })
    current.withLock {
      $0 = fresh
      watch?.receive(fresh.handle)
    }
  }

  /// The certificate that new clients are shown, and the authority whose clients are believed.
  public var certificates: [CertificateInUse] { current.withLock { $0.certificates } }

  /// The TLS side of a new connection.
  public func makeWire() -> Wire? {
    let wire: TlsWire? = TlsWire(
      current.withLock { $0.handle }, keeping: protocols, isServer: true, serverName: nil)
    wire?.watch = watch
    return wire
  }

  private static func load(
    _ files: TlsFiles, _ protocols: ProtocolList
  ) throws(TlsError) -> LoadedContext {
    ERR_clear_error()
    guard let raw = SSL_CTX_new(TLS_server_method()) else { throw failure("TLS could not start") }
    let handle = ContextHandle(raw)
    _ = posthouse_ssl_min_version(raw, TLS1_2_VERSION)
    _ = posthouse_ssl_modes(raw)
    // The default is two session tickets. Each costs some 3 % of a short visit, and one lets a client resume.
    SSL_CTX_set_num_tickets(raw, 1)
    var inUse = [try handle.show(certificate: files.certificate, key: files.key)]
    if let caFile = files.clientCAFile {
      inUse.append(try handle.believe(caFile, namingIt: true))
      SSL_CTX_set_verify(raw, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
      // A resumed session would lack the chain by which its client is verified again. Swift does not import SSL_OP_NO_TICKET.
      let noTicket: UInt64 = 1 << 14
      SSL_CTX_set_options(raw, noTicket)
      SSL_CTX_set_num_tickets(raw, 0)
      SSL_CTX_ctrl(raw, SSL_CTRL_SET_SESS_CACHE_MODE, Int(SSL_SESS_CACHE_OFF), nil)
    }
    var name = Array("posthouse".utf8)
    SSL_CTX_set_session_id_context(raw, &name, UInt32(name.count))
    SSL_CTX_set_alpn_select_cb(raw, selectProtocol, Unmanaged.passUnretained(protocols).toOpaque())
    return LoadedContext(handle: handle, certificates: inUse)
  }
}

/// How a client checks the server.
public struct TlsTrust: Sendable {
  /// PEM file of authorities. nil: those of the system.
  public var caFile: String?
  /// CA certificates in DER, in the place of that file.
  public var caCertificates: [[UInt8]] = []
  /// False accepts any certificate: for tests against self-made ones only.
  public var verifies: Bool
  /// Certificate and key this side presents, PEM.
  public var identity: TlsFiles?
  public init(caFile: String? = nil, verifies: Bool = true, identity: TlsFiles? = nil) {
    self.caFile = caFile
    self.verifies = verifies
    self.identity = identity
  }
}

/// The shared part of a TLS client's connections. `reload` swaps it for new ones. Safe from any thread.
public final class TlsClientContext: Sendable {
  private let trust: TlsTrust
  private let protocols: [ApplicationProtocol]
  private let current: Lock<LoadedContext>
  /// The watch is nil unless TLS is mutual, as between relays.
  private let watch: TrustWatch?

  public init(_ trust: TlsTrust = TlsTrust(), protocols: [ApplicationProtocol]) throws(TlsError) {
    self.trust = trust
    self.protocols = protocols
    let loaded: LoadedContext = try TlsClientContext.load(trust, protocols)
    current = Lock(loaded)
    watch = trust.verifies && trust.identity != nil ? TrustWatch(loaded.handle) : nil
  }

  /// Reads the files again; as `TlsServerContext.reload`.
  public func reload() throws(TlsError) {
    let fresh = try TlsClientContext.load(trust, protocols)
    try fresh.checkSuccession(after: current.withLock { $0 })
    current.withLock {
      $0 = fresh
      watch?.receive(fresh.handle)
    }
  }

  private static func load(
    _ trust: TlsTrust, _ protocols: [ApplicationProtocol]
  ) throws(TlsError) -> LoadedContext {
    // A command exits while its loops are still ending, and OpenSSL's exit handler would free their state a second time.
    // The option counts only in a process's first call of OpenSSL.
    OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil)
    ERR_clear_error()
    guard let raw = SSL_CTX_new(TLS_client_method()) else { throw failure("TLS could not start") }
    let handle = ContextHandle(raw)
    _ = posthouse_ssl_min_version(raw, TLS1_2_VERSION)
    _ = posthouse_ssl_modes(raw)
    var inUse: [CertificateInUse] = []
    if !trust.caCertificates.isEmpty {
      try handle.trust(cas: trust.caCertificates)
    } else if let caFile = trust.caFile {
      inUse.append(try handle.believe(caFile))
    } else {
      handle.trust(.current)
    }
    SSL_CTX_set_verify(raw, trust.verifies ? SSL_VERIFY_PEER : SSL_VERIFY_NONE, nil)
    if let own = trust.identity {
      inUse.append(try handle.show(certificate: own.certificate, key: own.key))
    }
    let list = ApplicationProtocol.wireForm(protocols)
    SSL_CTX_set_alpn_protos(raw, list, UInt32(list.count))
    return LoadedContext(handle: handle, certificates: inUse)
  }

  /// The certificate that servers are shown, and the authority whose servers are believed.
  public var certificates: [CertificateInUse] { current.withLock { $0.certificates } }

  var handle: ContextHandle { current.withLock { $0.handle } }

  public func makeWire(serverName: String) -> Wire? {
    let wire: TlsWire? = TlsWire(
      current.withLock { $0.handle }, keeping: nil, isServer: false, serverName: serverName)
    wire?.watch = watch
    return wire
  }

  /// Makes a wire that only shakes hands, with any certificate, and then calls `report`.
  public func makeInspectingWire(
    serverName: String, report: @escaping (TlsInspection) -> Void
  ) -> Wire? {
    InspectingWire(current.withLock { $0.handle }, serverName: serverName, report: report)
  }
}

/// Protocols in ALPN's wire form, at a fixed address for the callback.
final class ProtocolList: @unchecked Sendable {
  let base: UnsafeMutablePointer<UInt8>
  let count: Int
  init(_ list: [ApplicationProtocol]) {
    let wire = ApplicationProtocol.wireForm(list)
    base = .allocate(capacity: max(wire.count, 1))
    base.initialize(from: wire, count: wire.count)
    count = wire.count
  }
  deinit { base.deallocate() }
}

let selectProtocol: SSL_CTX_alpn_select_cb_func = {
  _, out, outLength, offered, n, argument in
  let ours = Unmanaged<ProtocolList>.fromOpaque(argument!).takeUnretainedValue()
  var chosen: UnsafeMutablePointer<UInt8>?
  let result = SSL_select_next_proto(
    &chosen, outLength, ours.base, UInt32(ours.count), offered, n)
  if result != OPENSSL_NPN_NEGOTIATED { return SSL_TLSEXT_ERR_ALERT_FATAL }
  out?.pointee = UnsafePointer(chosen)
  return SSL_TLSEXT_ERR_OK
}

/// The first error OpenSSL recorded, as text.
func opensslReason() -> String {
  let code = ERR_get_error()
  ERR_clear_error()
  guard code != 0 else { return "unknown reason" }
  if let text = ERR_reason_error_string(code) { return String(cString: text) }
  // The error of a system call stands only in the long form, as its last part (ERR_error_string(3)).
  var long = [CChar](repeating: 0, count: 256)
  ERR_error_string_n(code, &long, long.count)
  let text = String(decoding: long.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  return text.split(separator: ":").last.map(String.init) ?? "unknown reason"
}

func failure(_ what: String) -> TlsError {
  TlsError(description: "\(what): \(opensslReason())")
}
