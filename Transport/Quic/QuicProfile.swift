public import Base

/// The transport parameters and timers that an application protocol asks of its connections. The defaults are libp2p's.
public struct QuicProfile: Sendable {
  /// ALPN names; the peer must offer one.
  public var protocols: [String]
  /// Streams that the peer may have open.
  public var streams = Limits.p2pStreams
  /// Unidirectional streams that the peer may open in a connection's life.
  public var oneWayStreams = 0
  /// Lets the peer send DATAGRAM frames (RFC 9221), which are dropped.
  public var offersDatagrams = false
  public var streamWindowBytes = Limits.quicStreamWindowBytes
  public var windowBytes = Limits.quicWindowBytes
  /// Lets both windows grow for a fast peer.
  public var windowsGrow = true
  public var handshakeTimeout = Interval.seconds(Limits.p2pHandshakeSeconds)
  public var idleTimeout = Interval.seconds(Int64(Limits.quicIdleSeconds))
  /// Silence after which a PING is sent; shortened to half of the peer's idle timeout.
  public var keepalive = Interval.seconds(Int64(Limits.quicIdleSeconds) / 3)
  /// The round trip assumed before the first sample. A lost first packet is repeated after three times this interval.
  public var initialRoundTrip = Interval.milliseconds(333)
  /// Sends sparse packets twice on a lossy path (`RepeatPolicy`).
  public var repeatsPackets = false
  /// The longest packet. With more than `Limits.quicSafePacketBytes` a connection probes its path's MTU.
  public var packetBytes = Limits.quicSafePacketBytes
  /// Connections of one endpoint; further ones are refused.
  public var connections = Limits.quicConnections
  /// The application's error code for an orderly close.
  public var closeCode: UInt64 = 0

  public init(protocols: [String]) { self.protocols = protocols }
}

extension Limits {
  /// The packet size that every path carries (RFC 9000 section 14).
  static let quicSafePacketBytes = 1_200
  /// Probe timeouts in a row after which a connection sends only packets of that size.
  static let quicBlackHoleTimeouts = 3
  /// Handshakes in progress on one endpoint. Further Initial packets are dropped, and their senders repeat them.
  static let quicHandshakes = 512
  /// Bytes of Initial packets in each of a loop's two queues. Further ones are dropped.
  static let quicInitialBytes = 2 << 20
  /// An Initial packet that has waited longer is dropped: its sender has repeated the packet or given up.
  static let quicInitialWait = Interval.seconds(3)
  /// The parts of a busy loop's time for checking addresses, and for key exchanges. Further Initial packets wait.
  static let quicScreeningShare = 0.1
  static let quicKeyExchangeShare = 0.05
  /// Unacknowledged bytes over all streams of a connection at which its driver is no longer asked to `fill`.
  static let quicHeldBytes = 16 << 20
  /// Bytes of packets on their way from the reading loop to another loop. Further packets are dropped.
  static let quicForwardBytes = 4 << 20
}
