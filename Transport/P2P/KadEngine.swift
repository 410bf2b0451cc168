public import Base

/// A peer's part in the distributed hash table: whom it knows, what it keeps for others, and its searches. What peers tell is
/// taken for addresses to try and nothing more; a peer counts once it is connected or has answered itself.
public struct KadEngine: Sendable {
  public typealias SearchID = UInt64

  public enum Effect: Hashable, Sendable {
    /// Ask the peer, and hand in its answer, or that there is none.
    case ask(SearchID, KadPeer, KadMessage)
    /// Tell the peer something to which there is no answer.
    case tell(KadPeer, KadMessage)
    /// A search has come to a peer: a provider, or the one that it was for.
    case found(SearchID, KadPeer)
    /// A search is over.
    case ended(SearchID)
  }

  /// The reason for a search.
  private enum Purpose: Sendable {
    /// Somebody waits for the providers of a key, or for a peer.
    case providers, peer(PeerID)
    /// An own key is to be made known at its end.
    case provide
    case neighbours
  }

  private struct Search: Sendable {
    let purpose: Purpose
    var way: KadSearch
  }

  public let own: PeerID
  /// Where this peer can be called; the host keeps them up to date.
  public var addresses: [Multiaddr] = []
  private var table: KadTable
  private var records = KadRecords()
  private var searches: [SearchID: Search] = [:]
  private var lastSearch: SearchID = 0
  /// Keys that this peer provides, and when they are due again.
  private var keys: [[UInt8]: Instant] = [:]
  /// Where the latest records of these keys say that this peer is.
  private var provided: Set<Multiaddr> = []
  private var refreshes = Instant.zero

  public init(_ own: PeerID) {
    self.own = own
    table = KadTable(own)
  }

  public var servers: Int { table.count }
  public var storedRecordCount: Int { records.count }

  // MARK: for others

  /// Answers a request. nil: it has no answer. `host`: where it comes from. `known`: the peer that a FIND_NODE asks for, when it
  /// is connected.
  public mutating func answer(
    _ request: KadMessage, from peer: KadPeer, at host: String = "", known: KadPeer? = nil,
    now: Instant
  ) throws(PeerFault) -> KadMessage? {
    if request.kind == .ping { return KadMessage(.ping) }
    guard !request.key.isEmpty else { throw .malformed(KadMessage.title) }
    var answer = KadMessage(request.kind, request.key)
    switch request.kind {
    case .addProvider:
      // A peer speaks for itself alone.
      guard var said = request.providers.first(where: { $0.id == peer.id }) else { return nil }
      if said.addresses.isEmpty { said = peer }
      _ = records.add(said, of: request.key, from: host, now: now)
      return nil
    // No kind of value is known here, and none is kept that cannot be proved.
    case .putValue: throw .nothingInCommon("kind of value for the DHT")
    case .getProviders:
      answer.providers = records.providers(of: request.key, askedBy: peer.id, now: now)
      if keys[request.key] != nil { answer.providers.insert(KadPeer(own, at: addresses), at: 0) }
    case .findNode: if let known { answer.closer = [known] }
    case .getValue, .ping: break
    }
    let closest = table.closest(to: KadPoint(of: request.key), count: Limits.kadPeers + 1)
    answer.closer += closest.filter { $0.id != peer.id && $0.id != known?.id }
      .prefix(Limits.kadPeers - answer.closer.count)
    return answer
  }

  // MARK: servers

  /// A server is connected. Own keys that it is close to go there at once: it may be new, or have lost its records.
  public mutating func receiveServer(_ peer: KadPeer, now: Instant, _ effects: inout [Effect]) {
    let isFirst = table.count == 0
    table.receive(peer, now: now)
    for key in keys.keys.sorted(by: { $0.lexicographicallyPrecedes($1) })
    where table.closest(to: KadPoint(of: key)).contains(where: { $0.id == peer.id }) {
      effects.append(.tell(peer, offer(key)))
    }
    if isFirst, table.count > 0 {
      refreshes = now + .minutes(Limits.kadRefreshMinutes)
      _ = begin(.neighbours, own.bytes, now, &effects)
    }
  }

  private func offer(_ key: [UInt8]) -> KadMessage {
    KadMessage(.addProvider, key, providers: [KadPeer(own, at: addresses)])
  }

  /// A peer serves no more.
  public mutating func receiveGone(_ peer: PeerID) { table.drop(peer) }

  // MARK: searches

  /// Looks for providers of a key, until it has `count` or has asked all that should know one. nil: too many searches are open.
  public mutating func findProviders(
    of key: [UInt8], count: Int, now: Instant, _ effects: inout [Effect]
  ) -> SearchID? { begin(.providers, key, wanted: count, now, &effects) }

  /// Looks for a peer's addresses.
  public mutating func findPeer(
    _ peer: PeerID, now: Instant, _ effects: inout [Effect]
  ) -> SearchID? { begin(.peer(peer), peer.bytes, now, &effects) }

  /// Gives up a search of which nobody wants to hear any more.
  public mutating func cancel(_ id: SearchID) { searches[id] = nil }

  /// Makes it known that this peer provides these keys and no others; again every half day, and when its addresses change.
  public mutating func provide(
    _ wanted: Set<[UInt8]>, now: Instant, _ effects: inout [Effect]
  ) {
    let old = keys
    keys = [:]
    let sorted = wanted.sorted { $0.lexicographicallyPrecedes($1) }
    for key in sorted.prefix(Limits.kadOwnKeys) { keys[key] = old[key] ?? .zero }
    compareAddresses()
    provideDue(now: now, &effects)
  }

  /// Has all keys due when their records say another place.
  private mutating func compareAddresses() {
    let places = Set(addresses)
    if places == provided { return }
    provided = places
    for key in keys.keys { keys[key] = .zero }
  }

  private mutating func provideDue(now: Instant, _ effects: inout [Effect]) {
    // Without servers, keys stay due.
    if table.count == 0 { return }
    let due = keys.filter { $0.value <= now }.keys.sorted { $0.lexicographicallyPrecedes($1) }
    for key in due {
      keys[key] = now + .minutes(60 * Limits.kadProvideHours)
      if begin(.provide, key, now, &effects) == nil {
        keys[key] = .zero
        return
      }
    }
  }

  private mutating func begin(
    _ purpose: Purpose, _ key: [UInt8], wanted: Int? = nil, _ now: Instant,
    _ effects: inout [Effect]
  ) -> SearchID? {
    // Half of the room is for those that somebody waits for.
    let space =
      switch purpose {
      case .providers, .peer: Limits.kadSearches
      case .provide, .neighbours: Limits.kadSearches / 2
      }
    guard searches.count < space else { return nil }
    lastSearch += 1
    let id = lastSearch
    let closest = table.closest(to: KadPoint(of: key))
    searches[id] = Search(
      purpose: purpose, way: KadSearch(key, wanted: wanted, own: own, from: closest))
    if case .providers = purpose {
      // Records kept here count like another server's word.
      for peer in records.providers(of: key, askedBy: own, now: now) {
        effects.append(.found(id, peer))
      }
    }
    goOn(id, now, &effects)
    return id
  }

  /// A peer has answered a question of a search; nil: it has not, or not well.
  public mutating func receive(
    _ answer: KadMessage?, from peer: KadPeer, for id: SearchID, now: Instant,
    _ effects: inout [Effect]
  ) {
    if answer == nil { table.drop(peer.id) } else { table.receive(peer, now: now) }
    guard searches[id]?.way.receive(answer, from: peer.id) == true else { return }
    if case .peer(let wanted)? = searches[id]?.purpose,
      let there = answer?.closer.first(where: { $0.id == wanted && !$0.addresses.isEmpty })
    {
      searches[id] = nil
      effects += [.found(id, there), .ended(id)]
      return
    }
    goOn(id, now, &effects)
  }

  private mutating func goOn(_ id: SearchID, _ now: Instant, _ effects: inout [Effect]) {
    guard var search = searches[id] else { return }
    let kind: KadMessage.Kind = search.way.wanted == nil ? .findNode : .getProviders
    let questions = search.way.next()
    // A question may fail at once, and end the search: what it has found comes first.
    for peer in search.way.takeFound() { effects.append(.found(id, peer)) }
    for peer in questions { effects.append(.ask(id, peer, KadMessage(kind, search.way.key))) }
    searches[id] = search.way.isOver ? nil : search
    guard search.way.isOver else { return }
    effects.append(.ended(id))
    if case .provide = search.purpose {
      let there = search.way.answered
      for peer in there { effects.append(.tell(peer, offer(search.way.key))) }
      if there.isEmpty, keys[search.way.key] != nil { keys[search.way.key] = now + .minutes(1) }
    }
    provideDue(now: now, &effects)
  }

  // MARK: time

  /// Called each minute: expires records, makes own keys known again, and now and then looks for new neighbours, close by and at
  /// a `random` place. `connected`: servers that are there, also when they have missed a question.
  public mutating func receiveTick(
    now: Instant, connected: [KadPeer], random: [UInt8], _ effects: inout [Effect]
  ) {
    for peer in connected { table.receive(peer, now: now) }
    records.receiveTick(now: now)
    compareAddresses()
    provideDue(now: now, &effects)
    guard refreshes <= now, table.count > 0 else { return }
    refreshes = now + .minutes(Limits.kadRefreshMinutes)
    for key in [own.bytes, KadKey.hash(of: random)] { _ = begin(.neighbours, key, now, &effects) }
  }
}
