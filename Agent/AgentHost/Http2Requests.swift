internal import AgentBase
internal import Base
internal import Http
internal import Loop
internal import RelayAccess

/// Sends requests over HTTP/2. A connection is made when no other has a free stream, so that long polls cannot starve other
/// requests. Belongs to its loop.
final class Http2Requests: HttpOwner, RequestClient, @unchecked Sendable {
  /// A node allows 128 streams on each and HAProxy 100, so these have free streams beside all parked calls.
  private static let mostConnections = AccessLimits.parkedCalls / 64

  private let dial: DialSettings
  private let loop: EventLoop
  /// Open connections, the oldest first.
  private var sessions: [Http2Session] = []

  init(_ dial: DialSettings, on loop: EventLoop) {
    self.dial = dial
    self.loop = loop
  }

  func send(_ request: ApiRequest, _ done: @escaping Done) -> Cancellation {
    let exchange = HttpExchange(done)
    let fields = [
      (":method", request.method), (":scheme", dial.place.isSecure ? "https" : "http"),
      (":path", request.path), (":authority", dial.place.authority),
    ]
    do throws(SocketError) {
      let session = try connected()
      guard session.open(exchange, HeaderBlock(fields + request.headers), end: request.body.isEmpty)
      else { throw SocketError("the connection accepts no more calls") }
    } catch {
      return loop.soon { done(.failure(HttpFailure(error.description, wasSent: false))) }
    }
    if !request.body.isEmpty {
      exchange.enqueue(request.body.withUnsafeBytes { Bytes($0) })
      exchange.endOutput()
    }
    return Cancellation(exchange.cancel)
  }

  private func connected() throws(SocketError) -> Http2Session {
    let usable = sessions.filter(\.isUsable)
    if let free = usable.first(where: \.hasFreeStream) { return free }
    if usable.count >= Self.mostConnections,
      let emptiest = usable.min(by: { $0.streamCount < $1.streamCount })
    {
      return emptiest
    }
    let next = Http2Session(isServer: false, owner: self, settings: dial.http)
    _ = try Connection.dial(
      dial.endpoint, on: loop, wire: dial.makeWire(), driver: next.makeDriver(), through: dial.proxy
    )
    sessions.append(next)
    return next
  }

  var pendingStep: String? { sessions.first?.connection?.timeoutReason }

  func close() { for session in sessions { session.close("closed here") } }

  /// Only the first connection stays without calls.
  override func idleTimeout(of session: HttpSession) -> Interval? {
    session === sessions.first ? nil : dial.timeouts.silence
  }

  override func receiveClosed(_ closed: HttpSession, reason: String) {
    sessions.removeAll { $0 === closed }
  }
}

/// One request and its answer.
private final class HttpExchange: HttpStream, @unchecked Sendable {
  private var done: RequestClient.Done?
  private var answer = HttpAnswer(status: 0)

  init(_ done: @escaping RequestClient.Done) {
    self.done = done
    super.init()
  }

  func cancel() { if done.take() != nil, isOpen { reset(.cancel) } }

  override func receiveHeaders(_ fields: HeaderFields) {
    answer.status = fields[":status"].flatMap { Int($0) } ?? 0
    answer.reason = fields[FaultReason.field]
    answer.retryAfter = fields["retry-after"].flatMap { Int($0) }
  }

  override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    if answer.body.count + bytes.count <= Limits.messageBytes { answer.body += bytes }
    consumeSoon(unconsumed)
  }

  override func receiveEnd() { done.take()?(.success(answer)) }

  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    let why = transportLost ? session.closeReason : "the token API ended the call"
    let wasSent = error != .refusedStream
    done.take()?(.failure(HttpFailure(why, reason: session.closeCause, wasSent: wasSent)))
  }
}
