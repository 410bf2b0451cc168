public import Http
public import Loop
internal import Quic

/// Connects clients over HTTP/3: `GrpcClient(loop: loop, endpoint: endpoint, dialer: try Http3Dialer())`.
///
/// Each connection has a UDP socket that is bound to no address, so the connection follows this machine to another network.
/// The addresses of a name race, and the first to complete its handshake carries the session.
///
/// The client sends a packet when the machine's addresses or routes change. When a NAT moves a client that only reads,
/// deliveries wait for its next PING.
public struct Http3Dialer: HttpDialer {
  private let trust: QuicCertificate
  private let serverName: String?

  /// `caFile`: a PEM file of trusted authorities; nil: those of `store`. `serverName`: the name that certificates must have;
  /// nil: the endpoint's host.
  public init(caFile: String? = nil, serverName: String? = nil, store: TrustStore = .current)
    throws(SocketError)
  {
    do throws(QuicFault) {
      trust = try QuicCertificate(trusting: caFile, otherwise: store)
    } catch {
      throw SocketError(error.description)
    }
    self.serverName = serverName
  }

  /// Trusts only these CA certificates, in DER.
  public init(caCertificates: [[UInt8]], serverName: String?) throws(SocketError) {
    do throws(QuicFault) {
      trust = try QuicCertificate(trusting: caCertificates)
    } catch {
      throw SocketError(error.description)
    }
    self.serverName = serverName
  }

  public func dial(
    _ endpoint: Endpoint, on loop: EventLoop, owner: HttpOwner, settings: HttpSettings
  ) throws(SocketError) -> HttpSession {
    guard case .tcp(let host, let port) = endpoint else {
      throw SocketError("HTTP/3 needs HOST:PORT, not \(endpoint)")
    }
    let name = HostName.canonical(serverName ?? host)
    let session = Http3Session(dialling: endpoint, on: loop, owner: owner, settings: settings)
    if HostName.isAddress(host) {
      try connect(host, port, name, on: loop, settings).carry(session)
      return session
    }
    session.race = AddressRace(
      host: host, port: port, on: loop,
      attempt: { address, race throws(SocketError) in
        let driver = try connect(address, port, name, on: loop, settings)
        driver.onHandshake = { [unowned driver] failure in
          if let failure { return race.receiveFailure(of: address, failure) }
          race.end(winner: address)
          driver.carry(session)
        }
        return driver.abort
      }, failed: session.close)
    return session
  }

  private func connect(
    _ address: String, _ port: UInt16, _ name: String, on loop: EventLoop, _ settings: HttpSettings
  ) throws(SocketError) -> DialledDriver {
    let remote = try DatagramAddress(host: address, port: port)
    let socket = try QuicEndpoint(
      DatagramAddress(host: remote.isV6 ? "::" : "0.0.0.0", port: 0), on: loop, trust,
      profile: QuicProfile(settings, isServer: false), nil)
    socket.closesWithLoop = true
    socket.trackErrors()
    socket.trackRoutes()
    socket.start()
    let driver = DialledDriver(socket)
    do throws(QuicFault) {
      try socket.dial(remote, serverName: name, driver)
    } catch {
      socket.close()
      throw SocketError("connecting to \(remote): \(error)")
    }
    return driver
  }
}

/// Closes a client's socket with its only connection.
private final class DialledDriver: Http3Driver {
  private unowned let socket: QuicEndpoint
  /// Set while the connection races: hears once why the handshake failed, or nil.
  var onHandshake: ((String?) -> Void)?

  init(_ socket: QuicEndpoint) { self.socket = socket }

  func carry(_ session: Http3Session) {
    self.session = session
    if let connection { session.adopt(connection) }
  }

  func abort() {
    onHandshake = nil
    socket.close()
  }

  override func receive(_ events: [QuicEvent]) {
    if onHandshake != nil {
      for event in events {
        if case .ready = event { onHandshake.take()?(nil) }
        if case .closed(let reason) = event { onHandshake.take()?(reason) }
      }
    }
    super.receive(events)
  }

  override func receiveRouteChange() { session?.announceAddress() }
  override func receiveClosed() { socket.close() }
}
