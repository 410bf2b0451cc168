public import Base
public import Loop
internal import Report
internal import Synchronization

/// Serves HTTP/1.1 and h2 on one listener: by ALPN under TLS, by the client's first bytes in the clear.
public final class HttpServer: @unchecked Sendable {
  private let loops: [EventLoop]
  private let shards: [HttpShard]
  private let listeners = Lock<[Listener]>([])

  /// Makes the stream that serves a gRPC call, on the call's loop.
  public typealias GrpcCalls = @Sendable (EventLoop) -> HttpStream

  /// Makes the session of an HTTP/2 connection that another server owns and drains, on the connection's loop.
  package typealias Adopter = @Sendable (EventLoop) -> Http2Session

  /// `make` is called once per loop, on the calling thread; the handler is then used on its loop only. `grpcAnswer`: the
  /// message for a gRPC call that came to the wrong port. `grpcCalls`: gRPC is served beside HTTP. `bodyBytes`: bytes of a
  /// request's body; more: 413. `upgrader` serves its path in place of the handler.
  public init(
    loops: [EventLoop], grpcAnswer: String = "gRPC is not served here",
    grpcCalls: GrpcCalls? = nil, idle: HttpIdle = HttpIdle(),
    bodyBytes: Int = Limits.httpBodyBytes, upgrader: (any HttpUpgrader)? = nil,
    onRejected: RejectionHandler? = nil,
    _ make: (EventLoop) -> any HttpHandler
  ) {
    self.loops = loops
    shards = loops.map {
      HttpShard(
        handler: make($0), grpcAnswer: grpcAnswer, grpcCalls: grpcCalls, idle: idle,
        bodyBytes: bodyBytes, upgrader: upgrader, onRejected: onRejected)
    }
    for shard in shards { shard.server = self }
  }

  fileprivate var isCrowded: Bool { listeners.withLock { $0.contains { $0.isCrowded } } }

  /// `tls` makes the TLS side of each connection; its context offers h2 and http/1.1.
  @discardableResult public func listen(
    _ endpoint: Endpoint, tls: (@Sendable () -> Wire?)? = nil,
    maximumConnections: Int = Limits.connectionsPerListener
  ) throws(SocketError) -> Listener {
    listen(try ListenSocket(endpoint), tls: tls, maximumConnections: maximumConnections)
  }

  /// The same on a socket that is bound already.
  @discardableResult public func listen(
    _ socket: ListenSocket, tls: (@Sendable () -> Wire?)? = nil,
    maximumConnections: Int = Limits.connectionsPerListener
  ) -> Listener {
    listen(socket, tls: tls, maximumConnections: maximumConnections, block: 1, adopter: nil)
  }

  package func listen(
    _ socket: ListenSocket, tls: (@Sendable () -> Wire?)?, maximumConnections: Int, block: Int,
    adopter: Adopter?
  ) -> Listener {
    let listener = Listener(
      socket, loops: loops, maximumConnections: maximumConnections, block: block
    ) { [self] loop, _ in
      let shard = shards[loops.firstIndex { $0 === loop }!]
      return (HttpSniffer(shard: shard, adopter: adopter), tls.map { $0() ?? Wire() })
    }
    listeners.withLock { $0.append(listener) }
    return listener
  }

  /// Makes the stream that serves a request which arrived on another server's session.
  public func makeRequest(on loop: EventLoop) -> HttpStream {
    RequestStream(shards[loops.firstIndex { $0 === loop }!])
  }

  /// Connections that are open.
  public var connectionCount: Int {
    listeners.withLock { $0.reduce(0) { $0 + $1.openCount.load(ordering: .relaxed) } }
  }

  public func closeListeners() {
    for listener in listeners.withLock({ $0 }) { listener.close() }
  }

  /// Takes no new connections; requests in hand are answered, idle connections close.
  public func drain() {
    closeListeners()
    for (loop, shard) in zip(loops, shards) { loop.post { shard.drain() } }
  }
}

/// A server's side on one loop; only touched there.
final class HttpShard: HttpOwner, @unchecked Sendable {
  let handler: any HttpHandler
  let grpcAnswer: String
  let grpcCalls: HttpServer.GrpcCalls?
  let idle: HttpIdle
  let bodyBytes: Int
  let upgrader: (any HttpUpgrader)?
  private let onRejected: RejectionHandler?
  weak var server: HttpServer?
  /// The bytes in the bodies of all open `RequestStream`s of this loop.
  var bufferedBytes = 0
  private(set) var isDraining = false
  private var sessions: [ObjectIdentifier: Http2Session] = [:]
  private var plain: [ObjectIdentifier: Http1Connection] = [:]
  /// Connections that have not said a word.
  private var silent: [ObjectIdentifier: HttpSniffer] = [:]

  init(
    handler: any HttpHandler, grpcAnswer: String, grpcCalls: HttpServer.GrpcCalls?, idle: HttpIdle,
    bodyBytes: Int, upgrader: (any HttpUpgrader)?, onRejected: RejectionHandler?
  ) {
    self.grpcCalls = grpcCalls
    self.onRejected = onRejected
    self.handler = handler
    self.grpcAnswer = grpcAnswer
    self.idle = idle
    self.bodyBytes = bodyBytes
    self.upgrader = upgrader
  }

  /// The time until an idle connection is looked at again; nil: it has to close.
  func nextLook(idleSince: Instant, at now: Instant) -> Interval? {
    idle.next(after: now - idleSince, isCrowded: server?.isCrowded == true)
  }

  override func idleTimeout(of session: HttpSession) -> Interval? {
    server?.isCrowded == true ? idle.crowded : idle.most
  }

  /// The time that a connection without a request still has for its first one, while the server drains.
  func timeForFirst(openedAt opened: Instant, now: Instant) -> Interval {
    let left =
      Interval.milliseconds(Limits.firstRequestMilliseconds).nanoseconds
      - (now - opened).nanoseconds
    return Interval(nanoseconds: max(left, 0))
  }

  func add(_ session: Http2Session) { sessions[ObjectIdentifier(session)] = session }
  func add(_ connection: Http1Connection) { plain[ObjectIdentifier(connection)] = connection }
  func add(_ sniffer: HttpSniffer) { silent[ObjectIdentifier(sniffer)] = sniffer }
  func remove(_ connection: Http1Connection) { plain[ObjectIdentifier(connection)] = nil }
  func remove(_ sniffer: HttpSniffer) { silent[ObjectIdentifier(sniffer)] = nil }

  func drain() {
    isDraining = true
    // The tables' own order follows memory addresses, with which a simulated run would not repeat.
    func isBefore(_ a: ConnectionDriver, _ b: ConnectionDriver) -> Bool {
      a.connection.peer.text < b.connection.peer.text
    }
    for session in sessions.values.sorted(by: { $0.peer.text < $1.peer.text }) { session.drain() }
    for connection in plain.values.sorted(by: isBefore) { connection.drain() }
    for sniffer in silent.values.sorted(by: isBefore) { sniffer.drain() }
  }

  /// The answer to a refused request; the operator hears of the request first.
  func refusal(_ refusal: Http1Refusal, to peer: PeerAddress, on loop: EventLoop) -> HttpResponse {
    let isLarge = refusal.status == 413 || refusal.status == 431
    if isLarge {
      TransportCounts.shared.tooLarge.increment()
    } else {
      TransportCounts.shared.protocolErrors.increment()
    }
    let code = isLarge ? "too_large" : "bad_request"
    onRejected?("request", peer, "\(code): \(refusal.reason)", loop.now.monotonic)
    return .refusal(refusal.status, code: code, refusal.reason)
  }

  override func makeStream(on session: HttpSession) -> HttpStream { RequestStream(self) }

  override func receiveBreach(_ session: HttpSession, _ why: String) {
    onRejected?("connection", session.peer, why, session.loop.now.monotonic)
  }

  override func receiveClosed(_ session: HttpSession, reason: String) {
    sessions[ObjectIdentifier(session)] = nil
  }
}

/// Looks at the first bytes and makes way for the driver of their protocol.
final class HttpSniffer: ConnectionDriver {
  private let shard: HttpShard
  private let adopter: HttpServer.Adopter?
  private var seen: [UInt8] = []
  private var timer = TimerID.none
  private var opened = Instant.zero
  private static let magic = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

  init(shard: HttpShard, adopter: HttpServer.Adopter? = nil) {
    self.shard = shard
    self.adopter = adopter
  }

  override func receiveOpened() {
    if connection.applicationProtocol == "h2" {
      becomeHttp2().receiveOpened()
      return
    }
    if connection.isSecure {
      becomeHttp1().receiveOpened()
      return
    }
    opened = connection.loop.now.monotonic
    shard.add(self)
    if shard.isDraining { drain() } else { watchIdle() }
  }

  /// Closes once the time for a first request is over.
  func drain() {
    let loop = connection.loop
    loop.cancel(timer)
    timer = loop.schedule(after: shard.timeForFirst(openedAt: opened, now: loop.now.monotonic)) {
      [unowned self] in connection.closeWhenSent()
    }
  }

  /// Some proxies open connections before they have a request for them.
  private func watchIdle() {
    guard let next = shard.nextLook(idleSince: opened, at: connection.loop.now.monotonic) else {
      return connection.close("idle")
    }
    timer = connection.loop.schedule(after: next) { [unowned self] in watchIdle() }
  }

  /// Starts the timeout for a peer whose first bytes do not yet show their protocol.
  private func watchHead() {
    timer = connection.loop.schedule(after: .seconds(Int64(Limits.headTimeoutSeconds))) {
      [unowned self] in
      TransportCounts.shared.headTimeouts.increment()
      connection.close("no request in time")
    }
  }

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    let connection = connection!
    connection.readHeldSecrets = true
    let isFirst = seen.isEmpty
    if isFirst {
      shard.remove(self)
      connection.loop.cancel(timer)
    }
    seen.append(contentsOf: bytes)
    let known = min(seen.count, HttpSniffer.magic.count)
    let isMagic = seen[..<known].elementsEqual(HttpSniffer.magic[..<known])
    if isMagic, known < HttpSniffer.magic.count {
      if isFirst { watchHead() }
      return
    }
    connection.loop.cancel(timer)
    let held = seen
    held.withUnsafeBytes { all in
      if isMagic {
        let session = becomeHttp2()
        session.receiveOpened()
        session.receiveBytes(all)
      } else {
        becomeHttp1().take(over: all)
      }
    }
  }

  private func becomeHttp2() -> Http2Session {
    if let adopted = adopter?(connection.loop) {
      connection.replaceDriver(adopted.makeDriver())
      return adopted
    }
    var settings = HttpSettings()
    settings.keepalive = min(settings.keepalive, shard.idle.crowded)
    settings.maximumStreams = 128
    let session = Http2Session(isServer: true, owner: shard, settings: settings)
    shard.add(session)
    connection.replaceDriver(session.makeDriver())
    return session
  }

  private func becomeHttp1() -> Http1Connection {
    let next = Http1Connection(shard: shard)
    shard.add(next)
    connection.replaceDriver(next)
    return next
  }

  override func receiveClosed(_ reason: String) {
    shard.remove(self)
    connection.loop.cancel(timer)
  }
}

/// One request over HTTP/2 or HTTP/3.
final class RequestStream: HttpStream, @unchecked Sendable {
  private let shard: HttpShard
  private var fields = HeaderFields()
  private var body: [UInt8] = []
  private var isAnswered = false
  private var timer = TimerID.none
  /// The answer that goes out in pieces.
  private var pieces: HttpPieces?

  init(_ shard: HttpShard) { self.shard = shard }

  override func receiveHeaders(_ fields: HeaderFields) {
    self.fields = fields
    // A gRPC call may never end its request: it is answered without waiting for the end.
    if fields["content-type"]?.hasPrefix("application/grpc") == true {
      guard let make = shard.grpcCalls, let session = session as? Http2Session else {
        return refuseGrpc()
      }
      session.replace(self, by: make(session.loop), fields)
      return
    }
    if headersTooLarge {
      refuse(.headTooLarge)
      return
    }
    if let text = fields["content-length"], let n = Int(text), n > shard.bodyBytes {
      refuse(.bodyTooLarge(shard.bodyBytes))
      return
    }
    if fields["expect"]?.lowercasedAscii == "100-continue" { submitContinue() }
    // The whole of a body has as long as a slow HTTP/1.1 body of the largest size: progress is bounded.
    timer = session.loop.schedule(after: .seconds(Int64(Limits.httpBodySeconds))) {
      [unowned self] in
      TransportCounts.shared.headTimeouts.increment()
      answer(.refusal(408, code: "bad_request", "the request took too long to arrive"))
    }
  }

  private func refuse(_ refusal: Http1Refusal) {
    answer(shard.refusal(refusal, to: session.peer, on: session.loop))
  }

  /// Status UNIMPLEMENTED, in the form gRPC gives to a refusal (its HTTP/2 mapping: Trailers-Only).
  private func refuseGrpc() {
    isAnswered = true
    TransportCounts.shared.requests.increment()
    submitResponse(
      HeaderBlock([
        (":status", "200"), ("content-type", "application/grpc"), ("grpc-status", "12"),
        ("grpc-message", shard.grpcAnswer), (FaultReason.field, FaultReason.httpPort.rawValue),
      ]), end: true)
  }

  override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    if !isAnswered {
      if body.count + bytes.count > shard.bodyBytes {
        refuse(.bodyTooLarge(shard.bodyBytes))
      } else if body.count + bytes.count > Limits.httpSmallBodyBytes,
        shard.bufferedBytes > max(Limits.httpBufferedBytes, 4 * shard.bodyBytes)
      {
        answer(.refusal(503, code: "unavailable", "the server holds too many unfinished requests"))
      } else if (body.count..<body.count + bytes.count).contains(Limits.httpUncheckedBodyBytes),
        let refusal = shard.handler.refusalOfLargeBody(authorization: fields["authorization"])
      {
        answer(refusal)
      } else {
        body.append(contentsOf: bytes)
        shard.bufferedBytes += bytes.count
      }
    }
    consume(bytes.count)
  }

  private func dropBody() {
    shard.bufferedBytes -= body.count
    body = []
  }

  override func receiveEnd() {
    if isAnswered { return }
    session.loop.cancel(timer)
    TransportCounts.shared.requests.increment()
    var headers: [(name: String, value: String)] = []
    var method = ""
    var target = ""
    for (name, value) in fields.list {
      switch name {
      case ":method": method = value
      case ":path": target = value
      case ":authority": headers.append(("host", value))
      case _ where name.hasPrefix(":"): break
      default: headers.append((name, value))
      }
    }
    let (path, query) = splitTarget(target)
    let request = HttpRequest(
      method: method, path: path, query: query, headers: headers, body: body, peer: session.peer,
      isSecure: session.isSecure)
    dropBody()
    let isHead = method == "HEAD"
    if path == shard.upgrader?.path {
      return answer(
        .refusal(426, code: "bad_request", "this path requires an upgrade over HTTP/1.1"),
        isHead: isHead)
    }
    shard.handler.receive(
      request, HttpResponder(loop: session.loop) { [self] in answer($0, isHead: isHead) })
  }

  private func answer(_ response: HttpResponse, isHead: Bool = false) {
    dropBody()
    guard isOpen, !isAnswered else { return }
    isAnswered = true
    session.loop.cancel(timer)
    var list = [(":status", "\(response.status)")]
    for (name, value) in response.headers
    where (name + value).utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f }) {
      list.append((name.lowercasedAscii, value))
    }
    list.append(("date", httpDate(session.loop.now.wall)))
    if let pieces = response.pieces, !isHead {
      submitResponse(HeaderBlock(list), end: false)
      self.pieces = pieces
      pieces.open(
        HttpPieces.Sink(
          send: { [self] in enqueue($0) },
          end: { [self] in
            self.pieces = nil
            endOutput()
          }, queuedBytes: { [self] in queuedBytes }))
      return
    }
    if response.status != 204, response.status != 304 {
      list.append(("content-length", "\(response.body.count)"))
    }
    let bodyless = isHead || response.body.isEmpty || [204, 304].contains(response.status)
    submitResponse(HeaderBlock(list), end: bodyless)
    if !bodyless {
      enqueue(Bytes(response.body))
      endOutput()
    }
  }

  override func receiveDrained(_ bytes: Int) { pieces?.onDrained?() }

  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    dropBody()
    isAnswered = true
    session.loop.cancel(timer)
    let recipient = pieces
    pieces = nil
    recipient?.close()
  }
}
