internal import Base

/// A mistake in an agent's settings that a server's own answer proves, so that waiting cannot help. Pure.
///
/// A refused connection, an unknown host name and silence prove none: a relay that is about to start looks the same.
enum AddressMistake: Equatable {
  case untrustedCertificate
  /// The URL has `https://`, and the port has no TLS.
  case portWithoutTls
  case portRequiresTls
  case noHttp2

  init?(_ error: AgentError) {
    switch error.reason {
    case .untrustedCertificate: self = .untrustedCertificate
    case .notTls: self = .portWithoutTls
    case .noSharedProtocol: self = .noHttp2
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
      guard !isSecure, ofTls.contains(failure.error.reason) else { return nil }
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
    case .noHttp2:
      "check the address's port and scheme; a proxy must offer HTTP/2, which `posthouse path URL` tests"
    }
  }
}
