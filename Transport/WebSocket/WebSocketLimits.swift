internal import Base

/// The bounds that one end chooses alone. `EnvelopeLimits` has those of the protocol.
enum WebSocketLimits {
  /// The longest silence before a ping. nginx closes a WebSocket after 60 s of silence by default.
  static let keepalive: Interval = .seconds(25)
  /// How long a server keeps a socket without calls. Only calls are authenticated.
  static let idle: Interval = .seconds(Int64(Limits.crowdedHttpSeconds))
  /// Time for the close frame to leave; then the connection is cut.
  static let closing: Interval = .seconds(10)
  /// Unsent bytes at which a peer is cut that provokes answers and does not read them. Calls alone never queue so many.
  static let unsentBytes: Int = 4 * Limits.connectionQueueBytes
  /// Bytes of a control frame's payload (RFC 6455 section 5.5).
  static let controlBytes: Int = 125
}
