internal import Base
internal import BaseCrypto
internal import Codec

/// A peer's public key (peer-ids/peer-ids.md of libp2p's specifications).
public struct PeerKey: Hashable, Sendable {
  /// The numbers on the wire.
  public enum Kind: UInt8, Sendable {
    case rsa = 0
    case ed25519 = 1
    case secp256k1 = 2
    case ecdsa = 3
  }
  public let kind: Kind
  /// Ed25519: the 32 bytes; secp256k1: the point; others: a SubjectPublicKeyInfo in DER.
  public let data: [UInt8]

  public init(ed25519 key: [UInt8]) {
    kind = .ed25519
    data = key
  }

  /// Reads the message that peers send, in its one form: the peer id is made of these bytes.
  public init(encoded bytes: [UInt8]) throws(PeerFault) {
    guard bytes.count <= Limits.p2pKeyBytes else { throw .badKey }
    let fields = try ProtoFields(bytes, "a public key")
    guard let number = fields.number(1), let kind = UInt8(exactly: number).flatMap(Kind.init),
      let data = fields.bytes(2), kind != .ed25519 || data.count == Ed25519.keyBytes
    else { throw .badKey }
    self.kind = kind
    self.data = data
    guard encoded == bytes else { throw .badKey }
  }

  public var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.append(field: 1, UInt64(kind.rawValue))
    writer.append(field: 2, data)
    return writer.array
  }

  /// False for a malformed key or signature, too.
  public func verify(_ signature: [UInt8], of message: [UInt8]) -> Bool {
    switch kind {
    case .ed25519: return Ed25519.verify(signature: signature, of: message, key: data)
    case .rsa: return verify(signature, message, data, .rsa)
    case .ecdsa: return verify(signature, message, data, .ecdsa)
    case .secp256k1:
      guard data.count == 33 || data.count == 65 else { return false }
      return verify(signature, message, Self.wrap(point: data), .ecdsa)
    }
  }

  private func verify(
    _ signature: [UInt8], _ message: [UInt8], _ der: [UInt8], _ kind: ForeignKey.Kind
  ) -> Bool {
    ForeignKey.verify(
      signature: signature, of: message, key: der, kind: kind, rsaBits: Limits.p2pRsaBits)
  }

  /// A point of secp256k1 as SubjectPublicKeyInfo: the object identifiers id-ecPublicKey and secp256k1 (SEC 2, appendix A.2),
  /// then the point as a bit string.
  private static func wrap(point: [UInt8]) -> [UInt8] {
    let algorithm: [UInt8] = [
      0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81,
      0x04, 0x00, 0x0a,
    ]
    let bits = [0x03, UInt8(point.count + 1), 0x00] + point
    return [0x30, UInt8(algorithm.count + bits.count)] + algorithm + bits
  }
}
