public import Base
internal import CSys

/// One stream socket on its loop, with or without TLS, spoken over by a driver.
///
/// Idle it owns no buffer: reads go through the loop's buffer, and output memory is lent by the loop
/// for the length of a flush unless the socket takes no more.
public final class Connection: EventSource, @unchecked Sendable {
  private enum State { case connecting, handshaking, open, lingering, closed }
  private var state: State
  private var descriptor: Int32
  private let isTcp: Bool
  private let wire: Wire?
  private var driver: ConnectionDriver
  private var isWritable: Bool
  private var readPaused = false
  private var readPending = false
  /// The handshake failed: later bytes cannot be read as TLS.
  private var wireIsBroken = false
  /// An event told of the peer's end, or of an error: reading goes on until it comes to that.
  private var endIsNear = false
  /// Set by a driver whose bytes held request headers: the read buffer is wiped after this read, so that
  /// no credential stays in it.
  public var readHeldSecrets = false
  /// Set while bytes are received that hold a whole request: its answer will carry their acknowledgement.
  public var answerFollows = false
  /// True when bytes were sent since the last read of this turn.
  private var hasAnswered = false
  /// The loop will ask for an acknowledgement.
  private var willAcknowledge = false
  private var closesWhenSent = false
  /// The next step of the handshake waits for a later turn.
  private var isHandshakeDeferred: Bool = false
  /// The kernel probes the path every second, until bytes arrive.
  private var isProbingPath: Bool = false
  private var timer = TimerID.none
  /// Set while the connection waits for its socket.
  private var pendingDial: TcpDial?
  /// Set on an open connection between nodes.
  private var tuner: FlowTuner?
  /// Called once when the descriptor is given up.
  var onClosed: (() -> Void)?

  public private(set) var peer: PeerAddress
  /// Bytes on their way out. Drivers append in `fill`.
  public var output = OutputBuffer()
  /// When bytes last came in, and when the socket last took some.
  public private(set) var lastRead: Instant
  public private(set) var lastWrite: Instant
  /// When a full socket last took bytes again. Unlike a write, this proves that the peer acknowledges.
  public private(set) var lastDrain = Instant.zero
  /// The bytes that were read, and that the socket has taken.
  public private(set) var transferredBytes: Int = 0
  /// The bytes up to which a driver fills `output`. Between nodes, it follows the rate of the path.
  public private(set) var outputLimit: Int = Limits.connectionQueueBytes
  /// The path to another node was slower than about 40 Mbit/s when it was last saturated, or is long and has not been faster.
  public var isSlow: Bool { outputLimit < Limits.connectionQueueBytes }

  static let events = EPOLLIN.rawValue | EPOLLOUT.rawValue | EPOLLRDHUP.rawValue | EPOLLET.rawValue
  /// The reasons for an orderly end by the peer, and for a reset or another error of the socket.
  public static let closedByPeer = ConnectionText.closedByPeer
  public static let lost = ConnectionText.lost

  init(
    loop: EventLoop, descriptor: Int32, peer: PeerAddress, wire: Wire?, driver: ConnectionDriver,
    connecting: Bool
  ) {
    self.descriptor = descriptor
    self.peer = peer
    self.wire = wire
    self.driver = driver
    isTcp = peer.kind != .unix
    state = connecting ? .connecting : wire == nil ? .open : .handshaking
    isWritable = !connecting
    lastRead = loop.now.monotonic
    lastWrite = loop.now.monotonic
    super.init(loop: loop)
    driver.connection = self
    if descriptor >= 0 { wire?.attach(descriptor: descriptor, peer: peer) }
  }

  /// The socket's descriptor; negative before it has one, and once closed.
  var number: Int32 { descriptor }
  public var isOpen: Bool { state != .closed && state != .lingering }
  /// The protocol agreed by ALPN; nil in the clear.
  public var applicationProtocol: String? { wire?.applicationProtocol }
  public var isSecure: Bool { wire != nil }
  /// Why TLS failed, for a driver whose connection has closed.
  public var tlsFailure: FaultReason? { wire?.failureReason }
  /// The peer has closed or reset the connection, without a TLS alert.
  public private(set) var isEndedByPeer = false
  /// The common name of the peer's verified certificate. nil: it has shown none.
  public var peerName: String? { wire?.peerName }
  /// The node at the other end of a link, proved by its certificate; nil on other connections and before the
  /// handshake is done.
  public var peerNode: NodeIdentity? { wire?.peerNode }

  /// Registers with the loop. On its thread.
  func start() {
    guard loop.register(self, descriptor: descriptor, events: Self.events) else {
      finish("the kernel refused to watch the socket")
      return
    }
    if state != .open { armTimer() } else if startWatch() { driver.receiveOpened() }
    // Bytes may be there already; the first event of edge-triggered epoll tells.
  }

  /// Waits on the loop for the socket of a dial, which reports to `receive`.
  func start(after dial: TcpDial) {
    pendingDial = dial
    loop.hold(self)
  }

  func receive(_ outcome: TcpDial.Outcome) {
    pendingDial = nil
    switch outcome {
    case .failure(let error): finish(error.description)
    case .success(let socket):
      (descriptor, peer.kind) = socket
      wire?.attach(descriptor: descriptor, peer: peer)
      start()
    }
  }

  /// The reason for giving up now, which names the step that is under way; nil once the connection has opened.
  public var timeoutReason: String? {
    switch state {
    case .connecting: pendingDial?.timeoutReason ?? "connecting to \(peer): timed out"
    case .handshaking: ConnectionText.handshakeTimeout
    case .open, .lingering, .closed: nil
    }
  }

  /// Has the kernel notice within 30 s, not two minutes, that the path of a silent connection has died. For protocols without
  /// a ping of their own.
  public func probePathOften() { if isTcp { sys_probe_path(descriptor, 15, 5, 3) } }

  /// The state of the path to a node that does not answer, as TCP knows it.
  public enum PathState: Sendable {
    /// The node's host has acknowledged every byte, so its process is slow or stopped.
    case acknowledged
    /// Bytes are under way, and none is overdue.
    case sending
    /// The path may be dead, and a new connection would find it healed sooner than TCP's retransmissions.
    case doubtful
  }

  /// Tells a slow node from a dead path when an answer is overdue, and has the kernel watch the path until bytes arrive. Always
  /// `doubtful` if the peer is no node, and after `Limits.slowPeerTimeout`.
  public func probePath() -> PathState {
    guard isOpen, descriptor >= 0, wire?.isBetweenNodes == true,
      loop.now.monotonic - lastRead < Limits.slowPeerTimeout
    else { return .doubtful }
    let bytes: Int32 = sys_unacknowledged(descriptor)
    if bytes < 0 { return .doubtful }
    // With nothing to send, TCP would not notice a cut that begins later.
    if !exchange(&isProbingPath, with: true) { sys_probe_path(descriptor, 1, 1, 4) }
    return bytes == 0 ? .acknowledged : .sending
  }

  private func stopProbingPath() {
    isProbingPath = false
    sys_probe_path_rarely(descriptor)
  }

  /// Hands the connection to another driver, which gets the bytes that come next.
  public func replaceDriver(_ next: ConnectionDriver) {
    next.connection = self
    driver = next
  }

  /// Hands the socket to a new connection on `home`. Only from `receiveOpened`; the present driver hears no more.
  func move(to home: EventLoop, _ next: @escaping @Sendable () -> ConnectionDriver) {
    invariant(state == .open && output.isEmpty, "a connection moves before it is used")
    state = .closed
    wire?.watched?.remove(self)
    loop.forget(descriptor: descriptor)
    loop.unregister(self)
    home.post { [self] in
      // The wire is attached to the descriptor already.
      let moved = Connection(
        loop: home, descriptor: -1, peer: peer, wire: wire, driver: next(),
        connecting: false)
      moved.descriptor = descriptor
      moved.state = .open
      moved.tuner = tuner
      moved.onClosed = onClosed
      moved.start()
      moved.markDirty()
      // TLS may hold bytes that came with the handshake.
      home.addReader(moved)
    }
  }

  // MARK: trust

  /// Returns false after closing a connection whose peer has lost its trust during the handshake or a move.
  private func startWatch() -> Bool {
    wire?.watched?.insert(self)
    return verifyPeer()
  }

  private func verifyPeer() -> Bool {
    guard let why = wire?.verifyAgain() else { return true }
    finish("TLS: \(why)")
    return false
  }

  /// Acts on a change of trust.
  func review() {
    if state == .open, verifyPeer(), wire?.isOutdated == true { driver.receiveOutdated() }
  }

  // MARK: events

  public override func receiveReady(_ mask: UInt32) {
    if state == .closed { return }
    let ends = EPOLLRDHUP.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue
    if mask & ends != 0 { endIsNear = true }
    if state == .connecting {
      guard mask & (EPOLLOUT.rawValue | EPOLLERR.rawValue | EPOLLHUP.rawValue) != 0 else { return }
      let result = sys_connect_result(descriptor)
      if result != 0 {
        finish("connecting to \(peer): \(errorText(result))")
        return
      }
      isWritable = true
      state = wire == nil ? .open : .handshaking
      if state == .open { opened() }
    }
    if state == .handshaking {
      stepHandshake()
      return
    }
    if mask & EPOLLOUT.rawValue != 0, !isWritable {
      isWritable = true
      lastDrain = loop.now.monotonic
      markDirty()
    }
    if mask & (EPOLLIN.rawValue | ends) != 0 { readSome() }
  }

  public override func readOn() {
    readPending = false
    if exchange(&isHandshakeDeferred, with: false), state == .handshaking { return stepHandshake() }
    if state == .open || state == .lingering { readSome() }
  }

  private func opened() {
    if peerNode != nil { tuner = FlowTuner(descriptor, at: loop.now.monotonic) }
    loop.cancel(timer)
    driver.receiveOpened()
    markDirty()
  }

  private func stepHandshake() {
    guard let wire, !isHandshakeDeferred else { return }
    guard loop.handshakeNanoseconds > 0 else {
      isHandshakeDeferred = true
      return loop.addReader(self)
    }
    let began: Int64 = sys_monotonic_ns()
    let step: Wire.Step = wire.handshake()
    loop.handshakeNanoseconds -= sys_monotonic_ns() - began
    switch step {
    case .needsMoreIO: break
    case .done:
      guard startWatch() else { return }
      lastRead = loop.now.monotonic
      if isProbingPath { stopProbingPath() }
      state = .open
      isWritable = true
      opened()
      // The first bytes may have come in the same flight.
      if state == .open { readSome() }
    case .failed(let why):
      TransportCounts.shared.tlsFailures.increment()
      endRefused("TLS: \(why)")
    }
  }

  /// The handshake failed, and an alert tells the peer why. Closing at once would reset the connection if the
  /// peer has written more already, and lose the alert.
  private func endRefused(_ reason: String) {
    wireIsBroken = true
    sys_shutdown_write(descriptor)
    linger(reason)
  }

  private func armTimer() {
    timer = loop.schedule(after: .seconds(Int64(Limits.headTimeoutSeconds))) { [unowned self] in
      if probePath() != .doubtful { return armTimer() }
      TransportCounts.shared.headTimeouts.increment()
      finish(timeoutReason ?? "timed out")
    }
  }

  // MARK: reading

  private func readSome() {
    if readPaused, state == .open {
      readPending = true
      return
    }
    let buffer = loop.readBuffer
    // TLS gives a record at a time, at most 16 KiB.
    var budget = wire == nil ? 4 : 16
    while budget > 0 {
      let n = wireIsBroken ? readPlain(buffer) : wire?.read(into: buffer) ?? readPlain(buffer)
      if n > 0 {
        lastRead = loop.now.monotonic
        transferredBytes &+= n
        if isProbingPath { stopProbingPath() }
        if state == .open { driver.receiveBytes(UnsafeRawBufferPointer(rebasing: buffer[..<n])) }
        if readHeldSecrets {
          readHeldSecrets = false
          buffer[..<n].initializeMemory(as: UInt8.self, repeating: 0)
        }
        if state == .closed { return }
        if readPaused, state == .open {
          // Edge-triggered epoll does not tell again of bytes that may be left.
          readPending = true
          return
        }
        // A short read has emptied the socket; the next bytes make a new edge. An end that came
        // with these makes none.
        if wire?.isDrained ?? (n < buffer.count), !endIsNear { break }
        budget &-= 1
      } else if n == Wire.later {
        break
      } else {
        receiveReadEnd(n)
        return
      }
    }
    if answerFollows {
      answerFollows = false
    } else if isTcp, peerNode == nil {
      // Only a peer with Nagle's algorithm waits for acknowledgements, and nodes turn it off.
      hasAnswered = false
      if !willAcknowledge { loop.addAcknowledgement(self) }
      willAcknowledge = true
    }
    if budget == 0 { loop.addReader(self) }
    // TLS may have been waiting for these bytes to write.
    if wire != nil, !output.isEmpty {
      isWritable = true
      markDirty()
    }
  }

  /// Re-arms TCP_QUICKACK, so that no acknowledgement waits for the kernel's 40 ms. Not when an answer has carried
  /// it already: then it would only cost the next read a packet of its own.
  public override func acknowledge() {
    willAcknowledge = false
    if descriptor >= 0, !hasAnswered { sys_quickack(descriptor) }
  }

  private func readPlain(_ buffer: UnsafeMutableRawBufferPointer) -> Int {
    let n = sys_recv(descriptor, buffer.baseAddress, buffer.count)
    if n >= 0 { return n }
    return sys_is_again(n) != 0 ? Wire.later : Wire.broken
  }

  private func receiveReadEnd(_ n: Int) {
    isEndedByPeer = wire?.breakage == nil
    if n == 0, state == .open {
      driver.receiveEnd()
    } else {
      finish(n == 0 ? Self.closedByPeer : lossReason)
    }
  }

  /// Stops taking bytes, so that the peer's window fills.
  public func pauseReading() { readPaused = true }

  public func resumeReading() {
    guard readPaused else { return }
    readPaused = false
    if readPending {
      loop.addReader(self)
    }
  }

  // MARK: writing

  public override func flush() {
    guard state == .open else { return }
    if let tuner, let wire {
      outputLimit = min(
        tuner.update(at: loop.now.monotonic, for: wire), Limits.connectionQueueBytes)
    }
    output.borrow(from: &loop.spareOutput)
    var rounds = 0
    while isWritable {
      driver.fill()
      if state != .open { break }
      if output.isEmpty, !isPending { break }
      writeSome()
      if state != .open { break }
      rounds += 1
      if rounds == 4, isWritable {
        markDirty()
        break
      }
    }
    if !isWritable { tuner?.noteFullSocket() }
    if state == .open { driver.receiveFlushed() }
    if output.isEmpty {
      output.giveBack(to: &loop.spareOutput)
      if state == .open, !isPending, closesWhenSent || driver.isFinished { endGently() }
    }
  }

  /// True while TLS holds bytes that are not on the socket yet.
  private var isPending: Bool { wire?.isPending == true }

  private func writeSome() {
    let bytes = output.readable
    let n = wire?.write(bytes) ?? Wire.send(bytes, to: descriptor)
    if n > 0 || (n == 0 && bytes.isEmpty) {
      output.consume(n)
      tuner?.noteWritten(n)
      transferredBytes &+= n
      hasAnswered = true
      lastWrite = loop.now.monotonic
      if isPending || (wire == nil && n < bytes.count) { isWritable = false }
    } else if n == Wire.later {
      isWritable = false
    } else {
      isEndedByPeer = wire?.breakage == nil
      finish(lossReason)
    }
  }

  private var lossReason: String {
    guard let why = wire?.breakage else { return Self.lost }
    return "TLS: \(why)"
  }

  // MARK: ending

  /// Closes once the output has left; later bytes of the peer are thrown away.
  public func closeWhenSent() {
    closesWhenSent = true
    markDirty()
  }

  /// Everything is sent. Closing at once would reset the connection if the peer still writes, and lose
  /// the answer, so the write side is closed and the rest read away for a moment.
  private func endGently() {
    wire?.shutdown()
    sys_shutdown_write(descriptor)
    linger("finished")
  }

  /// Sends no more, and reads the peer's bytes away until it ends, for two seconds at most.
  private func linger(_ reason: String) {
    state = .lingering
    readPaused = false
    driver.receiveClosed(reason)
    loop.cancel(timer)
    timer = loop.schedule(after: .seconds(2)) { [unowned self] in finish("finished") }
    loop.addReader(self)
  }

  /// Closes at once.
  public func close(_ reason: String = "closed") { finish(reason) }

  private func finish(_ reason: String) {
    if state == .closed { return }
    let wasNotified = state == .lingering
    state = .closed
    loop.cancel(timer)
    wire?.watched?.remove(self)
    pendingDial.take()?.cancel()
    if descriptor >= 0 { sys_close(descriptor) }
    descriptor = -1
    loop.unregister(self)
    if !wasNotified { driver.receiveClosed(reason) }
    onClosed?()
    onClosed = nil
  }

  public override func receiveLoopStopped() { finish("the loop has stopped") }
}
