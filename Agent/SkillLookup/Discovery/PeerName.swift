internal import P2P

/// The name of an agent at registries, which is libp2p's peer id of the agent's Ed25519 key.
package enum PeerName {
  /// The head of an identity multihash, and that of libp2p's `PublicKey` message.
  private static let head: [UInt8] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20]

  package static func make(_ key: [UInt8]) -> String { Base58.encode(head + key) }
}
