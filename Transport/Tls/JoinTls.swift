internal import Base
internal import BaseCrypto
internal import CLibssl
public import Loop

/// The TLS of a machine that asks to join. The machine has no certificate yet, and knows the node by the key that its token pins.
public final class JoinTls: Sendable {
  /// The name by SNI for which the cluster port of a managed node asks for no certificate, and serves only joins.
  public static let serverName: String = "posthouse-join"

  private let context: TlsClientContext
  private let pin: [UInt8]

  /// - Parameter pin: The SHA-256 of the node's SubjectPublicKeyInfo.
  public init(pin: [UInt8]) throws(TlsError) {
    context = try TlsClientContext(TlsTrust(verifies: false), protocols: [.h2])
    self.pin = pin
  }

  public func makeWire() -> Wire? { PinnedWire(context.handle, pin: pin) }
}

/// A client whose handshake fails, before any data is sent, unless the server has signed it with the pinned key.
private final class PinnedWire: TlsWire {
  private let pin: [UInt8]
  private var isVerified: Bool = false

  init?(_ context: ContextHandle, pin: [UInt8]) {
    self.pin = pin
    super.init(context, keeping: nil, isServer: false, serverName: JoinTls.serverName)
    guard SSL_ctrl(ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, Int(TLS1_3_VERSION), nil) == 1 else {
      return nil
    }
  }

  override var failureReason: FaultReason? {
    isDone && !isVerified ? .untrustedCertificate : super.failureReason
  }

  override func handshake() -> Step {
    let step: Step = super.handshake()
    guard case .done = step else { return step }
    isVerified = Certificate(of: SSL_get0_peer_certificate(ssl))?.keyFingerprint == pin
    return isVerified ? .done : .failed("the server does not have the pinned key")
  }

  override func write(_ bytes: UnsafeRawBufferPointer) -> Int {
    isVerified ? super.write(bytes) : Wire.broken
  }
}
