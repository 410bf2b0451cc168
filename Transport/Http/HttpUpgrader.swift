public import Loop

/// Takes over the HTTP/1.1 connections that ask for another protocol at one path (RFC 9110 section 7.8). Called on any loop.
public protocol HttpUpgrader: Sendable {
  var path: String { get }
  /// Returns the answer to a request that must not switch protocols; nil for one that may.
  func refusal(of request: HttpRequest) -> HttpResponse?
  /// Makes the connection's next driver, which answers the request in `receiveOpened`.
  func makeDriver(for request: HttpRequest, on connection: Connection) -> ConnectionDriver
}
