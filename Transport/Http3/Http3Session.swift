internal import Base
internal import Http
internal import Loop
internal import Quic

/// An HTTP/3 session (RFC 9114), server or client, over one QUIC connection: its output and its life cycle.
///
/// nghttp3 does only QPACK. The frames are read and written here, so that a malformed request costs its stream and not the
/// connection. There is no server push and there are no priorities.
final class Http3Session: HttpSession {
  /// nil while a client's addresses race, and once the session is over.
  private(set) var quic: QuicConnection?
  var race: AddressRace?
  private unowned let home: EventLoop
  /// The address that the handshake validated. Rights that depend on an address do not follow a migration.
  private var firstPeer: PeerAddress
  /// Serves the requests that are no gRPC calls.
  var web: HttpServer?
  var controls: ControlStreams
  private(set) var controlID: Int64?
  var exchanges: [Int64: Exchange] = [:]
  /// A client's requests without a QUIC stream, oldest first.
  private(set) var waiting: ArraySlice<Exchange> = []
  /// Exchanges with output, in turn.
  private var scheduled: ArraySlice<Exchange> = []
  /// Exchanges whose streams hear of their closing after the flush.
  private var concluded: [Exchange] = []
  /// The id after the highest request that a server has accepted.
  var nextRequestID: Int64 = 0
  /// The final GOAWAY is queued: requests from `nextRequestID` on are rejected.
  private(set) var isClosing = false

  init(
    _ quic: QuicConnection, on loop: EventLoop, isServer: Bool, owner: HttpOwner,
    settings: HttpSettings
  ) {
    self.quic = quic
    home = loop
    firstPeer = quic.peer
    controls = ControlStreams(isServer: isServer)
    super.init(isServer: isServer, owner: owner, settings: settings)
  }

  /// Makes a client's session, whose requests wait until it adopts a connection.
  init(dialling endpoint: Endpoint, on loop: EventLoop, owner: HttpOwner, settings: HttpSettings) {
    home = loop
    firstPeer = PeerAddress(kind: .remote, text: endpoint.description)
    controls = ControlStreams(isServer: false)
    super.init(isServer: false, owner: owner, settings: settings)
  }

  func adopt(_ connection: QuicConnection) {
    quic = connection
    firstPeer = connection.peer
    race = nil
    connection.markDirty()
  }

  override var loop: EventLoop { home }
  override var peer: PeerAddress { firstPeer }
  override var isSecure: Bool { true }

  /// Opens the control stream after the handshake.
  func start() throws(Http3Fault) {
    guard let quic, quic.isOpen else { return }
    guard let id = try? quic.openStream(oneWay: true) else { throw .streamCreationError }
    controlID = id
    send(ControlStreams.opening, on: id)
    updateKeepalive()
  }

  /// A server keeps a connection alive only while the connection has streams.
  private func updateKeepalive() { if isServer { quic?.setKeepalive(streamCount > 0) } }

  // MARK: streams

  func attach(_ stream: HttpStream, to exchange: Exchange) {
    exchange.stream = stream
    stream.transportState = exchange
    attach(stream)
    updateKeepalive()
  }

  override func open(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) -> Bool {
    guard isUsable, waiting.count < Limits.http3WaitingRequests else { return false }
    let exchange = Exchange(id: -1, isServer: false)
    exchange.request = fields
    stream.noteRequestSent(end: end)
    attach(stream, to: exchange)
    waiting.append(exchange)
    quic?.markDirty()
    return true
  }

  override func submitResponse(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) {
    if end { stream.discardQueue() }
    send(fields, on: stream.exchange.id)
    schedule(stream.exchange)
  }

  override func submitContinue(_ stream: HttpStream) {
    send(HeaderBlock([(":status", "100")]), on: stream.exchange.id)
  }

  override func resume(_ stream: HttpStream) { schedule(stream.exchange) }

  override func consume(_ count: Int, of stream: HttpStream) {
    quic?.consume(count, of: stream.exchange.id)
  }

  override func reset(_ stream: HttpStream, _ error: StreamError) {
    abort(stream.exchange, Http3Fault(error))
  }

  override func hasSentEnd(_ stream: HttpStream) -> Bool { stream.exchange.hasSentEnd }

  /// Resets an exchange in both directions. Its stream hears `error`, by default the equivalent of `fault`.
  func abort(_ exchange: Exchange, _ fault: Http3Fault, as error: StreamError? = nil) {
    guard exchange.outcome == nil else { return }
    if exchange.id < 0 { waiting.removeAll { $0 === exchange } }
    quic?.reset(exchange.id, code: fault.rawValue)
    conclude(exchange, error ?? fault.streamError)
  }

  func conclude(_ exchange: Exchange, _ outcome: StreamError) {
    guard exchange.outcome == nil else { return }
    exchange.outcome = outcome
    concluded.append(exchange)
    quic?.markDirty()
  }

  /// Returns an exchange's bytes to the connection's window and closes its stream.
  private func release(_ exchange: Exchange) {
    quic?.consume(exchange.overhead + (exchange.stream?.unconsumed ?? 0), of: exchange.id)
    exchange.overhead = 0
    exchange.reader = MessageReader(isRequest: isServer)
    guard let stream = exchange.stream else { return }
    let isLost = exchange.outcome == nil
    let outcome = exchange.outcome ?? .cancel
    exchange.outcome = outcome
    exchange.stream = nil
    stream.transportState = nil
    detach(stream)
    updateKeepalive()
    stream.receiveClosed(outcome, transportLost: isLost)
  }

  // MARK: output

  private func send(_ bytes: [UInt8], on id: Int64) {
    bytes.withUnsafeBytes { quic?.append($0, to: id) }
  }

  private func send(_ fields: HeaderBlock, on id: Int64) {
    send(FrameType.headers.frame(Qpack.encode(fields)), on: id)
  }

  /// Sends an empty frame of a reserved type (RFC 9114 section 7.2.8), which QUIC repeats until the server has it.
  func announceAddress() {
    if let controlID, quic?.unsentBytes(of: controlID) == 0 { send([0x21, 0], on: controlID) }
  }

  func schedule(_ exchange: Exchange) {
    if exchange.isScheduled { return }
    exchange.isScheduled = true
    scheduled.append(exchange)
    quic?.markDirty()
  }

  /// Hands about one frame's worth of output to QUIC. The rest stays in the streams' queues, where their owners bound it.
  func fill() {
    guard let quic else { return }
    while let exchange = waiting.first, quic.canOpenStream, let id = try? quic.openStream() {
      waiting.removeFirst()
      exchange.id = id
      exchanges[id] = exchange
      if let fields = exchange.request.take() { send(fields, on: id) }
      schedule(exchange)
    }
    var bytes = 0
    while bytes < Limits.http3FrameBytes, let exchange = scheduled.popFirst() {
      exchange.isScheduled = false
      guard exchange.outcome == nil, !exchange.hasSentEnd, let stream = exchange.stream,
        stream.hasSentHeaders
      else { continue }
      let count = sendData(of: stream, on: exchange.id, quic)
      bytes += count
      if stream.queuedBytes == 0, stream.isEnding {
        sendEnd(of: stream, exchange, quic)
      } else if stream.queuedBytes > 0, count > 0 {
        schedule(exchange)
      } else {
        stream.isDeferred = true
      }
    }
  }

  /// Sends one DATA frame and returns the length of its payload.
  private func sendData(of stream: HttpStream, on id: Int64, _ quic: QuicConnection) -> Int {
    let count = quic.space(for: min(stream.queuedBytes, Limits.http3FrameBytes), on: id)
    if count == 0 { return 0 }
    // The length always takes the two-byte form.
    let head = (UInt8(FrameType.data.rawValue), UInt8(0x40 | count >> 8), UInt8(count & 0xFF))
    withUnsafeBytes(of: head) { head in
      quic.append(head, count: count, to: id) { take($1, of: stream, into: $0) }
    }
    return count
  }

  private func sendEnd(of stream: HttpStream, _ exchange: Exchange, _ quic: QuicConnection) {
    if let trailers = stream.outgoingTrailers { send(trailers, on: exchange.id) }
    quic.finish(exchange.id)
    exchange.hasSentEnd = true
    // The response is complete, so a client that still sends is asked to stop (RFC 9114 section 4.1).
    if isServer { quic.stopReading(exchange.id, code: Http3Fault.noError.rawValue) }
    if isServer || stream.isRemoteEnded { conclude(exchange, .none) }
  }

  func receiveFlushed() {
    guard let quic else { return }
    reportDrained()
    while let exchange = concluded.popLast() { release(exchange) }
    guard streamCount == 0 else { return }
    if isServer {
      // CONNECTION_CLOSE ends retransmission, so it waits until all responses are acknowledged.
      if isClosing, exchanges.isEmpty, controlID.map(quic.unsentBytes) == 0 { close("finished") }
    } else if !isUsable {
      close("finished")
    }
  }

  // MARK: ending

  override func drain() {
    if isDraining || isOver { return }
    isDraining = true
    quic?.markDirty()
    guard isServer, let controlID else { return }
    // First the notice, then, when requests on their way have arrived, the last id (RFC 9114 section 5.2).
    send(FrameType.goaway.frame(varint(1 << 62 - 4)), on: controlID)
    loop.schedule(after: .milliseconds(200)) { [weak self] in
      guard let self else { return }
      isClosing = true
      send(FrameType.goaway.frame(varint(UInt64(nextRequestID))), on: controlID)
    }
  }

  override func close(_ reason: String) { close(reason, .noError) }

  func close(_ reason: String, _ fault: Http3Fault) {
    if isOver { return }
    isOver = true
    race.take()?.end()
    quic.take()?.close(reason, code: fault.rawValue)
    closeReason = reason
    for exchange in concluded + exchanges.values + waiting { release(exchange) }
    concluded = []
    exchanges = [:]
    waiting = []
    scheduled = []
    owner.receiveClosed(self, reason: reason)
  }
}
