internal import Base

/// The proof whose a TLS certificate is: an extension that libp2p puts into it (tls/tls.md of its specifications). QUIC has no
/// other.
public struct CertificateProof {
  /// The extension's object identifier, and the name by which both sides agree on libp2p (ALPN).
  public static let identifier = "1.3.6.1.4.1.53594.1.1"
  public static let protocolName = "libp2p"

  public var key: PeerKey
  public var signature: [UInt8]

  /// `publicKey`: the certificate's, as SubjectPublicKeyInfo.
  public init(_ identity: PeerIdentity, publicKey: [UInt8]) {
    key = identity.publicKey
    signature = identity.sign(Self.signed(publicKey))
  }

  public init(bytes: [UInt8]) throws(PeerFault) {
    guard bytes.count <= Limits.p2pHandshakeBytes else {
      throw .tooMuch("words in its certificate")
    }
    var rest = bytes[...]
    guard var parts = DerElement(DerElement.sequence, from: &rest)?.content, rest.isEmpty,
      let key = DerElement(DerElement.octetString, from: &parts)?.content,
      let signature = DerElement(DerElement.octetString, from: &parts)?.content, parts.isEmpty
    else { throw .malformed("certificate") }
    self.key = try PeerKey(encoded: Array(key))
    self.signature = Array(signature)
  }

  /// The extension's value: a sequence of two octet strings, in DER.
  public var bytes: [UInt8] {
    let parts = [key.encoded, signature].flatMap { DerElement.encode(DerElement.octetString, $0) }
    return DerElement.encode(DerElement.sequence, parts)
  }

  /// Whether the owner of the key has signed a certificate with this public key.
  public func proves(publicKey: [UInt8]) -> Bool {
    key.verify(signature, of: Self.signed(publicKey))
  }

  private static func signed(_ publicKey: [UInt8]) -> [UInt8] {
    Array("libp2p-tls-handshake:".utf8) + publicKey
  }
}
