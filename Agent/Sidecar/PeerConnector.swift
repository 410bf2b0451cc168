internal import Base
internal import Http
internal import Loop
internal import P2P
internal import P2PHost
internal import RegistryMessages

/// The peers that this daemon is connected to, and the ways to others. Lives on its host's loop.
final class PeerConnector: @unchecked Sendable {
  struct Peer {
    /// Both sides may have dialled. The first one is used that needs no relay. A connection that comes seconds after the others
    /// goes first: the peer has restarted or moved, and they are dead.
    var links: [PeerLink]
    /// Wall time.
    var since: Instant
  }

  let host: PeerHost
  /// Finds peers by the names that users type.
  let names: Identities
  private(set) var peers: [PeerID: Peer] = [:]
  /// Where peers said that they listen, also those that are gone.
  private var places: [PeerID: [Multiaddr]] = [:]
  private var tries: [PeerID: [(String?) -> Void]] = [:]
  /// The first connection of a peer stands; its last one is gone.
  var onConnected: ((PeerID, PeerLink) -> Void)?
  var onLost: ((PeerID) -> Void)?
  /// It has become known where a peer listens; nil: that is forgotten.
  var onPlaces: ((PeerID, [Multiaddr]?) -> Void)?
  /// Relays that may know the way to a peer.
  var relays: [Multiaddr] = []
  /// Finds a peer of which nobody has said where it is.
  var search: ((PeerID) -> [Multiaddr])?

  init(_ host: PeerHost, _ web: OutboundClient) {
    self.host = host
    names = Identities(web, host.loop)
    host.onPeer = { [unowned self] link in
      SidecarMetrics.shared.countOpened(link)
      add(link)
    }
    host.onLost = { [unowned self] link, _ in
      SidecarMetrics.shared.countClosed(link)
      remove(link)
    }
    host.onIdentify = { [unowned self] link in
      if let peer = link.peer, let said = link.identify?.addresses { remember(peer, at: said) }
    }
  }

  /// A connection to the peer, if there is one.
  func link(to peer: PeerID) -> PeerLink? {
    let ready = peers[peer]?.links.filter(\.isReady)
    return ready?.first { !$0.isRelayed } ?? ready?.first
  }

  /// True when the peer is connected, or was, or a registry has said where it is.
  func knows(_ peer: PeerID) -> Bool { link(to: peer) != nil || places[peer] != nil }

  private func add(_ link: PeerLink) {
    guard let id = link.peer else { return }
    if peers[id] == nil {
      peers[id] = Peer(links: [link], since: host.loop.now.wall)
      onConnected?(id, link)
    } else if let known = peers[id], !known.links.contains(where: { $0 === link }) {
      let isLate = known.since + .seconds(2) < host.loop.now.wall
      peers[id]?.links.insert(link, at: isLate ? 0 : known.links.count)
    }
  }

  private func remove(_ link: PeerLink) {
    guard let id = link.peer else { return }
    peers[id]?.links.removeAll { $0 === link }
    if peers[id]?.links.isEmpty == true {
      peers[id] = nil
      onLost?(id)
    }
  }

  // MARK: ways

  /// Notes where a peer listens.
  func remember(_ peer: PeerID, at addresses: [Multiaddr]) {
    let useful = Array(addresses.filter { !$0.isUnspecified }.prefix(Limits.anycastAddresses))
    if useful.isEmpty || places[peer] == useful { return }
    if places.count >= Limits.anycastCards, places[peer] == nil,
      let other = places.keys.first(where: { peers[$0] == nil }) ?? places.keys.first
    {
      places[other] = nil
      onPlaces?(other, nil)
    }
    places[peer] = useful
    onPlaces?(peer, useful)
  }

  /// Notes where agents are that a search has found, but not in place of what a connected one has said itself. A user may call
  /// one of them by its id later, also through another daemon with the same home.
  func remember(_ found: [AnycastSkillRegistration]) {
    for agent in found.prefix(Limits.anycastFoundPlaces) {
      if let peer = try? PeerID(agent.peerID), peer != host.id, link(to: peer) == nil {
        remember(peer, at: agent.places)
      }
    }
  }

  /// Connects to the peer unless it is connected, at these addresses or where it was last. `done` gets the reason when it is
  /// not reached. Host names in `given` are looked up: they must come from the user.
  func reach(_ peer: PeerID, at given: [Multiaddr] = [], _ done: @escaping (String?) -> Void) {
    if link(to: peer) != nil { return done(nil) }
    if peer == host.id { return done("the peer is this daemon") }
    if tries[peer] != nil {
      tries[peer]?.append(done)
      return
    }
    var addresses = given
    for address in ((places[peer] ?? []) + (search?(peer) ?? [])).withoutNames
    where !addresses.contains(address) { addresses.append(address) }
    let circuits = relays.filter { $0.peer != peer }.compactMap {
      try? Multiaddr("\($0)/p2p-circuit")
    }
    let whole = (addresses.prefix(Limits.anycastAddresses) + circuits).compactMap {
      $0.ending(with: peer)
    }
    if whole.isEmpty { return done("no address of the peer is known") }
    tries[peer] = [done]
    PeerCall(host, whole) { [weak self] link, reason in
      // The host tells of it a little later.
      if let link { self?.add(link) }
      for callback in self?.tries.removeValue(forKey: peer) ?? [] { callback(reason) }
    }.begin()
  }
}

extension [Multiaddr] {
  /// The addresses that can be dialled without a look-up. Others from peers and registries are not: a name may lead anywhere,
  /// and holds a lookup thread for as long as a server of their choice likes.
  var withoutNames: [Multiaddr] { filter { !$0.hasName } }
}

extension Multiaddr {
  /// The address with this peer at its end; nil when it names another one.
  func ending(with peer: PeerID) -> Multiaddr? {
    if let named = self.peer { return named == peer ? self : nil }
    return try? Multiaddr("\(self)/p2p/\(peer)")
  }

  /// True for every address of a machine: of use to itself only.
  var isUnspecified: Bool {
    guard let first = parts.first, first.code == .ip4 || first.code == .ip6 else { return false }
    return first.value.allSatisfy { $0 == 0 }
  }
}
