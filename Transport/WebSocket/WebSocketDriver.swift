internal import Base
internal import Http
internal import Loop
internal import Synchronization
internal import WebSocketWire

/// Speaks RFC 6455 on a connection: the handshake, frames, pings and closing. It passes messages to its session, and keeps the
/// session alive.
final class WebSocketDriver: ConnectionDriver {
  enum Phase {
    case asking(ClientHandshake)
    case accepting(answer: String)
    case open
    case closed
  }

  private let session: WebSocketSession
  private var phase: Phase
  private var reader: FrameReader
  private var writer: FrameWriter
  private var keepalive: Keepalive = Keepalive()
  private var timer: TimerID = .none

  init(_ session: WebSocketSession, _ phase: Phase) {
    self.session = session
    self.phase = phase
    reader = FrameReader(expectsMask: session.isServer, messageBytes: EnvelopeLimits.messageBytes)
    writer = FrameWriter(masks: !session.isServer)
    super.init()
    session.driver = self
  }

  var isOpen: Bool { if case .open = phase { true } else { false } }

  // MARK: opening

  override func receiveOpened() {
    switch phase {
    case .asking(let handshake): connection.output.append(utf8: handshake.request)
    case .accepting(let answer):
      connection.output.append(utf8: answer)
      phase = .open
    case .open, .closed: invariantFailure("a WebSocket opens once")
    }
    connection.markDirty()
    setTimer(session.settings.headTimeout) { [unowned self] in
      TransportCounts.shared.headTimeouts.increment()
      let reason: String =
        isOpen ? "no call in time" : ClientHandshake.silence
      close(WebSocketFault(reason, code: .policyViolation))
    }
  }

  private func receiveAnswer(_ input: inout UnsafeRawBufferPointer) {
    guard case .asking(var handshake) = exchange(&phase, with: .closed) else { return }
    do throws(ClientHandshake.Refusal) {
      phase = try handshake.receive(&input) ? .open : .asking(handshake)
    } catch {
      session.closeCause = error.cause
      session.refusalStatus = error.status
      connection.close(error.text)
    }
    guard isOpen else { return }
    connection.markDirty()
    startKeepalive()
    session.owner.receiveReady(session)
  }

  // MARK: frames

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    var input: UnsafeRawBufferPointer = bytes
    if !isOpen { receiveAnswer(&input) }
    do throws(WebSocketFault) {
      while isOpen, let (opcode, payload) = try reader.next(&input) {
        if opcode.isControl { try session.countOverhead("control frames") }
        switch opcode {
        case .ping: sendControl(.pong, Array(payload))
        case .pong: keepalive.receivePong()
        case .close: try receiveClose(payload)
        case .binary, .text, .continuation: try session.receive(payload)
        }
      }
      if isOpen, connection.output.count > WebSocketLimits.unsentBytes {
        throw WebSocketFault("a flood of frames whose answers are not read", code: .policyViolation)
      }
    } catch {
      switch error.code {
      case .policyViolation: TransportCounts.shared.floods.increment()
      case .tooLarge: TransportCounts.shared.tooLarge.increment()
      default: TransportCounts.shared.protocolErrors.increment()
      }
      session.owner.receiveBreach(session, "WebSocket: \(error.reason)")
      close(error)
    }
  }

  /// Appends an envelope whose `count` bytes of fields or data `fill` writes. Only while the session fills the output.
  func write(
    _ envelope: CallEnvelope, count: Int = 0,
    _ fill: (UnsafeMutableRawBufferPointer) -> Void = { _ in }
  ) {
    writer.write(envelope, count: count, to: &connection.output, fill)
  }

  /// Sends an envelope without fields or data, ahead of what calls have queued.
  func send(_ envelope: CallEnvelope) {
    guard isOpen else { return }
    write(envelope)
    connection.markDirty()
  }

  private func sendControl(_ opcode: FrameOpcode, _ payload: [UInt8]) {
    writer.write(opcode, payload, to: &connection.output)
    connection.markDirty()
  }

  override func fill() {
    while isOpen, connection.output.count < Limits.connectionQueueBytes, session.writeNext() {}
    // The session lasts until its last status has left, so that a draining server waits for that.
    if isOpen, !session.isUsable, session.streamCount == 0, connection.output.isEmpty {
      close(WebSocketFault("finished", code: .normal))
    }
  }

  override func receiveFlushed() { session.reportDrained() }

  // MARK: keepalive

  /// Ends the wait for the handshake's answer, or for a client's first call.
  func startKeepalive() { checkLife(after: session.settings.keepalive) }

  private func checkLife(after pause: Interval) {
    setTimer(pause) { [unowned self] in
      session.drainIfIdle()
      switch keepalive.check(session, on: connection) {
      case .wait(let pause): checkLife(after: pause)
      case .ping:
        sendControl(.ping, [])
        checkLife(after: session.settings.keepaliveTimeout)
      case .close(let reason): connection.close(reason)
      }
    }
  }

  private func setTimer(_ pause: Interval, _ work: @escaping () -> Void) {
    connection.loop.cancel(timer)
    timer = connection.loop.schedule(after: pause, work)
  }

  // MARK: closing

  private func receiveClose(_ payload: UnsafeRawBufferPointer) throws(WebSocketFault) {
    let reason: String = try WebSocketFault.reason(ofClose: payload)
    close(WebSocketFault("", code: .normal), reporting: reason)
  }

  /// Ends the session at once, and the connection when the close frame has left.
  private func close(_ fault: WebSocketFault, reporting reason: String? = nil) {
    guard isOpen else { return connection.close(fault.reason) }
    phase = .closed
    sendControl(.close, fault.closePayload)
    connection.closeWhenSent()
    setTimer(WebSocketLimits.closing) { [unowned self] in connection.close() }
    session.receiveClosed(reason ?? "WebSocket: \(fault.reason)")
  }

  override func receiveEnd() { connection.close(Connection.closedByPeer) }

  override func receiveClosed(_ reason: String) {
    connection.loop.cancel(timer)
    session.closeCause = session.closeCause ?? connection.tlsFailure
    guard case .asking = exchange(&phase, with: .closed), connection.isEndedByPeer else {
      return session.receiveClosed(reason)
    }
    if !connection.isSecure { session.closeCause = .tlsFailed }
    session.receiveClosed(
      ServerGreeting.earlyEnd(isSecure: connection.isSecure, version: "HTTP/1.1"))
  }
}
