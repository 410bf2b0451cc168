internal import Base
public import Loop
public import P2P

/// A connection to a peer: the engine `PeerConnection` on a socket, or on a stream through a relay.
public final class PeerLink {
  private let host: PeerHost
  private var engine: any PeerEngine
  private var streams: [PeerConnection.StreamID: PeerStream] = [:]
  /// Streams that were opened here and have no protocol yet.
  private var openings: [PeerConnection.StreamID: (PeerStreamDriver, (String) -> Void)] = [:]
  private var timer = TimerID.none
  /// Told once: nil when the connection is ready, else the reason that it will not be.
  private var whenReady: ((String?) -> Void)?
  /// nil once there is nothing under the connection.
  weak var carrier: (any LinkCarrier)?
  /// Tells this connection from all others of its host.
  public let number: UInt64
  /// The relay that the connection goes through; nil: it is direct.
  public let relay: PeerID?
  /// This side has called.
  public let isDialer: Bool
  /// `tcp` also for a connection through a relay, which has Noise and yamux as well.
  public let transport: PeerTransport
  /// What the relay lets through.
  public let limit: CircuitLimit
  /// The connection serves circuits or questions alone, and ends with the last of them.
  var endsWithStreams = false
  /// The host has told of the peer, and is to tell of its end.
  private var isWelcome = false
  public private(set) var isClosed = false
  /// Where the peer is, as the socket says; behind a relay, where the relay is.
  public private(set) var address = PeerAddress(kind: .remote, text: "")
  /// What the peer has said of itself, as soon as it has.
  public internal(set) var identify: Identify? {
    didSet {
      advertised = forOthers
      host.receiveDescription(of: self, isAnnounced: isWelcome)
    }
  }
  /// The peer as others may be told of it; nil until it has proved who it is.
  private(set) var advertised: KadPeer?
  /// Tries to replace this circuit by a direct connection.
  var punches = 0

  init(
    _ host: PeerHost, _ engine: any PeerEngine, isDialer: Bool, number: UInt64, relay: PeerID?,
    limit: CircuitLimit, _ ready: ((String?) -> Void)?
  ) {
    self.host = host
    self.engine = engine
    self.isDialer = isDialer
    transport = (engine as? QuicStreams)?.transport ?? .tcp
    self.number = number
    self.relay = relay
    self.limit = limit
    whenReady = ready
  }

  private var loop: EventLoop { host.loop }

  /// There is a relay between the two peers.
  public var isRelayed: Bool { relay != nil }
  /// The host in `address`, without its port.
  var place: String {
    guard case .tcp(let host, _) = Endpoint(address.text) else { return address.text }
    return host
  }

  /// The same as libp2p writes it.
  var seen: Multiaddr? {
    Endpoint(address.text).flatMap { try? Multiaddr(PeerHost.text($0, over: transport)) }
  }

  /// nil until the peer has proved who it is.
  public var peer: PeerID? { engine.peer }
  public var isReady: Bool { engine.isReady && !isClosed }
  public var openStreams: Int { engine.openStreams }

  /// Opens a stream for the first of the protocols that the peer has. `refused` gets the reason when it has none, or the
  /// connection ends first.
  public func open(
    _ protocols: [String], _ driver: PeerStreamDriver, refused: @escaping (String) -> Void
  ) {
    guard isReady else { return refused("the connection is not open") }
    do throws(PeerFault) {
      openings[try engine.open(protocols)] = (driver, refused)
      carrier?.markDirty()
    } catch {
      refused(error.description)
    }
  }

  /// Ends the connection and all of its streams.
  public func close(_ reason: String = "closed here") { if !isClosed { carrier?.close(reason) } }

  // MARK: for its streams

  func write(_ bytes: ArraySlice<UInt8>, to id: PeerConnection.StreamID) -> Int {
    if isClosed { return 0 }
    carrier?.markDirty()
    return engine.write(bytes, to: id)
  }

  func bound(_ id: PeerConnection.StreamID, to bytes: Int) { engine.bound(id, to: bytes) }

  func finish(_ id: PeerConnection.StreamID) {
    engine.finish(id)
    if !isClosed { carrier?.markDirty() }
  }

  func reset(_ stream: PeerStream) {
    engine.reset(stream.id)
    if !isClosed { carrier?.markDirty() }
    streams[stream.id] = nil
    stream.closed("given up here")
    endIfUnused()
  }

  func consume(_ count: Int, of id: PeerConnection.StreamID) {
    engine.consume(count, of: id)
    if !isClosed, engine.hasOutput { carrier?.markDirty() }
  }

  /// The peer may open streams for these from here on.
  func serve(_ protocols: Set<String>) { engine.protocols = protocols }

  // MARK: from the carrier

  var hasOutput: Bool { engine.hasOutput }

  func receiveOpened(from address: PeerAddress) {
    self.address = address
    timer = loop.schedule(after: .seconds(Limits.p2pHandshakeSeconds)) {
      [weak self] in self?.fail(.silent)
    }
    carrier?.markDirty()
  }

  func receive(_ bytes: ArraySlice<UInt8>) {
    engine.now = loop.now.monotonic
    var events: [PeerConnection.Event] = []
    do throws(PeerFault) {
      try engine.receive(bytes, &events)
    } catch {
      handle(events)
      fail(error)
      return
    }
    handle(events)
    if !isClosed, engine.hasOutput { carrier?.markDirty() }
  }

  /// What a transport with streams of its own has told.
  func receive(_ events: [PeerConnection.Event]) { handle(events) }

  /// Appends what there is to send, up to about `limit` bytes.
  func fill(_ out: inout [UInt8], limit: Int) {
    var events: [PeerConnection.Event] = []
    engine.fill(&out, limit: limit, &events)
    handle(events)
  }

  func receiveClosed(_ reason: String) {
    isClosed = true
    loop.cancel(timer)
    let open = streams
    let waiting = openings
    streams = [:]
    openings = [:]
    for (_, stream) in open.sorted(by: { $0.key < $1.key }) { stream.closed(reason) }
    for (_, opening) in waiting.sorted(by: { $0.key < $1.key }) { opening.1(reason) }
    tellReady(reason)
    host.forget(self, reason, wasWelcome: isWelcome)
  }

  /// Once: whoever hears that the connection is ready may close it then.
  private func tellReady(_ reason: String?) {
    let tell = whenReady
    whenReady = nil
    tell?(reason)
  }

  private func fail(_ fault: PeerFault) { close(fault.description) }

  private func tick() {
    timer = loop.schedule(after: host.pingInterval) {
      [weak self] in self?.tick()
    }
    engine.now = loop.now.monotonic
    var events: [PeerConnection.Event] = []
    do throws(PeerFault) {
      try engine.receiveTick(&events)
    } catch {
      fail(error)
      return
    }
    handle(events)
    if !isClosed { carrier?.markDirty() }
  }

  // MARK: events

  private func handle(_ events: [PeerConnection.Event]) {
    for event in events where !isClosed {
      switch event {
      case .ready:
        loop.cancel(timer)
        tick()
        advertised = forOthers
        host.receiveReady(self)
        tellReady(nil)
        if isClosed { break }
        isWelcome = !endsWithStreams
        host.welcome(self, isAnnounced: isWelcome)
      case .opened(let id, let name, let isOurs): opened(id, name, isOurs)
      case .refused(let id):
        openings.removeValue(forKey: id)?.1("the peer has none of the protocols")
      case .bytes(let id, let bytes):
        if let stream = streams[id] { stream.receive(bytes) } else { consume(bytes.count, of: id) }
      case .ended(let id):
        streams[id]?.ended()
      case .writable(let id): streams[id]?.writable()
      case .reset(let id): streams.removeValue(forKey: id)?.closed("given up by the peer")
      case .over(let id): streams.removeValue(forKey: id)?.closed("finished")
      case .goneAway: break
      }
    }
    endIfUnused()
  }

  private func endIfUnused() {
    if endsWithStreams, isReady, streams.isEmpty, openings.isEmpty { close("no longer used") }
  }

  private func opened(_ id: PeerConnection.StreamID, _ name: String, _ isOurs: Bool) {
    let driver = isOurs ? openings.removeValue(forKey: id)?.0 : host.driver(name, self)
    guard let driver else {
      engine.reset(id)
      return
    }
    let stream = PeerStream(id, name, self, driver)
    streams[id] = stream
    stream.opened()
  }
}
