/// The bounds of a session (docs/specification/session.md).
package enum SessionLimits {
  /// Bytes of one request or response: a piece with its fields fits. A transfer of more ends the session with `too_large`.
  package static let messageBytes: Int = 2 << 20
  /// Transfers that a sender has begun and not completed. Another one ends the session with `bad_request`.
  package static let openTransfers: Int = 16
  /// Bytes of a call's first message that may leave beside the window, and are never fragmented: 65 ms at 1 Mbit/s.
  package static let smallBytes: Int = 8 << 10
  /// Bytes that a waiting message counts for besides its own.
  package static let messageCost: Int = 256
}
