internal import AgentBase
internal import Base
internal import Grpc
internal import Http
internal import Http3
internal import Loop
internal import RelayAccess
internal import Tls
internal import WebSocket

/// Everything that the transports need to connect to one place.
struct DialSettings: Sendable {
  let place: ServicePlace
  let carrier: Carrier
  let timeouts: ConnectionTimeouts
  var proxy: HttpProxy?
  var tls: TlsClientContext?
  var quic: Http3Dialer?

  var endpoint: Endpoint { Endpoint(place.endpoint) }

  var http: HttpSettings {
    var settings = HttpSettings()
    settings.keepalive = timeouts.silence
    settings.keepaliveTimeout = timeouts.silence
    settings.stallTimeout = timeouts.silence
    settings.headTimeout = min(settings.headTimeout, timeouts.silence)
    settings.writesDeferTimeout = false
    // A paused call holds up to its stream's window of this, so with a small one a few unread channels would stop all
    // other calls.
    settings.connectionWindowBytes = Int(Int32.max)
    return settings
  }

  /// Returns nil for a place without TLS. If TLS cannot start, the bare `Wire` fails the connection.
  func makeWire() -> Wire? {
    place.isSecure ? tls?.makeWire(serverName: place.host) ?? Wire() : nil
  }

  func connectHttp2(on loop: EventLoop, owner: HttpOwner) throws(SocketError) -> Http2Session {
    let session = Http2Session(isServer: false, owner: owner, settings: http)
    _ = try Connection.dial(
      endpoint, on: loop, wire: makeWire(), driver: session.makeDriver(), through: proxy)
    return session
  }

  /// Whether both make the same connection: to one server, by one route, with the same checks of its certificate and its silence.
  func connects(like other: DialSettings) -> Bool {
    place.address == other.place.address && place.host == other.place.host
      && place.ca == other.place.ca && place.proxy == other.place.proxy
      && timeouts.silence == other.timeouts.silence
  }

  /// `http2`: the dialer for that carrier, if the client is not to dial by itself.
  func makeGrpcClient(on loop: EventLoop, http2: (any HttpDialer)?) -> GrpcClient {
    let secure: @Sendable (String) -> Wire? = { _ in makeWire() }
    let tls = place.isSecure ? secure : nil
    let dialer: (any HttpDialer)? =
      switch carrier {
      case .http2: http2
      case .http3: quic
      case .websocket: WebSocketDialer(tls: tls, proxy: proxy, pathPrefix: place.prefix)
      }
    let client = GrpcClient(
      loop: loop, endpoint: endpoint, tls: tls, dialer: dialer, proxy: proxy, settings: http)
    client.closesWhenIdleFor = timeouts.idle
    return client
  }
}

extension Endpoint {
  init(_ endpoint: HostAndPort) { self = .tcp(host: endpoint.host, port: endpoint.port) }
}
