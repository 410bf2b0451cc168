internal import Base
internal import Http
internal import Loop

/// An answer of the token API.
struct HttpAnswer: Sendable {
  var status: Int
  var body: [UInt8]
  var retryAfter: Int?
  /// The name of a `FaultReason`.
  var reason: String?
}

/// Why there is no answer.
struct HttpFailure: Error {
  var error: AgentError
  /// The service may have got the request.
  var wasSent: Bool
}

/// Calls over HTTP/2. A connection is made when no other has a free stream, so that long polls cannot starve other calls.
/// Belongs to its loop.
final class HttpClient: HttpOwner, @unchecked Sendable {
  typealias Done = @Sendable (Result<HttpAnswer, HttpFailure>) -> Void

  private let loop: EventLoop
  private let place: ServicePlace
  private let settings: HttpSettings
  /// Open connections, the oldest first.
  private var sessions: [Http2Session] = []

  init(loop: EventLoop, place: ServicePlace, settings: HttpSettings = HttpSettings()) {
    self.loop = loop
    self.place = place
    self.settings = settings
  }

  /// On the loop. `done` is called once, on the loop. Returns a closure that cancels the call, also on the loop.
  @discardableResult
  func call(
    _ method: String, _ path: String, headers: [(String, String)], body: [UInt8],
    timeout: Interval, _ done: @escaping Done
  ) -> () -> Void {
    let session: Http2Session
    do throws(SocketError) {
      session = try connected()
    } catch {
      done(.failure(HttpFailure(error: place.unreachable(error.description), wasSent: false)))
      return {}
    }
    let exchange = HttpExchange(place) { result in
      // A service that has never spoken on the connection has not acted on the request.
      done(result.mapError { HttpFailure(error: $0, wasSent: session.isReady) })
    }
    var fields = [
      (":method", method), (":scheme", place.isSecure ? "https" : "http"),
      (":path", place.prefix + path), (":authority", place.authority), ("user-agent", "posthouse"),
      ("accept", "application/json"),
    ]
    if !body.isEmpty { fields.append(("content-type", "application/json")) }
    guard session.open(exchange, HeaderBlock(fields + headers), end: body.isEmpty) else {
      exchange.finish(.failure(place.unreachable("the connection accepts no more calls")))
      return {}
    }
    if !body.isEmpty {
      exchange.enqueue(body.withUnsafeBytes { Bytes($0) })
      exchange.endOutput()
    }
    let timer = loop.schedule(after: timeout) { [place] in
      let why = session.connection?.timeoutReason ?? "no answer in time"
      exchange.finish(.failure(place.unreachable(why)))
      if exchange.isOpen { exchange.reset(.cancel) }
    }
    exchange.onFinish = { [loop] in loop.cancel(timer) }
    return { [weak exchange] in
      exchange?.finish(.failure(.cancelled))
      if exchange?.isOpen == true { exchange?.reset(.cancel) }
    }
  }

  private func connected() throws(SocketError) -> Http2Session {
    let usable = sessions.filter(\.isUsable)
    if let free = usable.first(where: \.hasFreeStream) { return free }
    if usable.count >= AgentLimits.apiConnections,
      let emptiest = usable.min(by: { $0.streamCount < $1.streamCount })
    {
      return emptiest
    }
    let next = Http2Session(isServer: false, owner: self, settings: settings)
    _ = try Connection.dial(
      place.endpoint, on: loop, wire: place.makeWire(), driver: next.makeDriver(),
      through: place.proxy)
    sessions.append(next)
    return next
  }

  /// Set while a connection is being made and no server has spoken. On the loop.
  var silence: AgentError? {
    guard let session = sessions.first, !sessions.contains(where: \.isReady) else { return nil }
    return place.unreachable(
      session.connection?.timeoutReason ?? "the port accepts connections, but nothing answers")
  }

  func close() { for session in sessions { session.close("closed here") } }

  /// Only the first connection stays without calls.
  override func idleTimeout(of session: HttpSession) -> Interval? {
    session === sessions.first ? nil : settings.keepalive
  }

  override func receiveClosed(_ closed: HttpSession, reason: String) {
    sessions.removeAll { $0 === closed }
  }
}

/// One request and its answer.
private final class HttpExchange: HttpStream, @unchecked Sendable {
  private let place: ServicePlace
  private var done: ((Result<HttpAnswer, AgentError>) -> Void)?
  private var answer = HttpAnswer(status: 0, body: [])
  var onFinish: (() -> Void)?

  init(_ place: ServicePlace, _ done: @escaping (Result<HttpAnswer, AgentError>) -> Void) {
    self.place = place
    self.done = done
    super.init()
  }

  func finish(_ result: Result<HttpAnswer, AgentError>) {
    guard let callback = done else { return }
    done = nil
    onFinish?()
    callback(result)
  }

  override func receiveHeaders(_ fields: HeaderFields) {
    answer.status = fields[":status"].flatMap { Int($0) } ?? 0
    answer.reason = fields[FaultReason.field]
    answer.retryAfter = fields["retry-after"].flatMap { Int($0) }
  }
  override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    if answer.body.count + bytes.count <= Limits.messageBytes { answer.body += bytes }
    consumeSoon(unconsumed)
  }
  override func receiveEnd() { finish(.success(answer)) }
  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    let why = transportLost ? session.closeReason : "the token API ended the call"
    finish(.failure(place.unreachable(why).because(session.closeCause)))
  }
}
