internal import Http

/// Error codes of RFC 9114 section 8.1 and RFC 9204 section 6.
enum Http3Fault: UInt64, Error {
  case noError = 0x100
  case internalError = 0x102
  case streamCreationError, closedCriticalStream, frameUnexpected, frameError, excessiveLoad
  case idError, settingsError, missingSettings
  case requestRejected, requestCancelled, requestIncomplete, messageError
  case decompressionFailed = 0x200
  case encoderStreamError

  private static let equivalents: [(fault: Http3Fault, error: StreamError)] = [
    (.noError, .none), (.internalError, .internalError), (.requestRejected, .refusedStream),
    (.requestCancelled, .cancel), (.excessiveLoad, .enhanceYourCalm),
    (.messageError, .protocolError),
  ]

  init(_ error: StreamError) {
    self = Self.equivalents.first { $0.error == error }?.fault ?? .internalError
  }

  var streamError: StreamError {
    Self.equivalents.first { $0.fault == self }?.error ?? .protocolError
  }

  /// True for a peer's fault that resets one stream; other faults close the connection.
  var isConfinedToStream: Bool { self == .messageError || self == .requestIncomplete }
}
