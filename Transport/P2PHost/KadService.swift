internal import Base
internal import BaseCrypto
internal import Loop
public import P2P

/// Takes part in the distributed hash table of libp2p: finds who provides something and where peers are, makes known what this
/// peer provides, and as a server does the same for others. Used on the host's loop; the host keeps it.
///
/// In the mode `auto`, the peer is a server while AutoNAT finds it reachable. The connections that a search opens close
/// with the search, and are not reported to the program.
public final class KadService: @unchecked Sendable {
  public enum Mode: Sendable {
    case client, server
    /// A server as long as others can dial this peer.
    case auto
  }

  /// Whoever waits for a search.
  private struct Hearer {
    var found: (KadPeer) -> Void
    var ended: () -> Void
  }

  private unowned let host: PeerHost
  private var engine: KadEngine
  private var hearers: [KadEngine.SearchID: Hearer] = [:]
  private var reachability: Reachability?
  public private(set) var isServer = false
  /// Requests of others that were answered or taken.
  public private(set) var served = 0
  public var servers: Int { engine.servers }
  public var records: Int { engine.storedRecordCount }

  public init(_ host: PeerHost, _ mode: Mode) {
    self.host = host
    engine = KadEngine(host.id)
    host.described.append { [self] link in receive(link) }
    switch mode {
    case .client: break
    case .server: serve(true)
    case .auto: reachability = Reachability(host) { [unowned self] in serve($0) }
    }
    tick()
  }

  private func serve(_ isReachable: Bool) {
    isServer = isReachable
    if isReachable {
      host.serve(KadMessage.name) { [self] link in KadAnswer(self, link) }
    } else {
      host.stopServing(KadMessage.name)
    }
  }

  private func tick() {
    host.loop.schedule(after: .minutes(1)) { [weak self] in self?.tick() }
    let connected = host.directLinks.compactMap { server($0) }
    change { engine, now, effects in
      engine.receiveTick(
        now: now, connected: connected, random: Random.bytes(32), &effects)
    }
  }

  // MARK: servers

  /// nil: the peer is none.
  private func server(_ link: PeerLink) -> KadPeer? {
    guard link.identify?.protocols.contains(KadMessage.name) == true, !link.isRelayed else {
      return nil
    }
    return link.advertised
  }

  private func receive(_ link: PeerLink) {
    // A server that a search has connected to has its place by its answer.
    guard let peer = link.peer, !link.isRelayed, !link.endsWithStreams else { return }
    guard let server = server(link) else { return engine.receiveGone(peer) }
    change { engine, now, effects in engine.receiveServer(server, now: now, &effects) }
  }

  /// Answers a request; nil: it has no answer.
  func answer(_ request: KadMessage, _ link: PeerLink) throws(PeerFault) -> KadMessage? {
    guard let peer = link.advertised else { return nil }
    var known: KadPeer?
    if request.kind == .findNode, let id = try? PeerID(bytes: request.key), id != peer.id {
      known = host.directLink(to: id)?.advertised
    }
    served += 1
    return try engine.answer(
      request, from: peer, at: link.place, known: known, now: host.loop.now.monotonic)
  }

  // MARK: searches

  /// Looks for up to `count` providers of a key. `found` gets each of them once or twice, with addresses to try: that it provides
  /// anything is the word of strangers. Then `ended` is called.
  public func findProviders(
    of key: [UInt8], count: Int, found: @escaping (KadPeer) -> Void, ended: @escaping () -> Void
  ) {
    begin(Hearer(found: found, ended: ended)) { engine, now, effects in
      engine.findProviders(of: key, count: count, now: now, &effects)
    }
  }

  /// Looks for addresses of a peer; `done` gets none when nobody knows it.
  public func findPeer(_ peer: PeerID, _ done: @escaping ([Multiaddr]) -> Void) {
    var addresses: [Multiaddr] = []
    let hearer = Hearer(found: { addresses = $0.addresses }, ended: { done(addresses) })
    begin(hearer) { engine, now, effects in engine.findPeer(peer, now: now, &effects) }
  }

  /// Makes it known that this peer provides these keys and no others, and where it is.
  public func provide(_ keys: Set<[UInt8]>) {
    change { engine, now, effects in engine.provide(keys, now: now, &effects) }
  }

  private func begin(
    _ hearer: Hearer,
    _ search: (inout KadEngine, Instant, inout [KadEngine.Effect]) -> KadEngine.SearchID?
  ) {
    var effects: [KadEngine.Effect] = []
    guard let id = search(&engine, host.loop.now.monotonic, &effects) else { return hearer.ended() }
    hearers[id] = hearer
    act(effects)
  }

  // MARK: effects

  private func change(_ work: (inout KadEngine, Instant, inout [KadEngine.Effect]) -> Void) {
    engine.addresses = host.addresses
    var effects: [KadEngine.Effect] = []
    work(&engine, host.loop.now.monotonic, &effects)
    act(effects)
  }

  private func act(_ effects: [KadEngine.Effect]) {
    for effect in effects {
      switch effect {
      case .ask(let id, let peer, let message): ask(peer, message, for: id)
      case .tell(let peer, let message):
        open(peer, KadQuestion(message, host.loop, nil))
      case .found(let id, let peer): hearers[id]?.found(peer)
      case .ended(let id): hearers.removeValue(forKey: id)?.ended()
      }
    }
  }

  private func ask(_ peer: KadPeer, _ message: KadMessage, for id: KadEngine.SearchID) {
    let receive = { [weak self] (answer: KadMessage?) in
      guard let self else { return }
      var effects: [KadEngine.Effect] = []
      engine.receive(answer, from: peer, for: id, now: host.loop.now.monotonic, &effects)
      act(effects)
    }
    open(peer, KadQuestion(message, host.loop, receive))
  }

  /// Opens a stream over the connection that there is, or over one that ends with it.
  private func open(_ peer: KadPeer, _ question: KadQuestion) {
    if let link = host.directLink(to: peer.id) { return question.begin(over: link) }
    let addresses = peer.addresses.compactMap { $0.naming(peer.id) }
    PeerCall(host, addresses) { link, reason in
      guard let link else { return question.receiveClosed(reason ?? "") }
      question.begin(over: link)
      link.endsWithStreams = true
    }.begin()
  }
}

extension PeerLink {
  /// The circle that the peer calls from. A peer behind a relay may be anywhere.
  var reach: AddressReach { isRelayed ? .world : AddressReach(host: place) ?? .world }

  /// Makes `advertised`: the address that the peer was called at, then those that it names itself.
  var forOthers: KadPeer? {
    guard let peer else { return nil }
    let reach = reach
    var addresses = isDialer && !isRelayed ? [seen].compactMap(\.self) : []
    for address in identify?.addresses ?? []
    where address.isCallable(whenAdvertisedFrom: reach) && !addresses.contains(address) {
      addresses.append(address)
      if addresses.count == Limits.kadAddresses { break }
    }
    return KadPeer(peer, at: addresses)
  }
}
