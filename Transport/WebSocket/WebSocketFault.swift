/// Why this side closes a socket.
package struct WebSocketFault: Error, Equatable {
  /// RFC 6455 section 7.4.1.
  package enum Code: UInt16 {
    case normal = 1000
    case protocolError = 1002
    case unsupportedData = 1003
    case policyViolation = 1008
    case tooLarge = 1009
  }

  package let code: Code
  /// ASCII that fits a close frame.
  package let reason: String

  init(_ reason: String, code: Code = .protocolError) {
    self.code = code
    self.reason = reason
  }

  var closePayload: [UInt8] {
    [UInt8(code.rawValue >> 8), UInt8(code.rawValue & 0xff)] + Array(reason.utf8)
  }
}
