public import Base
public import BaseCrypto
internal import CLibssl
public import Loop
internal import Report

/// Mutual TLS 1.3 between the nodes of one cluster, for both ends of a link.
///
/// Both sides show a certificate, and believe only those that the cluster's authority signed; the system's authorities do not
/// count. A certificate names its node, which `Connection.peerNode` tells once the handshake is done. Host names are not looked
/// at: nodes move. There are no tickets, so every connection shows its certificate anew. ALPN is h2.
/// Safe from any thread.
///
/// The key exchange follows the system's OpenSSL configuration. With OpenSSL 3.0, P-384 costs about 30 times as much as X25519,
/// which matters on a node that lacks processor time.
public final class ClusterTlsContext: Sendable {
  /// PEM files. `caFile` may hold several authorities: the old and the new one while they change.
  public struct Files: Sendable {
    public var caFile: String
    public var certificate: String
    public var key: String

    public init(caFile: String, certificate: String, key: String) {
      self.caFile = caFile
      self.certificate = certificate
      self.key = key
    }

    /// The files that `posthouse tls issue --out` wrote into a directory. In one of `posthouse tls cluster`, those of `node`.
    public init(directory: String, node: String = "") {
      caFile = "\(directory)/\(ClusterFiles.ca)"
      certificate = "\(directory)/\(ClusterFiles.node)"
      key = "\(directory)/\(ClusterFiles.nodeKey)"
      if !node.isEmpty, fileIdentity(caFile) != nil, fileIdentity(certificate) == nil,
        fileIdentity(key) == nil
      {
        certificate = "\(directory)/\(node).pem"
        key = "\(directory)/\(node).key"
      }
    }
  }

  private struct Loaded {
    let handle: ContextHandle
    let own: NodeIdentity
    let certificates: [CertificateInUse]
  }

  private let files: Files
  private let verificationTime: Instant?
  private let onRefusal: @Sendable (LinkRefusal) -> Void
  private let protocols = ProtocolList([.h2])
  private let counts = RefusalCounts()
  private let traffic = PeerTraffic()
  private let current: Lock<Loaded>
  private let watch: TrustWatch

  /// Throws when a file cannot be read, when they do not belong together, and when the certificate would be refused
  /// by other nodes: expired, say. `verifyingAt`: the wall clock that certificates are judged by, for tests; nil: the
  /// time of each handshake. `onRefusal` is called on the connection's loop, once for a handshake that failed and for a link
  /// that has lost its trust. `admits` is the roster of a managed cluster, which every peer must pass too.
  public init(
    _ files: Files, verifyingAt: Instant? = nil,
    onRefusal: @escaping @Sendable (LinkRefusal) -> Void = { _ in },
    admits: (@Sendable (Certificate) -> Bool)? = nil
  ) throws(TlsError) {
    self.files = files
    verificationTime = verifyingAt
    self.onRefusal = onRefusal
    let loaded: Loaded = try ClusterTlsContext.load(files, protocols, verifyingAt)
    current = Lock(loaded)
    watch = TrustWatch(loaded.handle, admits: admits)
  }

  /// This node's identity by its own certificate.
  public var own: NodeIdentity { current.withLock { $0.own } }

  /// Our own certificate and the cluster's authority.
  public var certificates: [CertificateInUse] { current.withLock { $0.certificates } }

  /// Handshakes refused since the context was made, every reason once.
  public var refusals: [(reason: LinkRefusal.Reason, count: Int)] { counts.all }

  /// Handshakes begun since the context was made, as a client or as a server.
  public var handshakes: Int { traffic.handshakes }

  /// The bytes sent to each other node since the context was made: TLS records, without handshakes and TCP/IP headers.
  public var sentBytes: [NodeID: Int] { traffic.sent }

  /// The figures that TCP has measured on all connections to a node, and whether the latest one lacks BBR.
  public func flow(to node: NodeID) -> (counts: FlowCounts, lacksBbr: Bool) {
    traffic.flow(to: node)
  }

  public func count(of reason: LinkRefusal.Reason) -> Int {
    counts.all.first { $0.reason == reason }?.count ?? 0
  }

  /// Reads the files again, and verifies the open links by them. On failure, and when the certificate is another
  /// node's, the files read before stay in use.
  public func reload() throws(TlsError) {
    let fresh = try ClusterTlsContext.load(files, protocols, verificationTime)
    let was = own
    guard fresh.own.node == was.node, fresh.own.cluster == was.cluster else {
      throw TlsError(
        description: "certificate \(files.certificate) is of \(fresh.own), this node is \(was)")
    }
    current.withLock {
      $0 = fresh
      watch.receive(fresh.handle)
    }
  }

  /// Closes the links that `admits` now refuses, each in the next turn of its loop.
  public func verifyOpenLinks() { watch.connections.review() }

  /// The side that is called. With `joins`, the listener must pass `JoinTls.serverName` to a server for strangers.
  public func makeServerWire(joins: Bool = false) -> Wire? {
    let wire: ClusterWire? = makeWire(isServer: true, expecting: nil)
    if joins { wire?.acceptJoins() }
    return wire
  }

  /// The side that calls. With `expecting` any other node is refused. `serverName` is sent by SNI, and not verified.
  public func makeClientWire(expecting: NodeID? = nil, serverName: String? = nil) -> Wire? {
    let wire = makeWire(isServer: false, expecting: expecting)
    if let wire, let serverName { _ = posthouse_ssl_server_name(wire.ssl, serverName) }
    return wire
  }

  private func makeWire(isServer: Bool, expecting: NodeID?) -> ClusterWire? {
    let loaded = current.withLock { $0 }
    let counts = counts
    let tell = onRefusal
    let wire: ClusterWire? = ClusterWire(
      loaded.handle, keeping: protocols, isServer: isServer, own: loaded.own, expecting: expecting,
      traffic: traffic
    ) { refusal in
      if !refusal.wasOpen { counts.add(refusal.reason) }
      tell(refusal)
    }
    wire?.watch = watch
    return wire
  }

  // MARK: files

  private static func load(
    _ files: Files, _ protocols: ProtocolList, _ time: Instant?
  ) throws(TlsError) -> Loaded {
    ERR_clear_error()
    guard let raw = SSL_CTX_new(TLS_method()) else { throw failure("TLS could not start") }
    let handle = ContextHandle(raw)
    _ = posthouse_ssl_modes(raw)
    posthouse_ssl_links_only(raw)
    let inUse = [
      try handle.show(certificate: files.certificate, key: files.key),
      try handle.believe(files.caFile),
    ]
    if let time {
      X509_VERIFY_PARAM_set_time(SSL_CTX_get0_param(raw), Int(time.nanoseconds / 1_000_000_000))
    }
    let own = try checkOwn(handle, files, time)
    SSL_CTX_set_verify(raw, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
    SSL_CTX_set_cert_verify_callback(raw, judgePeer, nil)
    let list = ApplicationProtocol.wireForm([.h2])
    SSL_CTX_set_alpn_protos(raw, list, UInt32(list.count))
    SSL_CTX_set_alpn_select_cb(raw, selectProtocol, Unmanaged.passUnretained(protocols).toOpaque())
    return Loaded(handle: handle, own: own, certificates: inUse)
  }

  /// Our own certificate, looked at as other nodes will.
  private static func checkOwn(
    _ handle: ContextHandle, _ files: Files, _ time: Instant?
  ) throws(TlsError) -> NodeIdentity {
    let context: OpaquePointer = handle.context
    let x509 = SSL_CTX_get0_certificate(context)
    guard let certificate = Certificate(of: x509) else {
      throw TlsError(description: "certificate \(files.certificate) cannot be read")
    }
    var intermediates: OpaquePointer?
    SSL_CTX_ctrl(context, SSL_CTRL_GET_CHAIN_CERTS, 0, &intermediates)
    for purpose in [X509_PURPOSE_SSL_SERVER, X509_PURPOSE_SSL_CLIENT] {
      guard let check = X509_STORE_CTX_new() else { throw failure("TLS could not start") }
      defer {
        X509_STORE_CTX_free(check)
        ERR_clear_error()
      }
      guard X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context), x509, intermediates) == 1
      else {
        throw failure("certificate \(files.certificate)")
      }
      X509_STORE_CTX_set_purpose(check, purpose)
      if let time {
        X509_STORE_CTX_set_time(check, 0, Int(time.nanoseconds / 1_000_000_000))
      }
      if X509_verify_cert(check) == 1 {
        let chain: OpaquePointer? = X509_STORE_CTX_get0_chain(check)
        handle.ownRoot = Certificate(
          of: OpaquePointer(OPENSSL_sk_value(chain, OPENSSL_sk_num(chain) - 1)))
        continue
      }
      let verdict = Verdict(chain: check, certificate)
      throw TlsError(
        description: "\(files.certificate) (CA \(files.caFile)): \(verdict.text)")
    }
    guard let node = certificate.node else {
      throw TlsError(
        description: "\(files.certificate): \(Verdict.noNode(certificate).text)")
    }
    return node
  }
}
