/// How a host checks a server's certificate.
package struct TlsRequest: Equatable {
  /// The name or IP address that the certificate must have.
  package var name: String
  /// The only CAs to trust, in PEM; nil: those of the system.
  package var ca: String?
  /// CAs to trust beside those of the system, in PEM.
  package var moreCA: String?
}

/// The byte sockets and the TLS of a host (docs/specification/module-interface.md). No method calls back before it returns.
package protocol SocketHost: AnyObject {
  /// Returns the number of the new socket. The host holds `socket` and gives it events until either side closes it.
  func dial(_ host: String, port: UInt16, tls: TlsRequest?, for socket: ByteSocket) -> UInt32
  func secure(_ number: UInt32, _ tls: TlsRequest)
  func write(_ number: UInt32, _ bytes: UnsafeRawBufferPointer)
  /// Does nothing for a socket that the host has closed.
  func close(_ number: UInt32)
  /// Returns why TLS cannot use these CAs; nil if it can.
  func objection(toCAs pem: String) -> String?
}
