internal import Base
internal import CNghttp2
public import Loop

/// An HTTP/2 session, server or client, over one connection.
public final class Http2Session: HttpSession {
  var handle: OpaquePointer!
  /// Kept alive by the connection.
  private unowned(unsafe) var driver: Http2Driver?
  /// The connection once a stream is open, in a form that the data path uses without retaining.
  private(set) var dirt: Unmanaged<Connection>?
  /// Streams that ended while nghttp2 was at work: its callbacks hold them without retaining.
  private var endedStreams: [HttpStream] = []
  /// Bytes of the client's preface seen so far.
  private var prefaceSeen = 0
  /// True once the peer's SETTINGS have come.
  public private(set) var isReady = false
  /// True once a client has had bytes from its server.
  private var hasHeardServer = false
  private var refusal: String?
  private var timer = TimerID.none
  private var keepalive: Keepalive = Keepalive()
  private var lastStreamEnd = Instant.zero
  private var turns = StreamTurns()
  /// The bytes of a share in one round; nil: the connection is not slow.
  private var quantum: Int?
  var controls: Allowance
  /// The largest DATA frame that nghttp2 makes.
  private static let frameBytes: Int = 16 << 10
  private static let clientMagic: StaticString = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

  public override init(isServer: Bool, owner: HttpOwner, settings: HttpSettings = HttpSettings()) {
    controls = Allowance(burst: 2_000, perSecond: 1_000)
    super.init(isServer: isServer, owner: owner, settings: settings)
    let me = Unmanaged.passUnretained(self).toOpaque()
    let failed =
      isServer
      ? nghttp2_session_server_new2(&handle, Http2Session.callbacks, me, Http2Session.options)
      : nghttp2_session_client_new2(&handle, Http2Session.callbacks, me, Http2Session.options)
    invariant(failed == 0, "no memory for an HTTP/2 session")
    sendSettings()
  }

  deinit { nghttp2_session_del(handle) }

  /// SETTINGS_HEADER_TABLE_SIZE is not among them: HPACK's table for the peer's fields keeps the 4,096 bytes it begins
  /// with. Peers that never announce a smaller one (HAProxy, nginx, .NET) would break the connection with their second
  /// call (RFC 7541 section 4.2).
  private func sendSettings() {
    var entries = [
      entry(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, settings.streamWindowBytes),
      entry(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, Limits.headerListBytes),
    ]
    if isServer {
      entries.append(entry(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, settings.maximumStreams))
    } else {
      entries.append(entry(NGHTTP2_SETTINGS_ENABLE_PUSH, 0))
    }
    nghttp2_submit_settings(handle, 0, entries, entries.count)
    nghttp2_session_set_local_window_size(handle, 0, 0, Int32(settings.connectionWindowBytes))
  }

  /// Peers exist that acknowledge SETTINGS more often than they got some, which the RFC does not forbid and for which nghttp2
  /// ends the connection. So one SETTINGS frame that changes nothing always waits to be acknowledged; it is never sent.
  func expectAcknowledgement() { nghttp2_submit_settings(handle, 0, nil, 0) }

  private func entry(_ id: nghttp2_settings_id, _ value: Int) -> nghttp2_settings_entry {
    nghttp2_settings_entry(settings_id: Int32(id.rawValue), value: UInt32(value))
  }

  /// Makes the driver that ties this session to a connection. Called once.
  public func makeDriver() -> ConnectionDriver {
    let made = Http2Driver(self)
    driver = made
    return made
  }

  var socket: Connection { driver!.connection }
  public override var connection: Connection? { driver?.connection }
  public override var peer: PeerAddress { socket.peer }
  public override var loop: EventLoop { socket.loop }
  public override var isSecure: Bool { socket.isSecure }

  // MARK: streams

  /// True when a client's next stream starts at once; otherwise it waits until another one ends. Until the server has said its
  /// limit, the 100 that RFC 9113 section 6.5.2 recommends as the least are assumed.
  public var hasFreeStream: Bool {
    let most = nghttp2_session_get_remote_settings(handle, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS)
    return streamCount < (isReady ? Int(most) : 100)
  }

  private func add(_ stream: HttpStream, id: Int32) {
    stream.id = id
    if dirt == nil { dirt = Unmanaged.passUnretained(socket) }
    attach(stream)
  }

  func begin(_ id: Int32) {
    let stream = owner.makeStream(on: self)
    add(stream, id: id)
    nghttp2_session_set_stream_user_data(handle, id, Unmanaged.passUnretained(stream).toOpaque())
  }

  /// Lets another object go on with a stream whose request headers have just come, and gives them to it.
  func replace(_ stream: HttpStream, by next: HttpStream, _ fields: HeaderFields) {
    let id = stream.id
    detach(stream)
    endedStreams.append(stream)
    add(next, id: id)
    next.sawHeaders = true
    next.headersTooLarge = stream.headersTooLarge
    nghttp2_session_set_stream_user_data(handle, id, Unmanaged.passUnretained(next).toOpaque())
    next.receiveHeaders(fields)
  }

  /// The stream is gone. Its object may outlive it in its owner's hands.
  func end(_ stream: HttpStream, _ error: StreamError, transportLost: Bool) {
    guard stream.isOpen else { return }
    nghttp2_session_set_stream_user_data(handle, stream.id, nil)
    if stream.unconsumed > 0, !transportLost {
      nghttp2_session_consume_connection(handle, stream.unconsumed)
    }
    endedStreams.append(stream)
    detach(stream)
    if streamCount == 0 { lastStreamEnd = loop.now.monotonic }
    stream.receiveClosed(error, transportLost: transportLost)
  }

  public override func open(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) -> Bool {
    guard isUsable else { return false }
    let pointer = Unmanaged.passUnretained(stream).toOpaque()
    var provider = nghttp2_data_provider()
    provider.source.ptr = pointer
    provider.read_callback = readCallback
    let id = withUnsafePointer(to: provider) {
      nghttp2_submit_request(handle, nil, fields.fields, fields.count, end ? nil : $0, pointer)
    }
    guard id > 0 else { return false }
    stream.noteRequestSent(end: end)
    add(stream, id: id)
    socket.markDirty()
    return true
  }

  public override func submitContinue(_ stream: HttpStream) {
    let fields = HeaderBlock([(":status", "100")])
    nghttp2_submit_headers(handle, 0, stream.id, nil, fields.fields, fields.count, nil)
    socket.markDirty()
  }

  public override func submitResponse(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) {
    var provider = nghttp2_data_provider()
    provider.source.ptr = Unmanaged.passUnretained(stream).toOpaque()
    provider.read_callback = readCallback
    _ = withUnsafePointer(to: provider) {
      nghttp2_submit_response(handle, stream.id, fields.fields, fields.count, end ? nil : $0)
    }
    socket.markDirty()
  }

  public override func resume(_ stream: HttpStream) {
    nghttp2_session_resume_data(handle, stream.id)
    markDirty()
  }

  public override func consume(_ count: Int, of stream: HttpStream) {
    nghttp2_session_consume(handle, stream.id, count)
    // Inside `receiveData` this is the second of two looks; outside it is the only one.
    if nghttp2_session_want_write(handle) != 0 { markDirty() }
  }

  public override func reset(_ stream: HttpStream, _ error: StreamError) {
    nghttp2_submit_rst_stream(handle, 0, stream.id, error.code)
    markDirty()
  }

  public override func hasSentEnd(_ stream: HttpStream) -> Bool {
    nghttp2_session_get_stream_local_close(handle, stream.id) == 1
  }

  private func markDirty() {
    dirt.unsafelyUnwrapped._withUnsafeGuaranteedRef { $0.markDirty() }
  }

  // MARK: bytes

  func receiveOpened() {
    if socket.isSecure, socket.applicationProtocol != "h2" {
      closeCause = .noSharedProtocol
      socket.close("the peer does not speak HTTP/2 (no h2 in ALPN)")
      return
    }
    awaitPreface()
    socket.markDirty()
  }

  private func awaitPreface() {
    timer = loop.schedule(after: settings.headTimeout) { [unowned self] in
      if socket.probePath() != .doubtful { return awaitPreface() }
      TransportCounts.shared.headTimeouts.increment()
      socket.close(isServer ? "no HTTP/2 preface in time" : "the peer does not answer in HTTP/2")
    }
  }

  func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    if refusal != nil { return }
    if isServer, prefaceSeen < 24, !checkPreface(bytes) {
      refuseGarbage(bytes)
      return
    }
    if !isServer, !hasHeardServer {
      hasHeardServer = true
      if let reason = ServerGreeting.objection(to: bytes) {
        closeCause = ServerGreeting.isTlsAlert(bytes) ? .tlsFailed : .noSharedProtocol
        return socket.close(reason)
      }
    }
    isReceiving = true
    let n = nghttp2_session_mem_recv(
      handle, bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count)
    isReceiving = false
    if !owing.isEmpty { flushWindows() }
    if !endedStreams.isEmpty { endedStreams.removeAll(keepingCapacity: endedStreams.count < 64) }
    if n < 0 {
      TransportCounts.shared.protocolErrors.increment()
      socket.close("HTTP/2: \(String(cString: nghttp2_strerror(Int32(n))))")
      return
    }
    // Window updates, answers to PING and SETTINGS wait in nghttp2.
    if nghttp2_session_want_write(handle) != 0 {
      socket.markDirty()
    } else if nghttp2_session_want_read(handle) == 0 {
      socket.markDirty()
    }
  }

  private func flushWindows() {
    for stream in owing {
      let n = stream.consumable
      stream.consumable = 0
      stream.consume(n)
    }
    owing.removeAll(keepingCapacity: owing.count < 64)
  }

  private func checkPreface(_ bytes: UnsafeRawBufferPointer) -> Bool {
    for byte in bytes {
      if prefaceSeen == 24 { return true }
      if byte != Http2Session.clientMagic.utf8Start[prefaceSeen] { return false }
      prefaceSeen += 1
    }
    return true
  }

  /// Ends a connection that does not speak HTTP/2. A client that looks like HTTP/1 is told so, any other is cut.
  private func refuseGarbage(_ bytes: UnsafeRawBufferPointer) {
    TransportCounts.shared.protocolErrors.increment()
    refusal = "not HTTP/2"
    owner.receiveBreach(self, "this port speaks HTTP/2, the client does not")
    guard let first = bytes.first, (0x41...0x5a).contains(first), prefaceSeen == 0 else {
      socket.close("not HTTP/2")
      return
    }
    let text = "{\"error\":\"\(ReleasedTexts.grpcPort)\",\"code\":\"bad_request\"}"
    socket.output.append(
      utf8: "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\ncontent-length: "
        + "\(text.utf8.count)\r\n\(FaultReason.field): \(FaultReason.grpcPort.rawValue)\r\n"
        + "connection: close\r\n\r\n\(text)")
    socket.closeWhenSent()
  }

  func fill() {
    // A server says nothing before it knows that the client speaks HTTP/2.
    if refusal != nil || (isServer && prefaceSeen < 24) { return }
    let limit: Int = socket.outputLimit
    quantum = socket.isSlow ? min(limit, Self.frameBytes) : nil
    // A stream without a turn might never leave the connection idle.
    if quantum == nil { _ = beginRound() }
    while socket.output.count < limit {
      var bytes: UnsafePointer<UInt8>?
      let n = nghttp2_session_mem_send(handle, &bytes)
      if n < 0 {
        socket.close("HTTP/2: \(String(cString: nghttp2_strerror(Int32(n))))")
        return
      }
      if n == 0, socket.output.count >= limit || !beginRound() { return }
      socket.output.append(UnsafeRawBufferPointer(start: bytes, count: n))
    }
  }

  /// Returns the most bytes of a stream's next frame; 0: the stream waits for a later round.
  @inline(__always) func admittedBytes(of stream: HttpStream) -> Int {
    guard let quantum else { return .max }
    return turns.admit(stream, quantum: quantum) ? quantum : 0
  }

  /// False: no stream waits for its turn.
  private func beginRound() -> Bool {
    let resumed: [HttpStream] = turns.nextRound(quantum: quantum ?? .max)
    for stream in resumed where stream.session === self {
      nghttp2_session_resume_data(handle, stream.id)
    }
    return !resumed.isEmpty
  }

  func receiveFlushed() {
    if !endedStreams.isEmpty { endedStreams.removeAll(keepingCapacity: endedStreams.count < 64) }
    reportDrained()
  }

  var isFinished: Bool {
    refusal == nil && nghttp2_session_want_read(handle) == 0
      && nghttp2_session_want_write(handle) == 0
  }

  func receiveClosed(_ reason: String) {
    if isOver { return }
    isOver = true
    let isUnanswered = !isServer && !isReady && socket.isEndedByPeer
    let reason = isUnanswered ? ServerGreeting.earlyEnd(isSecure: socket.isSecure) : reason
    closeReason = reason
    if closeCause == nil, !isServer {
      closeCause = isUnanswered && !socket.isSecure ? .tlsFailed : socket.tlsFailure
    }
    loop.cancel(timer)
    while let stream = firstStream { end(stream, .cancel, transportLost: true) }
    drainedStreams.removeAll()
    owner.receiveClosed(self, reason: reason)
  }

  // MARK: keepalive

  /// The peer's SETTINGS have come.
  func becameReady() {
    if isReady { return }
    isReady = true
    lastStreamEnd = loop.now.monotonic
    loop.cancel(timer)
    check(after: settings.keepalive)
    owner.receiveReady(self)
  }

  func receivePong() { keepalive.receivePong() }

  private func check(after: Interval) {
    timer = loop.schedule(after: after) { [unowned self] in checkLife() }
  }

  private func checkLife() {
    let now = loop.now.monotonic
    if streamCount == 0, let idle = owner.idleTimeout(of: self), now - lastStreamEnd >= idle {
      terminate(.none)
      return
    }
    switch keepalive.check(self, on: socket) {
    case .wait(let pause): check(after: pause)
    case .ping:
      nghttp2_submit_ping(handle, 0, nil)
      socket.markDirty()
      check(after: settings.keepaliveTimeout)
    case .close(let reason): socket.close(reason)
    }
  }

  // MARK: ending

  public override func close(_ reason: String) { connection?.close(reason) }

  public override func drain() {
    if isDraining || isOver { return }
    isDraining = true
    if isServer {
      // First the notice, then, when streams on their way have arrived, the last id (RFC 9113 6.8).
      nghttp2_submit_shutdown_notice(handle)
      loop.schedule(after: .milliseconds(200)) { [weak self] in
        guard let self, !isOver else { return }
        terminateAfterStreams()
      }
    } else {
      terminateAfterStreams()
    }
    socket.markDirty()
  }

  /// Drains without failing a request. A client delays its GOAWAY, which would overtake the requests that it has just begun.
  func retire() {
    if isServer { return drain() }
    isLeft = true
    loop.schedule(after: .seconds(1)) { [weak self] in self?.drain() }
  }

  private func terminateAfterStreams() {
    let last = nghttp2_session_get_last_proc_stream_id(handle)
    nghttp2_submit_goaway(handle, 0, last, 0, nil, 0)
    socket.markDirty()
  }

  func receiveGoaway() { isLeft = true }

  /// GOAWAY now, close when it has left.
  public func terminate(_ error: StreamError) {
    if isOver { return }
    isDraining = true
    nghttp2_session_terminate_session(handle, error.code)
    socket.markDirty()
  }

  /// GOAWAY with an error has left.
  func receiveBreach(_ error: UInt32) {
    TransportCounts.shared.protocolErrors.increment()
    let name = String(cString: nghttp2_http2_strerror(error))
    owner.receiveBreach(self, "HTTP/2 was broken: \(name)")
  }

  /// Cuts the connection of a peer that floods this node.
  func cut(_ why: String) {
    TransportCounts.shared.floods.increment()
    owner.receiveBreach(self, "a flood of \(why)")
    terminate(.enhanceYourCalm)
  }
}
