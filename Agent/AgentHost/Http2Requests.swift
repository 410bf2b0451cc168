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
  /// A connection is handed over only so soon after an answer, which shows that it works. For as long afterwards it still carries
  /// the reads of an agent's start: those of the policy and of the list of nodes.
  private static let handOverTime: Interval = .seconds(2)
  /// The most requests on a connection that is handed over. They must not use up the streams of its calls.
  private static let mostSharedStreams: Int = 8

  private let dial: DialSettings
  private let loop: EventLoop
  private let onAnswer: (Http2Requests) -> Void
  /// Open connections, the oldest first.
  private var sessions: [Http2Session] = []
  /// The connection of the latest answer, and the time of that answer.
  private var answered: (session: HttpSession, at: Instant)?
  /// The connection that now belongs to a client of gRPC, until it closes.
  private var handed: (session: HttpSession, owner: HttpOwner, at: Instant)?
  /// Later dials follow a failure, so each makes a connection of its own.
  private var hasHandedOver: Bool = false

  init(_ dial: DialSettings, on loop: EventLoop, onAnswer: @escaping (Http2Requests) -> Void) {
    self.dial = dial
    self.onAnswer = onAnswer
    self.loop = loop
  }

  func send(_ request: ApiRequest, _ done: @escaping Done) -> Cancellation {
    let exchange = HttpExchange(isRead: request.method == "GET", done)
    let fields = [
      (":method", request.method), (":scheme", dial.place.isSecure ? "https" : "http"),
      (":path", request.path), (":authority", dial.place.authority),
    ]
    do throws(SocketError) {
      let session: HttpSession = try request.isParked ? connected() : carrier(of: exchange)
      exchange.onAnswer = { [self] in noteAnswer(on: session) }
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
    let next: Http2Session = try dial.connectHttp2(on: loop, owner: self)
    sessions.append(next)
    return next
  }

  var pendingStep: String? { sessions.first?.connection?.timeoutReason }

  func close() {
    for session in sessions { session.close("closed here") }
    handed?.session.forEachStream { ($0 as? HttpExchange)?.fail("closed here") }
  }

  /// Only the first connection stays without calls.
  override func idleTimeout(of session: HttpSession) -> Interval? {
    if let handed, handed.session === session { return handed.owner.idleTimeout(of: session) }
    return session === sessions.first ? nil : dial.timeouts.silence
  }

  override func receiveClosed(_ closed: HttpSession, reason: String) {
    sessions.removeAll { $0 === closed }
    if answered?.session === closed { answered = nil }
    if handed?.session === closed { handed.take()?.owner.receiveClosed(closed, reason: reason) }
  }

  // MARK: handing a connection over

  private func noteAnswer(on session: HttpSession) {
    answered = (session, loop.now.monotonic)
    onAnswer(self)
  }

  /// Gives up the connection of the latest answer, if `wanted` would make the same one. Its new owner may close it at any
  /// time, so only requests that can be repeated may be on it.
  func handOver(to owner: HttpOwner, dialling wanted: DialSettings) -> HttpSession? {
    guard !hasHandedOver, dial.connects(like: wanted), let (session, time) = answered,
      isShareable(session, since: time)
    else { return nil }
    var hasWrite: Bool = false
    session.forEachStream { if ($0 as? HttpExchange)?.isOpenWrite == true { hasWrite = true } }
    if hasWrite { return nil }
    hasHandedOver = true
    sessions.removeAll { $0 === session }
    handed = (session, owner, loop.now.monotonic)
    return session
  }

  private func carrier(of exchange: HttpExchange) throws(SocketError) -> HttpSession {
    guard exchange.isRead, let handed, isShareable(handed.session, since: handed.at) else {
      return try connected()
    }
    return handed.session
  }

  private func isShareable(_ session: HttpSession, since time: Instant) -> Bool {
    session.isUsable && session.streamCount < Self.mostSharedStreams
      && loop.now.monotonic - time < Self.handOverTime
  }
}

/// One request and its answer.
private final class HttpExchange: HttpStream, @unchecked Sendable {
  let isRead: Bool
  var onAnswer: (() -> Void)?
  private var done: RequestClient.Done?
  private var answer = HttpAnswer(status: 0)

  init(isRead: Bool, _ done: @escaping RequestClient.Done) {
    self.isRead = isRead
    self.done = done
    super.init()
  }

  var isOpenWrite: Bool { !isRead && done != nil }

  func cancel() { if done.take() != nil, isOpen { reset(.cancel) } }

  func fail(_ why: String) {
    let waiter: RequestClient.Done? = done
    cancel()
    waiter?(.failure(HttpFailure(why, wasSent: true)))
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

  override func receiveEnd() {
    onAnswer.take()?()
    done.take()?(.success(answer))
  }

  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    let why = transportLost ? session.closeReason : "the token API ended the call"
    let wasSent = error != .refusedStream
    done.take()?(.failure(HttpFailure(why, reason: session.closeCause, wasSent: wasSent)))
  }
}
