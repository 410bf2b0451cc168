public import BaseCrypto
internal import CLibssl
internal import Loop

/// A server's side of a handshake, with every reason for which a verifying client would refuse the server.
public struct TlsInspection: Sendable, Equatable {
  public enum Objection: Sendable, Equatable {
    case otherName, expired, notYetValid
    /// The chain leads to no trusted authority; the text is OpenSSL's.
    case untrusted(String)
  }
  /// `TLSv1.2` or `TLSv1.3`.
  public var version: String
  public var certificate: Certificate?
  public var objections: [Objection]
}

/// Completes a handshake with any certificate and reports the objections. Refuses to carry data, as the server is unverified.
final class InspectingWire: TlsWire {
  private var objections: [TlsInspection.Objection] = []
  private let report: (TlsInspection) -> Void

  init?(_ context: ContextHandle, serverName: String, report: @escaping (TlsInspection) -> Void) {
    self.report = report
    super.init(context, keeping: nil, isServer: false, serverName: serverName)
    // Index 0 is reserved for the application (CRYPTO_get_ex_new_index(3)).
    SSL_set_ex_data(ssl, 0, Unmanaged.passUnretained(self).toOpaque())
    SSL_set_verify(ssl, SSL_VERIFY_PEER) { isValid, store in
      let ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx())
      if isValid == 0, let wire = SSL_get_ex_data(OpaquePointer(ssl), 0) {
        Unmanaged<InspectingWire>.fromOpaque(wire).takeUnretainedValue()
          .note(X509_STORE_CTX_get_error(store))
      }
      return 1
    }
  }

  private func note(_ error: Int32) {
    let objection: TlsInspection.Objection =
      switch error {
      case X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH: .otherName
      case X509_V_ERR_CERT_HAS_EXPIRED: .expired
      case X509_V_ERR_CERT_NOT_YET_VALID: .notYetValid
      default: .untrusted(String(cString: X509_verify_cert_error_string(Int(error))))
      }
    if !objections.contains(objection) { objections.append(objection) }
  }

  override func handshake() -> Step {
    let step = super.handshake()
    if case .done = step {
      let version = String(cString: SSL_get_version(ssl))
      report(TlsInspection(version: version, certificate: certificate, objections: objections))
    }
    return step
  }

  private var certificate: Certificate? {
    guard let shown = SSL_get0_peer_certificate(ssl) else { return nil }
    var der = [UInt8](repeating: 0, count: max(1, Int(i2d_X509(shown, nil))))
    der.withUnsafeMutableBufferPointer {
      var at = $0.baseAddress
      i2d_X509(shown, &at)
    }
    return try? Certificate(der: der)
  }

  override func read(into buffer: UnsafeMutableRawBufferPointer) -> Int { Wire.broken }
  override func write(_ bytes: UnsafeRawBufferPointer) -> Int { Wire.broken }
}
