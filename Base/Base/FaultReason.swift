/// Tells apart the cases of one error code, so that no program has to read an error's text.
public enum FaultReason: String, Sendable, CaseIterable {
  // MARK: answers of a node

  /// The token API has no such route.
  case noSuchApiPath = "no_such_api_path"
  /// Another HTTP port of a node has no such route.
  case noSuchPath = "no_such_path"
  /// A gRPC call came to an HTTP port.
  case httpPort = "http_port"
  /// An HTTP/1 request came to a gRPC port.
  case grpcPort = "grpc_port"
  /// The caller's address has failed to authenticate too often.
  case failedAuthentications = "failed_authentications"
  /// The join request has another Welcome already.
  case otherWelcome = "other_welcome"
  case tenantExists = "tenant_exists"
  /// The setting `issuer.allow` does not list the URL of an issuer's keys.
  case issuerNotAllowed = "issuer_not_allowed"
  /// The admin token is invalid, or read-only.
  case adminAccess = "admin_access"
  /// Another node owns the channel.
  case ownerChanged = "owner_changed"
  case etcdSilent = "etcd_silent"
  /// The time in a sign-in's proof is too far from the node's. The text ends in the node's Unix time.
  case staleProof = "stale_proof"
  /// The certificate of the agent's credential has expired.
  case certificateExpired = "certificate_expired"

  // MARK: calls

  /// The queue has ended the call because its caller's lease has expired.
  case callerLapsed = "caller_lapsed"
  /// The call has timed out before any queue got it.
  case callUnsent = "call_unsent"
  /// The worker that the call is addressed to is gone, and no handler has seen the call.
  case callUnstarted = "call_unstarted"

  // MARK: connections

  /// This side refused the peer's certificate: its CA, its names or its dates.
  case untrustedCertificate = "untrusted_certificate"
  /// The peer refused this side's certificate, or requires one.
  case certificateRefused = "certificate_refused"
  case notTls = "not_tls"
  /// ALPN found no protocol that both sides speak.
  case noSharedProtocol = "no_shared_protocol"
  /// The peer sent a TLS alert that has no case of its own.
  case tlsAlert = "tls_alert"
  /// TLS failed in another way, or only the peer speaks it.
  case tlsFailed = "tls_failed"
  /// A server or a proxy has answered in HTTP/1.1, but has not switched to WebSocket.
  case upgradeRefused = "upgrade_refused"
  /// The server is not the expected service.
  case wrongService = "wrong_service"
  /// An agent that has never connected has refused the certificates of all its addresses.
  case noTrustedAddress = "no_trusted_address"

  // MARK: this machine

  case directoryInUse = "directory_in_use"
  /// The directory belongs to an agent of another name.
  case foreignDirectory = "foreign_directory"
  case noSuchFile = "no_such_file"
  case noSuchContext = "no_such_context"
  /// This user may not open the admin socket.
  case socketDenied = "socket_denied"
  case readOnlyFileSystem = "read_only_file_system"
  case tooManyOpenFiles = "too_many_open_files"

  /// The HTTP header and gRPC trailer that carries a reason.
  public static let field = "posthouse-reason"

  /// The reason of a node's answer. `name` is the value of `field`, which a node of 0.2.0 does not send.
  public static func received(_ name: String?, code: FaultCode?, text: String) -> FaultReason? {
    if let name { return ofAnswers.first { $0.rawValue == name } }
    return code.flatMap { ReleasedTexts.reason(code: $0, text: text) }
  }

  /// The fields that send this reason. A client would mistake a reason of the sender's machine or connections for its own.
  public var fields: [(String, String)] {
    Self.ofAnswers.contains(self) ? [(Self.field, rawValue)] : []
  }

  private static let ofAnswers: [FaultReason] = [
    .noSuchApiPath, .noSuchPath, .httpPort, .grpcPort, .failedAuthentications, .otherWelcome,
    .tenantExists, .issuerNotAllowed, .adminAccess, .ownerChanged, .etcdSilent, .staleProof,
    .certificateExpired,
  ]

  /// Whether either side of a connection refused the other's certificate.
  public var concernsCertificate: Bool {
    self == .untrustedCertificate || self == .certificateRefused || self == .noTrustedAddress
  }
}
