public import Base
internal import BaseCrypto
public import Loop
public import P2P
internal import Quic

/// A libp2p peer over TCP, QUIC and WebTransport: listens, dials, and answers identify and ping. It lives on one loop, and is
/// used on its thread unless a function says otherwise.
///
/// It serves any further protocol only if the program creates its class, such as `CircuitRelay`, `AutoNatService`,
/// `HolePuncher`, `KadService` or `LocalPeers`. A WebTransport address without a `certhash` is not dialled.
public final class PeerHost: @unchecked Sendable {
  /// Makes the driver of a stream that a peer has opened.
  public typealias Maker = (PeerLink) -> PeerStreamDriver

  public let identity: PeerIdentity
  public let loop: EventLoop
  /// What peers are told this program is, as `posthoused/1.2.3`.
  public let agent: String
  private let noiseKey = X25519Key.generate()
  private var makers: [String: Maker] = [:]
  private(set) var listeners: [Listener] = []
  private var links: [UInt64: PeerLink] = [:]
  /// Connections without a relay between, by their peers, which have proved who they are.
  private var direct: [PeerID: [PeerLink]] = [:]
  private var lastNumber: UInt64 = 0
  private var willTell = false
  private var dialTimeout = DialTimeout()
  /// The port of the first listener, which connections can leave from.
  private var ownPort: UInt16?
  /// UDP sockets with connections over QUIC, and their certificate.
  var endpoints: [QuicEndpoint] = []
  var certificate: QuicCertificate?
  /// The addresses of those sockets that are told to peers. One socket may serve both transports.
  var datagramPlaces: [(endpoint: Endpoint, transport: PeerTransport)] = []
  /// nil: this peer does not listen over WebTransport.
  var webCertificates: WebTransportCertificates?
  /// The WebTransport addresses have new certificate hashes. Connected peers are told by the host.
  public var onCertificateRotation: (() -> Void)?
  /// The relays where this peer can be reached.
  var relays: [PeerID: RelayedListener] = [:]
  /// A peer has proved who it is; and it is gone, with the reason. Neither is told of connections that serve a circuit or a
  /// question alone.
  public var onPeer: ((PeerLink) -> Void)?
  public var onLost: ((PeerLink, String) -> Void)?
  /// A peer has said what it is, at first or anew.
  public var onIdentify: ((PeerLink) -> Void)?

  public init(_ identity: PeerIdentity, on loop: EventLoop, agent: String) {
    self.identity = identity
    self.loop = loop
    self.agent = agent
    makers[Identify.name] = { [unowned self] link in IdentifyAnswer(self.describe(link)) }
    makers[Identify.pushName] = { link in
      IdentifyQuestion { [weak link] said in if let said { link?.identify = said } }
    }
    makers[PingAnswer.name] = { _ in PingAnswer() }
    makers[StopMessage.name] = { [unowned self] link in StopAnswer(self, link) }
  }

  /// Serves a protocol. Peers that are connected are told of it.
  public func serve(_ name: String, _ make: @escaping Maker) {
    let isNew = makers.updateValue(make, forKey: name) == nil
    if !isNew || links.isEmpty { return }
    for link in links.values { link.serve(served) }
    tellPeers()
  }

  /// Serves a protocol no more; its open streams go on.
  func stopServing(_ name: String) {
    if makers.removeValue(forKey: name) == nil { return }
    for link in links.values { link.serve(served) }
    tellPeers()
  }

  public var id: PeerID { identity.id }
  public var connections: Int { links.count }

  /// Told to peers before the addresses of the listeners, as `/dns4/relay.example/tcp/4001`.
  public var announced: [Multiaddr] = []

  /// For addresses with a host name. IP addresses are always dialled directly: they serve local networks and hole punching.
  public var proxies = ProxyRules.direct
  /// Between pings of a connection over TCP. A dead one is noticed within twice this time.
  public var pingInterval = Interval.seconds(Limits.p2pPingSeconds)

  /// Listens at an address over plain TCP, QUIC or WebTransport; port 0: any. Returns the address with its port, its
  /// certificate hashes and this peer's id.
  public func listen(at address: Multiaddr) throws -> Multiaddr {
    guard let place = address.place, let transport = address.transport,
      address.certificateHashes.isEmpty
    else { throw PeerFault.badAddress }
    if transport != .tcp { return try listen(at: place, over: transport).adding(.p2p, id.bytes) }
    let socket = try ListenSocket(.tcp(host: place.host, port: place.port))
    socket.sharePort()
    if case .tcp(_, let port) = socket.endpoint { ownPort = ownPort ?? port }
    return try Multiaddr("\(Self.text(listen(on: socket).endpoint))/p2p/\(id)")
  }

  /// Listens on a socket that is bound already.
  @discardableResult
  public func listen(on socket: ListenSocket) -> Listener {
    let listener = Listener(
      socket, loops: [loop], maximumConnections: Limits.p2pConnections
    ) { [self] _, _ in (SocketCarrier(makeLink(expecting: nil, isDialer: false, nil)), nil) }
    listeners.append(listener)
    if !links.isEmpty { tellPeers() }
    return listener
  }

  /// Connects to an address over plain TCP, QUIC or WebTransport, or through a relay to a peer behind it
  /// (`…/p2p/RELAY/p2p-circuit/p2p/PEER`). When the address names a peer, no other one will do. `ready` is called once: with the
  /// connection, or with the reason that there is none.
  public func dial(_ address: Multiaddr, _ ready: @escaping (PeerLink?, String) -> Void) {
    if let wait = dialTimeout.wait(for: address, now: loop.now.monotonic) {
      return ready(
        nil, "\(address) has not answered lately; it is called again in \(wait.wholeSeconds + 1) s")
    }
    dialNow(address) { [weak self] link, reason in
      if let self {
        dialTimeout.receive(isReached: link != nil, address, now: loop.now.monotonic)
      }
      ready(link, reason)
    }
  }

  /// The same for callers with a patience of their own. `sharesPort`: from the port where this peer listens, so that the other
  /// side sees the address where it can be called. `isDialer` is false for a connection that the other side opens at the same
  /// moment: there is one then, with one that speaks first.
  func dialNow(
    _ address: Multiaddr, sharesPort: Bool = false, isDialer: Bool = true,
    _ ready: @escaping (PeerLink?, String) -> Void
  ) {
    if let circuit = address.circuit {
      guard let peer = circuit.peer else { return ready(nil, "\(address) names no peer") }
      return dial(peer, through: circuit.relay, ready)
    }
    if address.webTransport != nil, address.certificateHashes.isEmpty {
      return ready(nil, "\(address) has no certhash, which WebTransport requires")
    }
    if let place = address.quic ?? address.webTransport {
      if address.hasName { return dial(address, lookingUp: place, ready) }
      return dial(address, overQuic: place, ready)
    }
    guard let place = address.tcp else {
      return ready(
        nil, "\(address) is not an address over plain TCP, QUIC version 1 or WebTransport")
    }
    guard hasFreeSpace else { return ready(nil, "too many connections") }
    var made: PeerLink?
    let link = makeLink(expecting: address.peer, isDialer: isDialer) { reason in
      ready(reason == nil ? made : nil, reason ?? "")
      made = nil
    }
    made = link
    do throws(SocketError) {
      _ = try Connection.dial(
        .tcp(host: place.host, port: place.port), on: loop, wire: nil,
        driver: SocketCarrier(link), through: address.hasName ? try proxy(for: place) : nil,
        from: sharesPort ? ownPort : nil)
    } catch {
      made = nil
      drop(link)
      ready(nil, error.description)
    }
  }

  /// libp2p's connections are encrypted, so the proxy for TLS applies.
  func proxy(for place: (host: String, port: UInt16)) throws(SocketError) -> HttpProxy? {
    try proxies.proxy(for: .tcp(host: place.host, port: place.port), isSecure: true)
  }

  /// Takes no new connections, over whatever transport: another process does, or soon will. Open ones go on.
  public func stopListening() {
    for listener in listeners { listener.close() }
    for endpoint in endpoints { endpoint.stopAccepting() }
  }

  /// Ends all connections and listens no more.
  public func close() {
    for relay in Array(relays.values) { relay.close() }
    for listener in listeners { listener.close() }
    listeners = []
    for link in Array(links.values) { link.close() }
    for endpoint in endpoints { endpoint.close() }
    endpoints = []
    datagramPlaces = []
    webCertificates = nil
  }

  /// Tells all peers what this one is, once for all changes of the next moment.
  public func tellPeers() {
    if willTell { return }
    willTell = true
    loop.schedule(after: .milliseconds(Limits.p2pPushMilliseconds)) { [weak self] in
      guard let self else { return }
      willTell = false
      for link in Array(links.values)
      where link.isReady && link.identify?.protocols.contains(Identify.pushName) != false {
        link.open([Identify.pushName], IdentifyAnswer(describe(link))) { _ in }
      }
    }
  }

  // MARK: for its connections

  var hasFreeSpace: Bool { links.count < Limits.p2pConnections }

  /// `relay`: the one that the connection goes through.
  func makeLink(
    expecting peer: PeerID?, isDialer: Bool, through relay: PeerID? = nil,
    limit: CircuitLimit = .none, _ ready: ((String?) -> Void)?
  ) -> PeerLink {
    let engine = PeerConnection(start(isDialer: isDialer, expecting: peer))
    return makeLink(engine, isDialer: isDialer, through: relay, limit: limit, ready)
  }

  /// The keys for one Noise handshake.
  func start(isDialer: Bool, expecting peer: PeerID?) -> PeerConnection.Start {
    PeerConnection.Start(
      identity: identity, isDialer: isDialer, expected: peer, protocols: served,
      noiseKey: noiseKey, ephemeral: .generate())
  }

  func makeLink(
    _ engine: any PeerEngine, isDialer: Bool, through relay: PeerID? = nil,
    limit: CircuitLimit = .none, _ ready: ((String?) -> Void)?
  ) -> PeerLink {
    lastNumber += 1
    let link = PeerLink(
      self, engine, isDialer: isDialer, number: lastNumber, relay: relay, limit: limit, ready)
    links[lastNumber] = link
    return link
  }

  /// Protocols that peers may open streams for.
  var served: Set<String> { Set(makers.keys) }

  func link(_ number: UInt64) -> PeerLink? { links[number] }
  /// Forgets a connection that never began.
  func drop(_ link: PeerLink) { links[link.number] = nil }
  /// Connections without a relay between.
  var directLinks: [PeerLink] { links.values.filter { $0.isReady && !$0.isRelayed } }
  public func directLink(to peer: PeerID) -> PeerLink? {
    direct[peer]?.first(where: \.isReady)
  }

  /// Notes that a peer has proved who it is.
  func receiveReady(_ link: PeerLink) {
    guard let peer = link.peer, link.isReady, !link.isRelayed else { return }
    direct[peer, default: []].append(link)
  }

  func driver(_ name: String, _ link: PeerLink) -> PeerStreamDriver? { makers[name]?(link) }

  func welcome(_ link: PeerLink, isAnnounced: Bool) {
    if isAnnounced { onPeer?(link) }
    let question = IdentifyQuestion { [weak self, weak link] said in
      guard let said, let link else { return }
      link.identify = said
      self?.identified?(link)
    }
    link.open([Identify.name], question) { _ in }
  }

  func forget(_ link: PeerLink, _ reason: String, wasWelcome: Bool) {
    links[link.number] = nil
    if let peer = link.peer, !link.isRelayed {
      direct[peer]?.removeAll { $0 === link }
      if direct[peer]?.isEmpty == true { direct[peer] = nil }
    }
    lost?(link)
    for relay in Array(relays.values) { relay.receiveLost(link, reason) }
    if wasWelcome { onLost?(link, reason) }
  }
  func receiveDescription(of link: PeerLink, isAnnounced: Bool) {
    if isAnnounced { onIdentify?(link) }
    for hear in described { hear(link) }
  }
  /// For services of this host: a peer has said what it is, at first or anew.
  var described: [(PeerLink) -> Void] = []
  /// For the puncher of this host: a peer has said for the first time what it is.
  var identified: ((PeerLink) -> Void)?
  /// Where other peers see this one, over connections of their own.
  var observed: Set<Multiaddr> {
    Set(links.values.compactMap { $0.isRelayed ? nil : $0.identify?.observed })
  }
  /// For the relay of this host: a connection has ended.
  var lost: ((PeerLink) -> Void)?

  private func describe(_ link: PeerLink) -> Identify {
    var said = Identify()
    said.key = identity.publicKey
    said.addresses = addresses
    said.protocols = makers.keys.sorted()
    said.observed = link.seen
    said.protocolVersion = "ipfs/0.1.0"
    said.agent = agent
    return said
  }

  static func text(_ endpoint: Endpoint, over transport: PeerTransport = .tcp) -> String {
    guard case .tcp(var host, let port) = endpoint else { return "" }
    if host == "localhost" { host = "127.0.0.1" }
    let place = (host.contains(":") ? "/ip6/" : "/ip4/") + host
    return switch transport {
    case .tcp: "\(place)/tcp/\(port)"
    case .quic: "\(place)/udp/\(port)/quic-v1"
    case .webTransport: "\(place)/udp/\(port)/quic-v1/webtransport"
    }
  }
}
