internal import Base
internal import Codec

/// One message of two peers that want to replace a circuit by a connection of their own (relay/DCUtR.md of libp2p's
/// specifications). Both say where they are seen, and then call each other at the same moment.
public enum HolePunch: Hashable, Sendable {
  public static let name = "/libp2p/dcutr"

  case connect([Multiaddr])
  case sync

  public init(bytes: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(bytes, "DCUtR")
    switch fields.number(1) {
    case 100:
      let known = fields.all(2).compactMap { try? Multiaddr(bytes: $0) }
      self = .connect(Array(known.prefix(Limits.p2pPunchAddresses)))
    case 300: self = .sync
    default: throw .malformed("DCUtR")
    }
  }

  /// The message behind its length.
  public var delimited: [UInt8] {
    var writer = ByteWriter()
    switch self {
    case .connect(let addresses):
      writer.append(field: 1, 100)
      for address in addresses { writer.append(field: 2, address.bytes) }
    case .sync: writer.append(field: 1, 300)
    }
    return MessageReader.frame(writer.array)
  }
}
