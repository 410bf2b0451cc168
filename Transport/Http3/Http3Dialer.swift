public import Http
public import Loop
internal import Quic

/// Connects clients over HTTP/3: `GrpcClient(loop: loop, endpoint: endpoint, dialer: try Http3Dialer())`.
///
/// Each connection has a UDP socket that is bound to no address, so the connection follows this machine to another network.
public struct Http3Dialer: HttpDialer {
  private let trust: QuicCertificate
  private let serverName: String?
  private let resolvesNames: Bool

  /// `authority`: a PEM file of trusted authorities; nil: the system's. `serverName`: the name that certificates must have; nil:
  /// the endpoint's host. `resolvingNames` lets a name look-up block the loop.
  public init(authority: String? = nil, serverName: String? = nil, resolvingNames: Bool = false)
    throws(SocketError)
  {
    do throws(QuicFault) {
      trust = try QuicCertificate(trusting: authority)
    } catch {
      throw SocketError(error.description)
    }
    self.serverName = serverName
    resolvesNames = resolvingNames
  }

  public func dial(
    _ endpoint: Endpoint, on loop: EventLoop, owner: HttpOwner, settings: HttpSettings
  ) throws(SocketError) -> HttpSession {
    guard case .tcp(let host, let port) = endpoint else {
      throw SocketError("HTTP/3 needs HOST:PORT, not \(endpoint)")
    }
    let remote = try DatagramAddress(host: host, port: port, resolvingNames: resolvesNames)
    let socket = try QuicEndpoint(
      DatagramAddress(host: remote.isV6 ? "::" : "0.0.0.0", port: 0), on: loop, trust,
      profile: QuicProfile(settings, isServer: false), nil)
    socket.closesWithLoop = true
    socket.trackErrors()
    socket.trackRoutes()
    socket.start()
    let driver = DialledDriver(socket)
    do throws(QuicFault) {
      let connection = try socket.dial(remote, serverName: serverName ?? host, driver)
      let session = Http3Session(
        connection, on: loop, isServer: false, owner: owner, settings: settings)
      driver.session = session
      return session
    } catch {
      socket.close()
      throw SocketError("connecting to \(endpoint): \(error)")
    }
  }
}

/// Closes a client's socket with its only connection.
private final class DialledDriver: Http3Driver {
  private unowned let socket: QuicEndpoint

  init(_ socket: QuicEndpoint) { self.socket = socket }

  override func receiveRouteChange() { session?.announceAddress() }
  override func receiveClosed() { socket.close() }
}
