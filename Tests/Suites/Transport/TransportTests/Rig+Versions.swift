internal import Glibc
internal import Grpc
internal import Http
internal import Http3
internal import Loop
internal import Quic
import Testing
internal import Tls
internal import WebSocket

enum HttpVersion: CaseIterable {
  case http2, http3, webSocket

  var tcpDialer: (any HttpDialer)? { self == .webSocket ? WebSocketDialer() : nil }
}

private final class NoPages: HttpHandler {
  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    responder.respond(HttpResponse(status: 404))
  }
}

/// Writes a self-signed certificate for localhost and 127.0.0.1 in a directory of its own.
func selfSigned(_ directory: String, _ name: String) throws -> TlsFiles {
  mkdir(directory, 0o700)
  let files = TlsFiles(certificate: "\(directory)/cert.pem", key: "\(directory)/key.pem")
  let line =
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout "
    + "\(files.key) -out \(files.certificate) -days 2 -subj /CN=\(name) "
    + "-addext subjectAltName=DNS:localhost,IP:127.0.0.1 2>/dev/null"
  try #require(system(line) == 0, "openssl made no certificate")
  return files
}

/// A server's certificate, and a dialer that trusts it.
struct QuicKeys {
  static let shared = Result { try QuicKeys() }

  let certificate: QuicCertificate
  let dialer: Http3Dialer

  init(serverName: String? = nil) throws {
    let place = "/tmp/posthouse-quic-\(UInt32.random(in: 0 ... .max))"
    defer { system("rm -rf \(place)") }
    let files = try selfSigned(place, "one")
    certificate = try QuicCertificate(chainFile: files.certificate, keyFile: files.key)
    dialer = try Http3Dialer(caFile: files.certificate, serverName: serverName)
  }
}

extension Rig {
  /// Listens on a free port of loopback and returns a client for it.
  func serve(_ version: HttpVersion) throws -> GrpcBlockingClient {
    if version == .http3 {
      let keys = try QuicKeys.shared.get()
      return try GrpcBlockingClient(listenQuic(keys).socket.endpoint, dialer: keys.dialer)
    }
    let place = try listen(version)
    endpoint = place
    return try GrpcBlockingClient(place, dialer: version.tcpDialer)
  }

  /// Listens for a version that runs over TCP.
  func listen(_ version: HttpVersion, at place: Endpoint = .tcp(host: "127.0.0.1", port: 0)) throws
    -> Endpoint
  {
    guard version == .webSocket else { return try server.listen(place).endpoint }
    let acceptor = WebSocketAcceptor(server, origins: .all, spreads: loops.count > 1)
    let web = HttpServer(loops: [loops[0]], upgrader: acceptor) { _ in NoPages() }
    server.adoptListener { web.drain() }
    return try web.listen(place).endpoint
  }

  func listenQuic(_ keys: QuicKeys, maximumConnections: Int = 1_000) throws -> QuicListener {
    let socket = try ListenSocket(datagrams: DatagramAddress(host: "127.0.0.1", port: 0))
    endpoint = socket.endpoint
    return try server.listen(
      http3: socket, certificate: keys.certificate, maximumConnections: maximumConnections)
  }
}
