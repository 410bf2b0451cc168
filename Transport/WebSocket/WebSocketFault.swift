internal import Loop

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

  package init(_ reason: String, code: Code = .protocolError) {
    self.code = code
    self.reason = reason
  }

  package var closePayload: [UInt8] {
    [UInt8(code.rawValue >> 8), UInt8(code.rawValue & 0xff)] + Array(reason.utf8)
  }

  /// Returns the words for a close frame of the peer.
  package static func reason(ofClose payload: UnsafeRawBufferPointer) throws(WebSocketFault)
    -> String
  {
    guard payload.count != 1,
      let text = String(validating: payload.dropFirst(2).map { max($0, 0x20) }, as: UTF8.self)
    else { throw WebSocketFault("a close frame is malformed") }
    return ConnectionText.closedByPeer + (text.isEmpty ? "" : ": \(text)")
  }

  package static let badEnvelope = WebSocketFault("an envelope has the wrong length")
  package static let badField = WebSocketFault(
    "a field must be a lower-case name, a colon, a space, a value and a line feed")
  package static let beyondCredit = WebSocketFault("data exceeds the sender's credit")
}
