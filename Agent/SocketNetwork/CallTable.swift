internal import AgentBase
internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import WebSocket
internal import WebSocketWire

/// The gRPC calls of a client's WebSocket (docs/specification/websocket.md). The table and a call hold each other until the
/// call is over.
final class CallTable {
  /// Whether the socket takes new calls.
  private(set) var isUsable: Bool = true
  private(set) var lastEnd: Instant = .zero
  /// A call's queue has passed its bound.
  var isClogged: Bool = false
  private let socket: ByteSocket
  /// At most `Limits.streamsPerConnection`.
  private var started: [UInt32: SocketCall] = [:]
  /// The calls without an id, the oldest first. The program's open operations bound their number.
  private var waiting: [SocketCall] = []
  /// The calls that may have something to write. They take turns.
  private var ready = Fifo<SocketCall>()
  /// The resets and the credit of this turn, which go ahead of data.
  private var urgent = Fifo<CallEnvelope>()
  private var lastID: UInt32 = 0
  private var window = FlowWindow(credit: EnvelopeLimits.socketWindowBytes)

  init(on socket: ByteSocket) { self.socket = socket }

  var isEmpty: Bool { started.isEmpty && waiting.isEmpty }

  // MARK: requests of calls

  func open(_ headers: [UInt8], _ receiver: any RpcReceiver) -> SocketCall {
    let call = SocketCall(headers, receiver, in: self)
    waiting.append(call)
    // The next call takes a new socket long before the ids run out.
    if lastID > Int32.max { isUsable = false }
    socket.flushSoon()
    return call
  }

  func schedule(_ call: SocketCall) {
    guard call.id > 0, !exchange(&call.isScheduled, with: true) else { return }
    ready.append(call)
    socket.flushSoon()
  }

  func send(_ envelope: CallEnvelope) {
    urgent.append(envelope)
    socket.flushSoon()
  }

  func remove(_ call: SocketCall) {
    if call.id == 0 { waiting.removeAll { $0 === call } } else { started[call.id] = nil }
    lastEnd = socket.loop.now.monotonic
    // A waiting call can start, or a socket that is left can close.
    if !waiting.isEmpty || !isUsable { socket.flushSoon() }
  }

  // MARK: output

  /// Gives the next call its turn to write. Returns the bytes of its data; nil if no call wants a turn.
  func writeNext(with writer: inout FrameWriter) -> Int? {
    while let envelope = urgent.pop() { writer.write(envelope, to: &socket.output) }
    guard let call = startNext() ?? ready.pop() else { return nil }
    let count: Int = call.write(atMost: window.credit, with: &writer, to: &socket.output)
    window.credit -= count
    call.isScheduled = count > 0 && call.hasData
    if call.isScheduled { ready.append(call) }
    return count
  }

  private func startNext() -> SocketCall? {
    guard !waiting.isEmpty, started.count < Limits.streamsPerConnection else { return nil }
    let call: SocketCall = waiting.removeFirst()
    lastID += 1
    call.id = lastID
    started[lastID] = call
    return call
  }

  // MARK: input

  /// Takes a whole WebSocket message.
  func receive(_ message: UnsafeRawBufferPointer) throws(WebSocketFault) {
    let bytes: UnsafeBufferPointer<UInt8> = message.assumingMemoryBound(to: UInt8.self)
    guard let envelope = CallEnvelope(bytes.span) else { throw .badEnvelope }
    let body = UnsafeRawBufferPointer(rebasing: message[envelope.byteCount...])
    switch (envelope.kind, started[envelope.call]) {
    case (.data, let call?): try call.receiveData(body)
    case (.headers, _?): _ = try Self.fields(in: body)
    case (.end, let call?): call.receiveTrailers(try Self.fields(in: body))
    case (.reset, let call?): call.end(RpcEnd(CallEnding(reset: StreamError(envelope.number))))
    case (.window, let call?): call.receiveCredit(envelope.number)
    case (.window, nil) where envelope.call == 0:
      if window.credit == 0 { for call in calls(after: 0) where call.hasData { schedule(call) } }
      window.grant(envelope.number)
    case (.goaway, _): leave(after: envelope.call, RpcEnd(CallEnding(reset: .refusedStream)))
    default: break
    }
  }

  private static func fields(in body: UnsafeRawBufferPointer) throws(WebSocketFault)
    -> [(name: String, value: String)]
  {
    let bytes: UnsafeBufferPointer<UInt8> = body.assumingMemoryBound(to: UInt8.self)
    guard let places = EnvelopeFields.parse(bytes.span) else { throw .badField }
    return places.prefix(Limits.headerFields).map { name, value in
      (String(decoding: bytes[name], as: UTF8.self), String(decoding: bytes[value], as: UTF8.self))
    }
  }

  private func calls(after id: UInt32) -> [SocketCall] {
    started.keys.filter { $0 > id }.sorted().compactMap { started[$0] }
  }

  /// Takes no more calls, and ends all but those up to this id.
  func leave(after id: UInt32, _ end: RpcEnd) {
    isUsable = false
    socket.flushSoon()
    for call in calls(after: id) + exchange(&waiting, with: []) { call.end(end) }
  }
}
