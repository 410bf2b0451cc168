internal import Base

extension Limits {
  /// Bytes of a HEADERS frame that are buffered and decoded. A longer frame is skipped, and its request refused as too large.
  static let http3SectionBytes = 4 * headerListBytes
  /// Bytes of a SETTINGS or GOAWAY frame; a longer one closes the connection.
  static let http3ControlBytes = 1 << 10
  /// Unidirectional streams of a peer: control, two for QPACK, and room for reserved types.
  static let http3OneWayStreams = 16
  /// Bytes of a DATA frame that is sent: a stream's share before the next stream has its turn.
  static let http3FrameBytes = 16_000
  /// Bytes of a UDP payload that fit an Ethernet frame over IPv6. A connection probes whether its path carries them.
  static let http3PacketBytes = 1_452
  /// A client's requests that wait for the handshake or for the server's stream limit; further ones fail.
  static let http3WaitingRequests = 10_000
  /// Seconds of silence after which a client sends a PING at the latest. NATs forget UDP flows early, and a server learns a
  /// client's new address only from a packet.
  static let http3KeepaliveSeconds: Int64 = 10
}
