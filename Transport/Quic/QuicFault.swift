internal import CNgtcp2

/// Why there is no connection, certificate or stream.
public struct QuicFault: Error, CustomStringConvertible {
  public var description: String

  public init(_ text: String) { description = text }

  init(_ doing: String, ngtcp2 code: Int32) {
    description = "\(doing): \(String(cString: ngtcp2_strerror(code)))"
  }

  init(_ doing: String, gnutls code: Int32) {
    description = "\(doing): \(String(cString: gnutls_strerror(code)))"
  }
}

/// What happens on a connection, in order.
public enum QuicEvent {
  /// Both sides have proved who they are.
  case ready
  /// The peer has opened a stream.
  case opened(Int64)
  case bytes(Int64, [UInt8])
  /// The peer says no more on a stream.
  case ended(Int64)
  /// A stream that took no more bytes takes some again.
  case writable(Int64)
  /// The peer has given a stream up.
  case reset(Int64, code: UInt64)
  /// The peer reads no more of a stream (STOP_SENDING): further output is dropped.
  case stopped(Int64)
  /// Both directions of a stream are over.
  case over(Int64)
  /// Once, at the end, with the reason.
  case closed(String)
}

/// The kind of event that ended a connection.
public enum QuicEnding {
  case closed, idleTimeout, handshakeTimeout, tlsFailure, protocolError
}
