internal import AgentBase
internal import Base

/// A mistake in an agent's settings that a server's own answer proves, so that waiting cannot help.
///
/// A refused connection, an unknown host name and silence prove none: a relay that is about to start looks the same.
enum AddressMistake: Equatable {
  case untrustedCertificate
  /// The URL has `https://`, and the port has no TLS.
  case portWithoutTls
  case portRequiresTls
  /// The server speaks neither HTTP/2 nor WebSocket.
  case noCarrier
  /// gRPC arrives at a node's HTTP API, and WebSocket does not arrive.
  case httpPort

  init?(_ error: AgentError) {
    switch error.reason {
    case .untrustedCertificate: self = .untrustedCertificate
    case .notTls: self = .portWithoutTls
    case .noSharedProtocol, .upgradeRefused: self = .noCarrier
    case .httpPort: self = .httpPort
    default: return nil
    }
  }

  /// Judges a request to the same port with the other scheme. `isSecure` is the scheme of the agent's own URL.
  init?(otherScheme result: Result<HttpAnswer, HttpFailure>, isSecure: Bool) {
    if case .failure(let failure) = result {
      // Only a server with TLS causes these. An answer in HTTP/1 proves nothing: nginx gives one on its TLS ports too.
      let ofTls: [FaultReason?] = [
        .untrustedCertificate, .certificateRefused, .noSharedProtocol, .tlsAlert,
      ]
      guard !isSecure, ofTls.contains(failure.reason) else { return nil }
    }
    // With a reason, this status comes from a node's gRPC port.
    if case .success(let answer) = result, isSecure, answer.status == 400, answer.reason == nil {
      return nil
    }
    self = isSecure ? .portWithoutTls : .portRequiresTls
  }

  /// Whether the other scheme may explain the failure. A port with the other scheme often just closes the connection, but so
  /// does a port forwarder whose relay has not started yet.
  static func suspectsScheme(_ error: AgentError, isSecure: Bool) -> Bool {
    error.reason == .tlsFailed || !isSecure && error.reason == .noSharedProtocol
  }

  /// Returns the final error of an agent that has a mistake at each of its addresses.
  func concluding(_ failure: AgentError) -> AgentError {
    var error = failure
    if self == .untrustedCertificate { error.reason = .noTrustedAddress }
    error.isMisconfigured = true
    error.remedy = remedy
    return error
  }

  private var remedy: String {
    switch self {
    case .untrustedCertificate:
      "give the agent the relay's CA (authority, POSTHOUSE_AUTHORITY or SSL_CERT_FILE), "
        + "and check the certificate's names and dates"
    case .portWithoutTls:
      "this port has no TLS: use the relay's HTTPS port, or http:// on this machine"
    case .portRequiresTls: "this port requires TLS: write https:// in the address"
    case .httpPort:
      "check that a relay's gRPC port is at this address; a proxy must pass HTTP/2 to the node's edge listener, "
        + "or pass WebSocket, which `posthouse path URL` tests"
    case .noCarrier:
      "check the address's port and scheme; a proxy must offer HTTP/2 or pass WebSocket, which `posthouse path URL` tests"
    }
  }
}
