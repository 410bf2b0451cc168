internal import AgentBase
internal import Base
internal import Http
internal import Loop
internal import RelayAccess
internal import WebSocket
internal import WebSocketWire

/// Speaks RFC 6455 on a socket: the handshake, frames, pings and closing. It passes messages to its calls.
final class WebSocketClient: SocketUser {
  /// A host does not say when its bytes have left, so on a slow link a ping may wait long behind data. A ping after every so
  /// many bytes makes the node show that they arrive.
  private static let bytesBetweenPings: Int = 32 << 10

  let calls: CallTable
  private let socket: ByteSocket
  private let timeouts: ConnectionTimeouts
  /// nil once the node has accepted the upgrade.
  private var handshake: ClientHandshake?
  private var refusalStatus: Int?
  private var reader = FrameReader(expectsMask: false, messageBytes: EnvelopeLimits.messageBytes)
  private var writer = FrameWriter(masks: true)
  private var keepalive = Keepalive()
  private var lastRead: Instant = .zero
  private var timer = Cancellation()
  private var bytesSincePing: Int = 0
  /// The pings between data. They cover a socket's whole credit, and take a tenth of what a node allows.
  private var pings = Allowance(burst: 128, perSecond: Limits.resetsPerSecond / 10)

  init(on socket: ByteSocket, _ timeouts: ConnectionTimeouts) {
    let address: WebAddress = socket.route.address
    self.socket = socket
    self.timeouts = timeouts
    calls = CallTable(on: socket)
    handshake = ClientHandshake(
      authority: address.authority, path: ClientHandshake.path(under: address.target))
    socket.start(for: self)
  }

  private var now: Instant { socket.loop.now.monotonic }

  // MARK: opening

  func receiveOpened() {
    socket.output.append(utf8: handshake?.request ?? "")
    timer = socket.loop.schedule(after: min(Limits.connectTimeout, timeouts.silence)) { [socket] in
      socket.close(SocketEnd(text: ClientHandshake.silence))
    }
  }

  private func receiveAnswer(_ input: inout UnsafeRawBufferPointer) {
    do throws(ClientHandshake.Refusal) {
      guard try handshake?.receive(&input) == true else { return }
    } catch {
      refusalStatus = error.status
      return socket.close(SocketEnd(text: error.text, reason: error.cause))
    }
    handshake = nil
    checkLife(after: timeouts.silence)
    socket.flushSoon()
  }

  // MARK: frames

  func receive(_ bytes: UnsafeRawBufferPointer) {
    var input: UnsafeRawBufferPointer = bytes
    lastRead = now
    keepalive.receivePong()
    if handshake != nil { receiveAnswer(&input) }
    do throws(WebSocketFault) {
      while !socket.isClosed, let (opcode, payload) = try reader.next(&input) {
        switch opcode {
        case .ping: send(.pong, Array(payload))
        case .pong: break
        case .close:
          let reason: String = try WebSocketFault.reason(ofClose: payload)
          close(WebSocketFault("", code: .normal), reporting: reason)
        case .binary, .text, .continuation: try calls.receive(payload)
        }
      }
    } catch {
      close(error)
    }
  }

  private func send(_ opcode: FrameOpcode, _ payload: [UInt8]) {
    writer.write(opcode, payload, to: &socket.output)
    socket.flushSoon()
  }

  func fill() {
    guard handshake == nil else { return }
    if calls.isClogged {
      return close(WebSocketFault("the node gives no credit", code: .policyViolation))
    }
    while let count = calls.writeNext(with: &writer) {
      bytesSincePing += count
      if bytesSincePing < Self.bytesBetweenPings { continue }
      bytesSincePing = 0
      if pings.take(now) { writer.write(.ping, [], to: &socket.output) }
    }
    if !calls.isUsable, calls.isEmpty { close(WebSocketFault("finished", code: .normal)) }
  }

  // MARK: keepalive

  private func checkLife(after pause: Interval) {
    timer.cancel()
    timer = socket.loop.schedule(after: pause) { [self] in checkLife() }
  }

  private func checkLife() {
    if let idle = timeouts.idle, calls.isEmpty, now - calls.lastEnd >= idle {
      return close(WebSocketFault("finished", code: .normal))
    }
    // The memory of a large message is not kept for ever.
    if socket.output.isEmpty { socket.output = OutputBuffer() }
    let wait: Interval = timeouts.silence
    switch keepalive.check(at: now, lastRead: lastRead, silence: wait, timeout: wait, recheck: wait)
    {
    case .wait(let pause): checkLife(after: pause)
    case .ping:
      send(.ping, [])
      checkLife(after: wait)
    case .close(let reason): socket.close(SocketEnd(text: reason))
    }
  }

  // MARK: closing

  private func close(_ fault: WebSocketFault, reporting reason: String? = nil) {
    writer.write(.close, fault.closePayload, to: &socket.output)
    socket.close(SocketEnd(text: reason ?? "WebSocket: \(fault.reason)"))
  }

  func receiveClosed(_ end: SocketEnd) {
    timer.cancelAndClear()
    var ending = RpcEnd(.unavailable, end.text, reason: end.reason)
    if handshake != nil, end.cause != .other {
      let isSecure: Bool = socket.route.address.isSecure
      ending.message = ServerGreeting.earlyEnd(isSecure: isSecure, version: "HTTP/1.1")
      if !isSecure { ending.reason = .tlsFailed }
    }
    calls.leave(after: 0, ending.with(httpStatus: refusalStatus))
  }
}
