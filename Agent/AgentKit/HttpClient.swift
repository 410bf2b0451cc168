internal import Base
internal import Http
internal import Loop

/// An answer of the token API.
struct HttpAnswer: Sendable {
  var status: Int
  var body: [UInt8]
  var retryAfter: Int?
}

/// Why there is no answer.
struct HttpFailure: Error {
  var error: AgentError
  /// The service may have got the request.
  var wasSent: Bool
}

/// Calls over one HTTP/2 connection, which is made with the first call and again when it was lost. Belongs to its loop.
final class HttpClient: HttpOwner, @unchecked Sendable {
  typealias Done = @Sendable (Result<HttpAnswer, HttpFailure>) -> Void

  private let loop: EventLoop
  private let place: ServicePlace
  private let settings: HttpSettings
  private var session: Http2Session?
  /// The service has spoken on this connection; nothing is sent before that it could act on.
  private var isReached = false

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
    let exchange = HttpExchange(place) { [self] result in
      done(result.mapError { HttpFailure(error: $0, wasSent: isReached) })
    }
    var fields = [
      (":method", method), (":scheme", place.isSecure ? "https" : "http"),
      (":path", place.prefix + path), (":authority", place.authority), ("user-agent", "posthouse"),
      ("accept", "application/json"),
    ]
    if !body.isEmpty { fields.append(("content-type", "application/json")) }
    do throws(SocketError) {
      let session = try connected()
      guard session.open(exchange, HeaderBlock(fields + headers), end: body.isEmpty) else {
        exchange.finish(.failure(place.unreachable("the connection takes no more calls")))
        return {}
      }
      if !body.isEmpty {
        exchange.enqueue(body.withUnsafeBytes { Bytes($0) })
        exchange.endOutput()
      }
      let timer = loop.schedule(after: timeout) { [place] in
        exchange.finish(.failure(place.unreachable("no answer in time")))
        if exchange.isOpen { exchange.reset(.cancel) }
      }
      exchange.onFinish = { [loop] in loop.cancel(timer) }
    } catch {
      exchange.finish(.failure(place.unreachable(error.description)))
    }
    return { [weak exchange] in
      exchange?.finish(.failure(.cancelled))
      if exchange?.isOpen == true { exchange?.reset(.cancel) }
    }
  }

  private func connected() throws(SocketError) -> Http2Session {
    if let session, session.isUsable { return session }
    isReached = false
    let next = Http2Session(isServer: false, owner: self, settings: settings)
    _ = try Connection.dial(
      place.endpoint, on: loop, wire: place.makeWire(), driver: next.makeDriver(),
      resolvingNames: true)
    session = next
    return next
  }

  func close() { session?.connection?.close("closed here") }

  override func receiveReady(_ ready: HttpSession) { if session === ready { isReached = true } }

  override func receiveClosed(_ closed: HttpSession, reason: String) {
    if session === closed { session = nil }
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
    guard let told = done else { return }
    done = nil
    onFinish?()
    told(result)
  }

  override func receiveHeaders(_ fields: HeaderFields) {
    answer.status = fields[":status"].flatMap { Int($0) } ?? 0
    answer.retryAfter = fields["retry-after"].flatMap { Int($0) }
  }
  override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    if answer.body.count + bytes.count <= Limits.messageBytes { answer.body += bytes }
    consumeSoon(unconsumed)
  }
  override func receiveEnd() { finish(.success(answer)) }
  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    let why = transportLost ? session.closeReason : "the token API ended the call"
    finish(.failure(place.unreachable(why)))
  }
}
