internal import Base
internal import Codec

/// A peer as Kademlia's messages name it: an id, and addresses to try. Nothing of it is proved.
public struct KadPeer: Hashable, Sendable {
  public var id: PeerID
  public var addresses: [Multiaddr]

  public init(_ id: PeerID, at addresses: [Multiaddr]) {
    self.id = id
    let short = addresses.lazy.filter { $0.bytes.count <= Limits.kadAddressBytes }
    self.addresses = Array(short.prefix(Limits.kadAddresses))
  }

  init?(_ bytes: [UInt8]) {
    guard let fields = try? ProtoFields(bytes, KadMessage.title), let name = fields.bytes(1),
      let id = try? PeerID(bytes: name)
    else { return nil }
    self.init(id, at: fields.all(2).compactMap { try? Multiaddr(bytes: $0) })
  }

  var bytes: [UInt8] {
    var writer = ByteWriter()
    writer.append(field: 1, id.bytes)
    for address in addresses { writer.append(field: 2, address.bytes) }
    return writer.array
  }
}

/// A request or an answer of the distributed hash table (kad-dht/README.md of libp2p's specifications).
public struct KadMessage: Hashable, Sendable {
  public static let name = "/ipfs/kad/1.0.0"
  static let title = "the DHT"
  /// Bytes of the longest message that is taken.
  public static let mostBytes = Limits.kadMessageBytes

  public enum Kind: UInt64, Sendable {
    case putValue = 0
    case getValue = 1
    case addProvider = 2
    case getProviders = 3
    case findNode = 4
    case ping = 5
  }

  public var kind: Kind
  public var key: [UInt8]
  /// Peers that are closer to the key than who answers.
  public var closer: [KadPeer] = []
  public var providers: [KadPeer] = []

  public init(
    _ kind: Kind, _ key: [UInt8] = [], closer: [KadPeer] = [], providers: [KadPeer] = []
  ) {
    self.kind = kind
    self.key = key
    self.closer = closer
    self.providers = providers
  }

  /// Records with values are not read: there is nothing that could prove them.
  public init(bytes: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(bytes, Self.title)
    guard let kind = Kind(rawValue: fields.number(1) ?? 0) else { throw .malformed(Self.title) }
    self.kind = kind
    key = fields.bytes(2) ?? []
    guard key.count <= Limits.kadKeyBytes else { throw .tooMuch("bytes in a key of the DHT") }
    closer = Self.peers(fields.all(8), atMost: Limits.kadPeers)
    providers = Self.peers(fields.all(9), atMost: Limits.kadProviders)
  }

  private static func peers(_ all: [[UInt8]], atMost count: Int) -> [KadPeer] {
    all.prefix(count).compactMap { KadPeer($0) }
  }

  /// The message behind its length, with as many of its peers as fit: providers first, then the closest.
  public var delimited: [UInt8] {
    var writer = ByteWriter()
    // go-libp2p writes the kind also when it is zero.
    writer.append(field: 1, kind.rawValue)
    if !key.isEmpty { writer.append(field: 2, key) }
    for (number, peers) in [(9, providers), (8, closer)] as [(UInt32, [KadPeer])] {
      for peer in peers {
        let bytes = peer.bytes
        // The field's number takes one byte, its length at most two.
        if writer.count + bytes.count + 3 > Limits.kadAnswerBytes { break }
        writer.append(field: number, bytes)
      }
    }
    return MessageReader.frame(writer.array)
  }

  /// The same without addresses that a peer there cannot know, or that would take a look-up. So a stranger gets nobody to
  /// call what only this machine or its own network can reach.
  public func advertised(from reach: AddressReach) -> KadMessage {
    func limited(_ peers: [KadPeer]) -> [KadPeer] {
      peers.map {
        KadPeer($0.id, at: $0.addresses.filter { $0.isCallable(whenAdvertisedFrom: reach) })
      }
    }
    return KadMessage(kind, key, closer: limited(closer), providers: limited(providers))
  }
}
