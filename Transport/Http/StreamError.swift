/// Why a stream was reset, numbered as in RFC 9113 section 7. HTTP/3 maps its codes to these.
public struct StreamError: Sendable, Equatable {
  public var code: UInt32
  public init(_ code: UInt32) { self.code = code }
  public static let none = StreamError(0)
  public static let protocolError = StreamError(1)
  public static let internalError = StreamError(2)
  public static let refusedStream = StreamError(7)
  public static let cancel = StreamError(8)
  public static let enhanceYourCalm = StreamError(11)
}
