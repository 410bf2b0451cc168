public import Base
public import Http
public import Loop

/// Receives the events of a client's call. All methods are called on the call's loop.
public protocol GrpcClientHandler: AnyObject {
  /// The response headers are in. Not called for a trailers-only answer.
  func receiveHeaders(on call: GrpcClientCall)
  /// A whole message without its prefix; the bytes are borrowed.
  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall)
  /// Exactly once: the call is over.
  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall)
  /// Bytes of queued frames that left for the socket since the last call.
  func receiveDrained(_ bytes: Int, on call: GrpcClientCall)
}

extension GrpcClientHandler {
  public func receiveHeaders(on call: GrpcClientCall) {}
  public func receiveDrained(_ bytes: Int, on call: GrpcClientCall) {}
}

/// One call of a client. Belongs to its loop.
public final class GrpcClientCall: GrpcStream, @unchecked Sendable {
  // SAFETY: only touched on that loop, which therefore lives.
  @safe public unowned(unsafe) let loop: EventLoop
  private var handler: (any GrpcClientHandler)?
  private var timer = TimerID.none
  public private(set) var headers = HeaderFields()
  /// Trailers, or the headers of a trailers-only answer.
  public private(set) var trailers = HeaderFields()
  /// Why the call failed, where its status does not tell: the reason of the server or of the connection.
  public private(set) var reason: FaultReason?
  /// The status of an HTTP answer that came in place of gRPC, or in place of an upgrade.
  public private(set) var httpStatus: Int?
  public var isOver: Bool { handler == nil }
  /// True when the server has said that it did not process the call (RFC 9113 sections 6.8 and 8.7): making it again does
  /// nothing twice.
  public private(set) var isUntouched = false
  /// Makes the call once more; set while that is possible.
  fileprivate var again: (() -> Void)?
  /// The node that serves the call, proved by its certificate; nil without mutual TLS of a cluster, before the
  /// connection stands, and once the call is over.
  public var peerNode: NodeIdentity? {
    isOpen ? session?.connection?.peerNode : nil
  }

  init(loop: EventLoop, handler: any GrpcClientHandler, limits: GrpcLimits) {
    self.loop = loop
    self.handler = handler
    super.init()
    messageLimit = limits.messageBytes
  }

  func arm(_ timeout: Interval) {
    timer = loop.schedule(after: timeout) { [unowned self] in
      let step = isOpen ? session?.connection?.timeoutReason : nil
      end(.deadlineExceeded, "the deadline of the call passed" + (step.map { ": \($0)" } ?? ""))
    }
  }

  /// Ends this side of the call: no more messages will be sent.
  public func halfClose() { endOutput() }

  /// Gives the call up.
  public func cancel() { end(.cancelled, "cancelled here") }

  /// Ends a call that never reached the wire.
  func fail(_ why: String, reason: FaultReason?) {
    self.reason = reason
    end(.unavailable, why)
  }

  private func end(_ ending: CallEnding) {
    reason = ending.reason ?? reason
    end(ending.status, ending.message)
  }

  /// Ends the call from this side: the handler hears of it once, and the stream is reset if it is still there.
  private func end(_ status: GrpcStatus, _ message: String) {
    guard let recipient = handler else { return }
    handler = nil
    again = nil
    loop.cancel(timer)
    hearNoMore()
    // A server counts resets: a call that ended as it should has none.
    if isOpen, session != nil, !isRemoteEnded || !hasSentEnd {
      discardQueue()
      reset(.cancel)
    }
    recipient.receiveStatus(status, message, on: self)
  }

  // MARK: events

  public override func receiveHeaders(_ fields: HeaderFields) {
    again = nil
    headers = fields
    if fields.contains("grpc-status") {
      trailers = fields
      return
    }
    if let refusal = httpRefusal(fields) {
      if ["200", "404"].contains(fields[":status"]) { reason = .wrongService }
      httpStatus = fields[":status"].flatMap { Int($0) }
      end(refusal.0, refusal.1)
      return
    }
    handler?.receiveHeaders(on: self)
  }

  public override func receiveTrailers(_ fields: HeaderFields) { trailers = fields }

  private func httpRefusal(_ fields: HeaderFields) -> (GrpcStatus, String)? {
    let status = fields[":status"] ?? ""
    if status == "200" {
      let type = fields["content-type"] ?? ""
      return type.hasPrefix("application/grpc")
        ? nil : (.unknown, "the answer is not gRPC but '\(type)'")
    }
    let mapped: GrpcStatus =
      switch status {
      case "400": .internal
      case "401": .unauthenticated
      case "403": .permissionDenied
      case "404": .unimplemented
      case "429", "502", "503", "504": .unavailable
      default: .unknown
      }
    return (mapped, "HTTP status \(status)")
  }

  override func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    unsafe handler?.receiveMessage(bytes, on: self)
  }

  override func receiveHalfClose() { end(CallEnding { trailers[$0] }) }

  override func receiveBroken(_ status: GrpcStatus, _ message: String) { end(status, message) }

  override func receiveTooLarge(_ fault: Fault) {
    TransportCounts.shared.tooLarge.increment()
    end(CallEnding(largeAnswer: fault))
  }

  public override func receiveDrained(_ bytes: Int) { handler?.receiveDrained(bytes, on: self) }

  public override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    // All messages have come, and wait until the reader goes on.
    if endWaits { return }
    if transportLost {
      reason = session.closeCause
      httpStatus = session.refusalStatus
      end(.unavailable, session.closeReason)
      return
    }
    if error == .refusedStream, !isOver {
      if let again {
        self.again = nil
        // When this stream's end has been dealt with.
        loop.schedule(after: Interval(nanoseconds: 0)) { [self] in if !isOver { again() } }
        return
      }
      isUntouched = true
    }
    end(CallEnding(reset: error))
  }
}

/// Calls a gRPC server over one connection, which is made with the first call and again when it was
/// lost. Belongs to its loop: every method is called there.
public final class GrpcClient: HttpOwner, @unchecked Sendable {
  // SAFETY: only touched on that loop, which therefore lives.
  @safe public unowned(unsafe) let loop: EventLoop
  private let endpoint: Endpoint
  private let makeWire: (@Sendable (String) -> Wire?)?
  private let dialer: (any HttpDialer)?
  private let authority: String
  private let settings: HttpSettings
  private let proxy: HttpProxy?
  private var session: HttpSession?
  /// Connections whose servers take no new calls (GOAWAY), until those under way have ended.
  private var leaving: [HttpSession] = []
  /// Set once this client has dialled another node of its cluster.
  private var backoff: RefusalBackoff?
  /// Sent with every call.
  public var metadata: [(String, String)] = []
  /// A connection over TCP that has had no call for so long is closed when its next PING is due; nil: it stays.
  public var closesWhenIdleFor: Interval?
  /// Judges the addresses that the server's name leads to, over TCP; nil: all are dialled.
  public var addressFilter: AddressFilter?
  /// True once a server has sent its SETTINGS.
  public private(set) var hasConnected = false
  /// The socket for the next call; nil before the first call, after its loss, and over QUIC.
  public var connection: Connection? { session?.connection }

  /// `tls` gets the server's name, as in `{ context.makeWire(serverName: $0) }`. `dialer` replaces TCP, `tls` and
  /// `proxy`: see `Http3Dialer` and `WebSocketDialer`.
  public init(
    loop: EventLoop, endpoint: Endpoint, tls: (@Sendable (String) -> Wire?)? = nil,
    dialer: (any HttpDialer)? = nil, proxy: HttpProxy? = nil,
    settings: HttpSettings = HttpSettings()
  ) {
    self.loop = loop
    self.endpoint = endpoint
    self.settings = settings
    makeWire = tls
    self.dialer = dialer
    self.proxy = proxy
    if case .tcp = endpoint { authority = endpoint.description } else { authority = "localhost" }
  }

  /// Begins a call. Failures of any kind reach `handler.receiveStatus`, never before this returns.
  @discardableResult public func call(
    _ path: String, metadata extra: [(String, String)] = [], timeout: Interval? = nil,
    limits: GrpcLimits = .default, _ handler: any GrpcClientHandler
  ) -> GrpcClientCall {
    let call = GrpcClientCall(loop: loop, handler: handler, limits: limits)
    begin(call, head(path, extra, timeout), timeout)
    return call
  }

  /// Begins a call of one request, which is given with its prefix. When the server says that it has not looked at it, the
  /// call is made once more, on a new connection if the server is leaving.
  @discardableResult public func ask(
    _ path: String, _ request: Bytes, metadata extra: [(String, String)] = [],
    timeout: Interval? = nil, limits: GrpcLimits = .default, _ handler: any GrpcClientHandler
  ) -> GrpcClientCall {
    let call = GrpcClientCall(loop: loop, handler: handler, limits: limits)
    let fields = head(path, extra, timeout)
    // Held by the call until it is made again or over.
    call.again = { [self, unowned call] in
      call.renew()
      begin(call, fields, nil)
      call.send(request)
      call.halfClose()
    }
    begin(call, fields, timeout)
    call.send(request)
    call.halfClose()
    return call
  }

  private func head(
    _ path: String, _ extra: [(String, String)], _ timeout: Interval?
  ) -> [(String, String)] {
    let scheme = makeWire == nil && dialer == nil ? "http" : "https"
    var fields = [
      (":method", "POST"), (":scheme", scheme), (":path", path),
      (":authority", authority), ("te", "trailers"), ("content-type", "application/grpc"),
      ("user-agent", "posthouse"),
    ]
    if let timeout { fields.append(("grpc-timeout", GrpcText.timeoutText(timeout))) }
    return fields + metadata + extra
  }

  /// `timeout`: of a call whose time does not run yet.
  private func begin(
    _ call: GrpcClientCall, _ fields: [(String, String)], _ timeout: Interval?
  ) {
    if session == nil, let refusal = backoff?.refusal(at: loop.now.monotonic) {
      return failLater(call, refusal.text, reason: refusal.reason)
    }
    do throws(SocketError) {
      let session = try connected()
      if session.open(call, HeaderBlock(fields), end: false) {
        if let timeout { call.arm(timeout) }
      } else {
        failLater(call, "the connection accepts no more calls")
      }
    } catch {
      failLater(call, error.description)
    }
  }

  private func failLater(_ call: GrpcClientCall, _ why: String, reason: FaultReason? = nil) {
    loop.schedule(after: Interval(nanoseconds: 0)) { call.fail(why, reason: reason) }
  }

  private func connected() throws(SocketError) -> HttpSession {
    if let session {
      if session.isUsable { return session }
      leaving.append(session)
      self.session = nil
    }
    let next = try dial()
    session = next
    return next
  }

  private func dial() throws(SocketError) -> HttpSession {
    if let dialer { return try dialer.dial(endpoint, on: loop, owner: self, settings: settings) }
    let next = Http2Session(isServer: false, owner: self, settings: settings)
    var name = "localhost"
    if case .tcp(let host, _) = endpoint { name = host }
    let wire = makeWire.map { $0(name) ?? Wire() }
    if backoff == nil, wire?.isBetweenNodes == true { backoff = RefusalBackoff() }
    _ = try Connection.dial(
      endpoint, on: loop, wire: wire, driver: next.makeDriver(), through: proxy, only: addressFilter
    )
    return next
  }

  /// Dials before the first call. After a failure, that call dials again and reports its own.
  package func connectAhead() { _ = try? connected() }

  /// Ends the connection once open calls have ended.
  public func drain() { session?.drain() }

  /// Closes at once; open calls end as UNAVAILABLE.
  public func close() {
    for session in leaving + [session].compactMap({ $0 }) {
      session.close("closed here")
    }
  }

  /// See `Connection.probePath`.
  public func probePath() -> Connection.PathState { connection?.probePath() ?? .doubtful }

  /// Closes after a timeout, unless the server is a node that is only slow: another handshake would slow it further.
  public func closeUnlessSlow() { if probePath() == .doubtful { close() } }

  /// Calls `giveUp` if `isWaiting` still holds after the timeout. A node that is only slow gets further timeouts.
  public func wait(
    _ timeout: Interval, while isWaiting: @escaping () -> Bool, giveUp: @escaping () -> Void
  ) {
    loop.schedule(after: timeout) { [self] in
      guard isWaiting() else { return }
      if probePath() == .doubtful { return giveUp() }
      wait(timeout, while: isWaiting, giveUp: giveUp)
    }
  }

  public override func receiveReady(_ session: HttpSession) { hasConnected = true }

  public override func idleTimeout(of session: HttpSession) -> Interval? { closesWhenIdleFor }

  public override func receiveClosed(_ closed: HttpSession, reason: String) {
    backoff?.receiveClosed(reason, reason: closed.closeCause, at: loop.now.monotonic)
    if session === closed { session = nil }
    leaving.removeAll { $0 === closed }
  }
}
