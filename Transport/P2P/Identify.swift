internal import Base
internal import Codec

/// What a peer says of itself (identify/README.md of libp2p's specifications).
public struct Identify: Hashable, Sendable {
  public static let name = "/ipfs/id/1.0.0"
  public static let pushName = "/ipfs/id/push/1.0.0"

  public var key: PeerKey?
  /// Where it listens. Addresses with protocols that are not known here are left out.
  public var addresses: [Multiaddr] = []
  public var protocols: [String] = []
  /// Where it sees the other side of the connection.
  public var observed: Multiaddr?
  public var protocolVersion = ""
  public var agent = ""
  /// An envelope with the addresses, signed by the peer; as it came.
  public var signedRecord: [UInt8] = []

  public init() {}

  /// One message behind its length.
  public var delimited: [UInt8] {
    var writer = ByteWriter()
    if let key { writer.append(field: 1, key.encoded) }
    for address in addresses { writer.append(field: 2, address.bytes) }
    for name in protocols { writer.append(field: 3, Array(name.utf8)) }
    if let observed { writer.append(field: 4, observed.bytes) }
    writer.append(field: 5, Array(protocolVersion.utf8))
    writer.append(field: 6, Array(agent.utf8))
    if !signedRecord.isEmpty { writer.append(field: 8, signedRecord) }
    return MessageReader.frame(writer.array)
  }

  /// Adds what a further message says.
  mutating func merge(_ message: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(message, "identify")
    if let bytes = fields.bytes(1) { key = try PeerKey(encoded: bytes) }
    addresses += fields.all(2).compactMap { try? Multiaddr(bytes: $0) }
    protocols += try texts(fields.all(3))
    if let bytes = fields.bytes(4) { observed = try? Multiaddr(bytes: bytes) }
    if let bytes = fields.bytes(5) { protocolVersion = try texts([bytes])[0] }
    if let bytes = fields.bytes(6) { agent = try texts([bytes])[0] }
    if let bytes = fields.bytes(8) { signedRecord = bytes }
    guard addresses.count + protocols.count <= Limits.p2pIdentifyItems else {
      throw .tooMuch("addresses and protocols")
    }
  }

  private func texts(_ all: [[UInt8]]) throws(PeerFault) -> [String] {
    var found: [String] = []
    for bytes in all {
      guard let text = String(validating: bytes, as: UTF8.self) else {
        throw .malformed("identify")
      }
      found.append(text)
    }
    return found
  }
}

/// Reads the messages of an identify stream until its end.
public struct IdentifyReader {
  private var reader = MessageReader(limit: Limits.p2pIdentifyBytes)
  private var messages = 0
  private var whole = Identify()

  public init() {}

  public mutating func receive(_ bytes: some Collection<UInt8>) throws(PeerFault) {
    var input = Array(bytes)[...]
    while let message = try reader.next(&input, "words on itself") {
      messages += 1
      if messages > Limits.p2pIdentifyMessages { throw .tooMuch("identify messages") }
      try whole.merge(message)
    }
  }

  /// The stream has ended: everything it said.
  public func finish() throws(PeerFault) -> Identify {
    guard !reader.isInside, messages > 0 else { throw .malformed("identify") }
    return whole
  }
}
