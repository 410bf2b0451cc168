/// The bounds that both ends of a WebSocket assume (docs/specification/websocket.md). They are part of the protocol.
public enum EnvelopeLimits {
  /// Bytes of one envelope; a larger one closes the socket. Calls take turns in pieces of this size.
  public static let messageBytes: Int = 64 << 10
  public static let bodyBytes: Int = messageBytes - CallEnvelope.headBytes
  /// The credit with which each direction of a call starts, in bytes.
  public static let callWindowBytes: Int = 1 << 20
  /// The client's credit for all calls together, which bounds what a node holds for paused calls.
  public static let socketWindowBytes: Int = 4 << 20
  /// Credit is returned once so many bytes are owed.
  public static let creditStepBytes: Int = callWindowBytes / 4
}
