public import Base
public import Grpc
public import Http
public import Loop
public import Quic

extension GrpcServer {
  /// Serves HTTP/3 on a UDP socket. Its connections are counted and drained with the server's other connections.
  ///
  /// `web` serves requests that are no gRPC calls, and must have this server's loops. `resetSecret`: see `QuicEndpoint`.
  public func listen(
    http3 socket: ListenSocket, certificate: QuicCertificate, web: HttpServer? = nil,
    resetSecret: [UInt8]? = nil, maximumConnections: Int = Limits.connectionsPerListener
  ) throws(SocketError) -> QuicListener {
    var profile = QuicProfile(settings, isServer: true)
    profile.connections = maximumConnections
    let listener = try QuicListener(
      socket, loops: loops, certificate, profile: profile, secret: resetSecret
    ) {
      [self] in AcceptedDriver(self, web, on: $0)
    }
    adoptListener { listener.refuseNew() }
    return listener
  }
}

/// Makes a server's session once the handshake has succeeded, and counts the connection.
private final class AcceptedDriver: Http3Driver {
  private let server: GrpcServer
  private let web: HttpServer?
  private let loop: EventLoop

  init(_ server: GrpcServer, _ web: HttpServer?, on loop: EventLoop) {
    self.server = server
    self.web = web
    self.loop = loop
  }

  override func receive(_ events: [QuicEvent]) {
    if case .ready = events.first, let connection {
      session = server.adoptSession(on: loop) {
        Http3Session(connection, on: loop, isServer: true, owner: $0, settings: server.settings)
      }
      session?.web = web
      TransportCounts.shared.accepted.increment()
      TransportCounts.shared.quicAccepted.increment()
      TransportCounts.shared.open.increment()
    }
    super.receive(events)
  }

  override func receiveClosed() {
    let counts = TransportCounts.shared
    if session != nil { counts.open.decrement() }
    switch connection?.ending {
    case .idleTimeout: if session?.streamCount ?? 0 > 0 { counts.keepaliveTimeouts.increment() }
    case .handshakeTimeout: counts.headTimeouts.increment()
    case .tlsFailure: counts.tlsFailures.increment()
    case .protocolError: counts.protocolErrors.increment()
    case .closed, nil: break
    }
  }
}
