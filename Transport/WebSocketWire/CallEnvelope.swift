/// The head of a WebSocket message that carries a part of a gRPC call (docs/specification/websocket.md).
public struct CallEnvelope: Equatable, Sendable {
  public enum Kind: UInt8, Sendable {
    /// Any kind of a later version, which a receiver ignores.
    case unknown = 0
    case headers, data, end, reset, window, goaway
  }

  /// Where a node serves WebSocket, and the subprotocol that names this format.
  public static let path: String = "/v1/websocket"
  public static let subprotocol: String = "posthouse.v1"
  public static let headBytes: Int = 5

  public let kind: Kind
  /// The id of the call; 0 stands for the socket.
  public let call: UInt32
  /// The body of `reset` and `window`; 0 for other kinds.
  public let number: UInt32

  public init(_ kind: Kind, call: UInt32, number: UInt32 = 0) {
    self.kind = kind
    self.call = call
    self.number = number
  }

  /// Reads the start of a whole message. Returns nil if the message's length does not fit its kind.
  public init?(_ message: Span<UInt8>) {
    guard message.count >= Self.headBytes else { return nil }
    let kind: Kind = Kind(rawValue: message[0]) ?? .unknown
    var number: UInt32 = 0
    if Self.hasNumber(kind) {
      guard message.count == Self.headBytes + 4 else { return nil }
      number = Self.word(in: message, at: Self.headBytes)
    }
    self.init(kind, call: Self.word(in: message, at: 1), number: number)
  }

  /// The length of the encoding, which fields or data may follow.
  public var byteCount: Int { Self.headBytes + (Self.hasNumber(kind) ? 4 : 0) }

  /// A byte of the encoding. `index` is below `byteCount`.
  public subscript(index: Int) -> UInt8 {
    if index == 0 { return kind.rawValue }
    let words: UInt64 = UInt64(call) << 32 | UInt64(number)
    return UInt8(truncatingIfNeeded: words >> (64 - 8 * index))
  }

  private static func hasNumber(_ kind: Kind) -> Bool { kind == .reset || kind == .window }

  private static func word(in message: Span<UInt8>, at start: Int) -> UInt32 {
    var word: UInt32 = 0
    for index in start..<start + 4 { word = word << 8 | UInt32(message[index]) }
    return word
  }
}
