internal import Base
internal import Loop
internal import P2P

/// The bytes under a connection to a peer: a socket, or a stream through a relay. It holds the connection, not the other way.
protocol LinkCarrier: AnyObject {
  /// There is something to send: it leaves at the end of the loop's turn.
  func markDirty()
  /// Ends the connection, which hears of it before this returns.
  func close(_ reason: String)
}

/// Carries a connection over TCP.
final class SocketCarrier: ConnectionDriver, LinkCarrier {
  private let link: PeerLink
  private var scratch: [UInt8] = []
  /// The turn of the loop in which bytes were last passed on, and how many, each way.
  private var turn = Instant.zero
  private var received = 0
  private var sent = 0
  /// Reads on in the next turn.
  private var rests = false

  init(_ link: PeerLink) {
    self.link = link
    super.init()
    link.carrier = self
  }

  /// A connection has a share of each turn, so that one that sends all it can does not keep others waiting.
  private func beginTurn() {
    let now = unsafe socket.loop.now.monotonic
    if turn == now { return }
    turn = now
    received = 0
    sent = 0
  }

  /// SAFETY: a connection sets itself before it calls its driver, and keeps it; once it is closed, it is not asked for here: the
  /// link knows no carrier then.
  private var socket: Connection { unsafe connection }

  func markDirty() { socket.markDirty() }
  func close(_ reason: String) { socket.close(reason) }

  override func receiveOpened() { link.receiveOpened(from: socket.peer) }
  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    beginTurn()
    received += bytes.count
    if received >= Limits.p2pTurnBytes {
      rests = true
      socket.pauseReading()
      socket.markDirty()
    }
    link.receive(unsafe [UInt8](bytes)[...])
  }

  override func fill() {
    beginTurn()
    let space = Limits.connectionQueueBytes - socket.output.count
    guard space > 0, link.hasOutput else { return }
    if sent >= Limits.p2pTurnBytes { return socket.markDirty() }
    scratch.removeAll(keepingCapacity: true)
    link.fill(&scratch, limit: min(space, Limits.p2pTurnBytes))
    sent += scratch.count
    socket.output.append(scratch)
  }

  override func receiveFlushed() {
    if rests {
      rests = false
      socket.resumeReading()
    }
    // An idle connection keeps no buffer.
    if socket.output.isEmpty { scratch = [] }
  }

  override func receiveEnd() { close(Connection.closedByPeer) }
  override func receiveClosed(_ reason: String) { link.receiveClosed(reason) }
}

/// Carries a connection over a stream that a relay joins to one of the other peer.
final class StreamCarrier: PeerStreamDriver, LinkCarrier {
  /// Sends at the end of the loop's turn, like a socket.
  private final class Flusher: EventSource, @unchecked Sendable {
    weak var carrier: StreamCarrier?
    override func flush() { carrier?.send() }
  }

  private let link: PeerLink
  private let loop: EventLoop
  private let flusher: Flusher
  /// Bytes that the stream had no room for.
  private var waiting: ArraySlice<UInt8> = []
  private var isClosed = false
  private var lingering = TimerID.none

  init(_ link: PeerLink, on loop: EventLoop) {
    self.link = link
    self.loop = loop
    flusher = Flusher(loop: loop)
    super.init()
    flusher.carrier = self
    link.carrier = self
  }

  /// Takes the stream over from the driver that agreed with the relay, with the bytes that came behind their talk.
  func start(on stream: PeerStream, _ rest: ArraySlice<UInt8>) {
    stream.replaceDriver(self)
    stream.boundQueue(to: Limits.p2pPipeBytes)
    guard let relay = stream.link else { return receiveClosed("the relay is gone") }
    link.receiveOpened(from: relay.address)
    if !rest.isEmpty { receiveBytes(Array(rest)) }
  }

  func markDirty() { flusher.markDirty() }

  private func send() {
    guard let stream, !isClosed else { return }
    while true {
      waiting = waiting.dropFirst(stream.write(waiting))
      guard waiting.isEmpty, link.hasOutput else { return }
      var bytes: [UInt8] = []
      link.fill(&bytes, limit: Limits.p2pPipeBytes)
      waiting = bytes[...]
    }
  }

  override func receiveWritable() { send() }
  override func receiveBytes(_ bytes: [UInt8]) { if !isClosed { link.receive(bytes[...]) } }
  override func receiveEnd() { close("closed by the peer") }

  /// The peer gets what was sent so far, and a moment to end its side.
  func close(_ reason: String) {
    if isClosed { return }
    isClosed = true
    stream?.finish()
    lingering = loop.schedule(after: .seconds(2)) { [weak self] in self?.stream?.reset() }
    link.receiveClosed(reason)
  }

  override func receiveClosed(_ reason: String) {
    loop.cancel(lingering)
    if isClosed { return }
    isClosed = true
    link.receiveClosed(reason)
  }
}
