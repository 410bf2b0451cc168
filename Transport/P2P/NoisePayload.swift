internal import Base
internal import Codec

/// The message that each side puts into the Noise handshake: its identity, proved for this connection (noise/README.md of
/// libp2p's specifications).
public struct NoisePayload: Hashable, Sendable {
  public var key: PeerKey
  public var signature: [UInt8]
  /// Protocols for many streams over one connection, the best first; empty: they are agreed on later.
  public var muxers: [String]
  /// The certificates of a WebTransport listener.
  public var certificateHashes: [CertificateHash] = []

  /// `noiseKey`: the X25519 key that this side uses in the handshake.
  public init(_ identity: PeerIdentity, noiseKey: [UInt8], muxers: [String]) {
    key = identity.publicKey
    signature = identity.sign(Self.signed(noiseKey))
    self.muxers = muxers
  }

  public init(bytes: [UInt8]) throws(PeerFault) {
    guard bytes.count <= Limits.p2pHandshakeBytes else { throw .tooMuch("words in its handshake") }
    let fields = try ProtoFields(bytes, "Noise")
    guard let key = fields.bytes(1), let signature = fields.bytes(2) else {
      throw .malformed("Noise")
    }
    self.key = try PeerKey(encoded: key)
    self.signature = signature
    muxers = []
    let extensions = try ProtoFields(fields.bytes(4) ?? [], "Noise")
    certificateHashes = extensions.all(1).map(CertificateHash.init(multihash:))
    for name in extensions.all(2) {
      guard let text = String(validating: name, as: UTF8.self) else { throw .malformed("Noise") }
      muxers.append(text)
    }
  }

  public var bytes: [UInt8] {
    var writer = ByteWriter()
    writer.append(field: 1, key.encoded)
    writer.append(field: 2, signature)
    if !muxers.isEmpty || !certificateHashes.isEmpty {
      var extensions = ByteWriter()
      for hash in certificateHashes { extensions.append(field: 1, hash.bytes) }
      for name in muxers { extensions.append(field: 2, Array(name.utf8)) }
      writer.append(field: 4, extensions.array)
    }
    return writer.array
  }

  /// Whether the key's owner uses `noiseKey`, which the handshake has brought.
  public func proves(noiseKey: [UInt8]) -> Bool {
    key.verify(signature, of: Self.signed(noiseKey))
  }

  private static func signed(_ noiseKey: [UInt8]) -> [UInt8] {
    Array("noise-libp2p-static-key:".utf8) + noiseKey
  }
}
