public import Http
public import Loop

/// Connects clients over WebSocket: `GrpcClient(loop: loop, endpoint: endpoint, dialer: WebSocketDialer())`.
///
/// If a hop answers without upgrading, calls fail with the reason `upgradeRefused` and that answer's `httpStatus`.
public struct WebSocketDialer: HttpDialer {
  private let tls: (@Sendable (String) -> Wire?)?
  private let proxy: HttpProxy?
  private let authority: String?
  private let path: String

  /// - Parameters:
  ///   - tls: Gets the endpoint's host. Its context must not offer h2.
  ///   - proxy: Is asked for a tunnel.
  ///   - authority: The value of `Host`; nil: the endpoint.
  ///   - pathPrefix: The path under which a reverse proxy serves the node, such as `/relay`.
  public init(
    tls: (@Sendable (String) -> Wire?)? = nil, proxy: HttpProxy? = nil, authority: String? = nil,
    pathPrefix: String = ""
  ) {
    self.tls = tls
    self.proxy = proxy
    self.authority = authority
    path = ClientHandshake.path(under: pathPrefix)
  }

  public func dial(
    _ endpoint: Endpoint, on loop: EventLoop, owner: HttpOwner, settings: HttpSettings
  ) throws(SocketError) -> HttpSession {
    var name: String = "localhost"
    var place: String = name
    if case .tcp(let host, _) = endpoint {
      name = host
      place = endpoint.description
    }
    let url: String = "\(tls == nil ? "http" : "https")://\(authority ?? place)\(path)"
    guard let address = WebAddress(url) else {
      throw SocketError("\(url.debugDescription) is not a valid URL")
    }
    let session: WebSocketSession = WebSocketSession(
      isServer: false, owner: owner, settings: settings)
    let handshake: ClientHandshake = ClientHandshake(
      authority: address.authority, path: address.target)
    _ = try Connection.dial(
      endpoint, on: loop, wire: tls.map { $0(name) ?? Wire() },
      driver: WebSocketDriver(session, .asking(handshake)), through: proxy)
    return session
  }
}
