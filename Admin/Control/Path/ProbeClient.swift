internal import Base
internal import Codec
internal import Grpc
internal import Http
internal import Loop
internal import Tls
internal import WebSocket

/// Makes the connections and requests of `posthouse path`; the calling thread waits for them.
final class ProbeClient {
  private let loop: EventLoop
  private let web: WebClient
  private let caCertificates: [[UInt8]]
  private let http1: TlsClientContext
  private let http2: TlsClientContext
  private let anyHttp: TlsClientContext
  private let changes = Handoff<Void>()
  private let timeout: Interval

  init(trust: TlsTrust, timeout: Interval) throws(Fault) {
    self.timeout = timeout
    web = WebClient(caFile: trust.caFile)
    caCertificates = trust.caCertificates
    do {
      http1 = try TlsClientContext(trust, protocols: [.http11])
      http2 = try TlsClientContext(trust, protocols: [.h2])
      anyHttp = try TlsClientContext(trust, protocols: [.h2, .http11])
      loop = try EventLoop.start(index: 0, name: "path")
    } catch {
      throw Fault(error is TlsError ? .badCertificate : .internal, "\(error)")
    }
  }

  deinit {
    web.close()
    loop.stop()
  }

  /// Waits until the condition holds or the time, by default the timeout, has passed.
  func wait(for time: Interval? = nil, until condition: () -> Bool) {
    let deadline = ContinuousClock.now + .nanoseconds((time ?? timeout).nanoseconds)
    while !condition(), ContinuousClock.now < deadline {
      _ = changes.take(timeout: .milliseconds(100))
    }
  }

  /// Connects, shakes hands if the address is https, and closes.
  func contact(_ address: WebAddress) -> PathObservations.Contact {
    let results = Handoff<PathObservations.Contact>()
    loop.post { [loop, anyHttp] in
      var wire: Wire?
      if address.isSecure {
        wire =
          anyHttp.makeInspectingWire(serverName: address.host) { results.put(.secure($0)) }
          ?? Wire()
      }
      do throws(SocketError) {
        _ = try Connection.dial(
          .tcp(host: address.host, port: address.port), on: loop, wire: wire,
          driver: ContactDriver(results))
      } catch {
        results.put(.unreachable(error.description))
      }
    }
    if case .element(let first) = results.take(timeout: timeout) { return first }
    return .unreachable("no answer in time")
  }

  /// Opens a gRPC stream and sends its headers.
  func open(
    _ address: WebAddress, _ method: MethodDescriptor, fields: [(String, String)] = []
  ) -> ProbeStream {
    let grpc = [("te", "trailers"), ("content-type", "application/grpc")]
    return request("POST", address.at(method.path), grpc + fields)
  }

  /// Makes a unary gRPC call with a framed message.
  func call(_ address: WebAddress, _ method: MethodDescriptor, _ frame: Bytes) -> PathReply {
    let stream = open(address, method)
    stream.send(frame)
    stream.halfClose()
    return finish(stream)
  }

  func callOverWebSocket(_ address: WebAddress, _ method: MethodDescriptor, _ message: [UInt8])
    -> PathObservations.WebSocketOutcome
  {
    let tls: @Sendable (String) -> Wire? = { [http1] in http1.makeWire(serverName: $0) }
    do {
      let client: GrpcBlockingClient = try GrpcBlockingClient(
        address.endpoint,
        dialer: WebSocketDialer(tls: address.isSecure ? tls : nil, pathPrefix: address.pathPrefix))
      defer { client.close() }
      _ = try client.unary(method.path, message, timeout: timeout)
      return .passed
    } catch {
      return .failed(PathReply.quote((error as? GrpcError)?.message ?? "\(error)"))
    }
  }

  func getOverHttp2(_ address: WebAddress) -> PathReply { finish(request("GET", address, [])) }

  /// Posts an empty body.
  func postOverHttp2(_ address: WebAddress, fields: [(String, String)]) -> PathReply {
    let stream = request("POST", address, fields)
    stream.halfClose()
    return finish(stream)
  }

  /// Makes a request over HTTP/1.1.
  func fetch(
    _ method: String, _ address: WebAddress, fields: [(String, String)] = [], body: [UInt8] = []
  ) -> PathReply {
    let results = Handoff<PathReply>()
    // The wait below ends first, so that a late answer counts as open and not as closed.
    var request = WebRequest(
      method, address, headers: [("user-agent", "posthouse")] + fields, body: body,
      timeout: .seconds(timeout.wholeSeconds + 2), answerBytes: Limits.pathAnswerBytes)
    request.caCertificates = caCertificates
    web.call(request) { result in
      switch result {
      case .success(let answer):
        let fields = Dictionary(answer.headers.map { ($0.name, $0.value) }) { first, _ in first }
        results.put(
          PathReply(status: answer.status, fields: fields, body: answer.body, ending: .complete))
      case .failure(let fault):
        results.put(PathReply(ending: .closed(fault.description), closeCause: fault.reason))
      }
    }
    if case .element(let reply) = results.take(timeout: timeout) { return reply }
    return PathReply()
  }

  private func request(
    _ method: String, _ address: WebAddress, _ fields: [(String, String)]
  ) -> ProbeStream {
    let stream = ProbeStream(loop: loop, changes: changes)
    let head = [
      (":method", method), (":scheme", address.isSecure ? "https" : "http"),
      (":path", address.target), (":authority", address.authority), ("user-agent", "posthouse"),
    ]
    loop.post { [http2] in
      // A bare Wire fails its handshake: https never falls back to clear text.
      let wire = address.isSecure ? http2.makeWire(serverName: address.host) ?? Wire() : nil
      stream.start(
        .tcp(host: address.host, port: address.port), wire: wire, fields: head + fields,
        hasBody: method == "POST")
    }
    return stream
  }

  private func finish(_ stream: ProbeStream) -> PathReply {
    wait { stream.reply.ending != nil }
    return stream.close()
  }
}

/// Reports whether a connection opened, and closes the connection. Only the first report counts.
private final class ContactDriver: ConnectionDriver {
  private let results: Handoff<PathObservations.Contact>
  init(_ results: Handoff<PathObservations.Contact>) { self.results = results }

  override func receiveOpened() {
    results.put(.plain)
    unsafe connection.closeWhenSent()
  }

  override func receiveClosed(_ reason: String) {
    results.put(.unreachable(reason, cause: unsafe connection.tlsFailure))
  }
}
