internal import Base
internal import CLibssl
internal import Http
internal import Loop
internal import WebSocketWire

/// The gRPC calls of one WebSocket, server or client (docs/specification/websocket.md).
final class WebSocketSession: HttpSession {
  /// Kept alive by the connection; valid until the session is over.
  unowned(unsafe) var driver: WebSocketDriver!
  /// The calls that have started, at most `settings.maximumStreams`.
  private var calls: [UInt32: CarriedCall] = [:]
  /// A client's calls that have not started, oldest first.
  private var waiting: [CarriedCall] = []
  /// The calls that may have something to write. They take turns.
  private var ready: [CarriedCall] = []
  /// The id of the latest call that has started.
  private var lastID: UInt32 = 0
  /// The socket's window, which limits only the client.
  private var window: FlowWindow
  /// The sum of `unconsumed` over all calls.
  private var heldBytes: Int = 0
  private var lastCallEnd: Instant = .zero

  override init(isServer: Bool, owner: HttpOwner, settings: HttpSettings) {
    window = FlowWindow(credit: isServer ? .max : EnvelopeLimits.socketWindowBytes)
    var settings: HttpSettings = settings
    settings.keepalive = min(settings.keepalive, WebSocketLimits.keepalive)
    super.init(isServer: isServer, owner: owner, settings: settings)
  }

  private var socket: Connection { driver.connection }
  override var connection: Connection? { driver.connection }
  override var loop: EventLoop { socket.loop }
  override var peer: PeerAddress { socket.peer }
  override var isSecure: Bool { socket.isSecure }

  // MARK: requests of streams

  override func open(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) -> Bool {
    let headers: [UInt8] = fields.envelopeBody
    guard isUsable, headers.count <= EnvelopeLimits.bodyBytes else { return false }
    let call: CarriedCall = CarriedCall(stream)
    call.headers = headers
    stream.noteRequestSent(end: end)
    attach(stream)
    waiting.append(call)
    // The next call takes a new socket long before the ids run out.
    if lastID > Int32.max { drain() }
    socket.markDirty()
    return true
  }

  override func submitResponse(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) {
    if end { stream.carried.refusal = fields } else { stream.carried.headers = fields.envelopeBody }
    resume(stream)
  }

  override func resume(_ stream: HttpStream) {
    schedule(stream.carried)
    socket.markDirty()
  }

  override func reset(_ stream: HttpStream, _ error: StreamError) {
    stream.carried.reset = error
    resume(stream)
  }

  override func hasSentEnd(_ stream: HttpStream) -> Bool { stream.carried.hasSentEnd }

  override func consume(_ count: Int, of stream: HttpStream) {
    release(count)
    guard let credit = stream.carried.window.consume(count) else { return }
    driver.send(CallEnvelope(.window, call: stream.carried.id, number: credit))
  }

  /// Returns received bytes to the socket's window.
  private func release(_ count: Int) {
    heldBytes -= count
    guard isServer, let credit = window.consume(count) else { return }
    driver.send(CallEnvelope(.window, call: 0, number: credit))
  }

  // MARK: output

  private func schedule(_ call: CarriedCall) {
    if !exchange(&call.isScheduled, with: true) { ready.append(call) }
  }

  /// Gives the next call its turn to write. Returns false if no call wants one.
  func writeNext() -> Bool {
    if !waiting.isEmpty, calls.count < settings.maximumStreams {
      let call: CarriedCall = waiting.removeFirst()
      if call.reset != nil { return true }
      lastID += 1
      call.id = lastID
      calls[lastID] = call
      write(call)
      return true
    }
    if ready.isEmpty { return false }
    let call: CarriedCall = ready.removeFirst()
    call.isScheduled = false
    write(call)
    return true
  }

  private func write(_ call: CarriedCall) {
    let stream: HttpStream = call.stream
    if let error = call.reset {
      if call.id > 0 { driver.write(CallEnvelope(.reset, call: call.id, number: error.code)) }
      return end(call, error)
    }
    guard call.id > 0, stream.hasSentHeaders, !call.hasSentEnd else { return }
    if let headers = call.headers.take() { write(.headers, headers, of: call) }
    let count: Int = min(
      stream.queuedBytes, EnvelopeLimits.bodyBytes, call.window.credit, window.credit)
    if count > 0 {
      call.window.credit -= count
      window.credit -= count
      driver.write(CallEnvelope(.data, call: call.id), count: count) {
        take(count, of: stream, into: $0.baseAddress!)
      }
    }
    if stream.queuedBytes == 0, stream.isEnding {
      write(.end, (call.refusal ?? stream.outgoingTrailers)?.envelopeBody ?? [], of: call)
      call.hasSentEnd = true
      if isServer { end(call, .none) }
    } else if stream.queuedBytes > 0, count > 0 {
      schedule(call)
    } else {
      // A call without credit is deferred too: it may drop its queue and end.
      stream.isDeferred = true
    }
  }

  private func write(_ kind: CallEnvelope.Kind, _ fields: [UInt8], of call: CarriedCall) {
    driver.write(CallEnvelope(kind, call: call.id), count: fields.count) {
      $0.copyBytes(from: fields)
    }
  }

  // MARK: input

  /// Takes a whole WebSocket message, which lies in a buffer of the loop or of the frame reader.
  func receive(_ message: UnsafeRawBufferPointer) throws(WebSocketFault) {
    let bytes: UnsafeBufferPointer<UInt8> = message.assumingMemoryBound(to: UInt8.self)
    guard let envelope = CallEnvelope(bytes.span) else {
      throw .badEnvelope
    }
    let body: UnsafeRawBufferPointer = .init(rebasing: message[envelope.byteCount...])
    switch (envelope.kind, calls[envelope.call]) {
    case (.data, let call): try receiveData(body, for: call?.stream)
    case (.headers, _) where isServer: try accept(envelope.call, body)
    case (.headers, let call?): call.stream.deliverFields(try fields(body, for: call.stream))
    case (.end, let call?):
      if !isServer { call.stream.deliverFields(try fields(body, for: call.stream)) }
      call.stream.deliverEnd()
      if !isServer { end(call, .none) }
    case (.reset, let call?):
      try countOverhead("resets")
      end(call, StreamError(envelope.number))
    case (.window, let call?):
      call.window.grant(envelope.number)
      resume(call.stream)
    case (.window, nil) where envelope.call == 0:
      if window.credit == 0 { forEachStream { if $0.queuedBytes > 0 { resume($0) } } }
      window.grant(envelope.number)
    case (.goaway, _) where !isServer: receiveGoaway(after: envelope.call)
    case (.unknown, _), (.goaway, _): try countOverhead("unknown envelopes")
    default: break
    }
  }

  private func accept(_ id: UInt32, _ body: UnsafeRawBufferPointer) throws(WebSocketFault) {
    // The fields hold a credential, which must stay in no buffer.
    socket.readHeldSecrets = true
    defer { OPENSSL_cleanse(UnsafeMutableRawPointer(mutating: body.baseAddress), body.count) }
    guard id > lastID else {
      throw WebSocketFault("the ids of calls must increase, starting above 0")
    }
    if lastID == 0 { driver.startKeepalive() }
    lastID = id
    guard isUsable, calls.count < settings.maximumStreams else {
      try countOverhead("resets")
      return driver.send(CallEnvelope(.reset, call: id, number: StreamError.refusedStream.code))
    }
    let stream: HttpStream = owner.makeStream(on: self)
    var request: HeaderFields = try fields(body, for: stream)
    request.append(":method", "POST")
    request.append("content-type", "application/grpc")
    let call: CarriedCall = CarriedCall(stream)
    call.id = id
    calls[id] = call
    attach(stream)
    stream.deliverFields(request)
  }

  /// Decodes fields up to the limits of a header block, and marks the stream if there are more.
  private func fields(_ body: UnsafeRawBufferPointer, for stream: HttpStream) throws(WebSocketFault)
    -> HeaderFields
  {
    let bytes: UnsafeBufferPointer<UInt8> = body.assumingMemoryBound(to: UInt8.self)
    guard let places = EnvelopeFields.parse(bytes.span) else {
      throw .badField
    }
    var fields: HeaderFields = HeaderFields()
    for (name, value) in places {
      guard fields.hasFreeSpace(for: name.count + value.count) else {
        stream.headersTooLarge = true
        break
      }
      fields.append(
        UnsafeRawBufferPointer(rebasing: body[name]), UnsafeRawBufferPointer(rebasing: body[value]))
    }
    return fields
  }

  private func receiveData(_ body: UnsafeRawBufferPointer, for stream: HttpStream?)
    throws(WebSocketFault)
  {
    if body.isEmpty { try countOverhead("empty envelopes") }
    heldBytes += body.count
    guard let stream else { return release(body.count) }
    if stream.isRemoteEnded { throw WebSocketFault("data follows the end of a call") }
    guard stream.unconsumed + body.count <= EnvelopeLimits.callWindowBytes,
      !isServer || heldBytes <= EnvelopeLimits.socketWindowBytes
    else { throw .beyondCredit }
    stream.deliverData(body)
  }

  /// Counts a frame that advances no call. All such frames share the allowance of resets.
  func countOverhead(_ what: String) throws(WebSocketFault) {
    if !allowsReset() { throw WebSocketFault("a flood of \(what)", code: .policyViolation) }
  }

  // MARK: ending

  private func end(_ call: CarriedCall, _ error: StreamError) {
    let stream: HttpStream = call.stream
    guard stream.transportState.take() != nil else { return }
    calls[call.id] = nil
    if call.id == 0 { waiting.removeAll { $0 === call } }
    if call.isScheduled { ready.removeAll { $0 === call } }
    release(stream.unconsumed)
    detach(stream)
    lastCallEnd = loop.now.monotonic
    // A waiting call can start, or a draining socket can close.
    if !isOver, !waiting.isEmpty || !isUsable { socket.markDirty() }
    stream.receiveClosed(error, transportLost: isOver)
  }

  private func receiveGoaway(after last: UInt32) {
    isLeft = true
    socket.markDirty()
    waiting = []
    forEachStream { stream in
      guard stream.isOpen, stream.carried.id == 0 || stream.carried.id > last else { return }
      end(stream.carried, .refusedStream)
    }
  }

  func drainIfIdle() {
    let timeout: Interval? = isServer ? WebSocketLimits.idle : owner.idleTimeout(of: self)
    if streamCount == 0, let timeout, loop.now.monotonic - lastCallEnd >= timeout { drain() }
  }

  override func drain() {
    if isDraining || isOver { return }
    isDraining = true
    if isServer { driver.send(CallEnvelope(.goaway, call: lastID)) }
    socket.markDirty()
  }

  override func close(_ reason: String) { if !isOver { socket.close(reason) } }

  func receiveClosed(_ reason: String) {
    if isOver { return }
    isOver = true
    closeReason = reason
    waiting = []
    ready = []
    forEachStream { end($0.carried, .cancel) }
    owner.receiveClosed(self, reason: reason)
  }
}
