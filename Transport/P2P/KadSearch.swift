internal import Base

/// One way through the network towards a key: asks the closest peers that it knows for closer ones, until the closest of all have
/// answered.
struct KadSearch: Sendable {
  private enum State { case fresh, asked, answered, silent }
  private struct Candidate {
    let peer: KadPeer
    let distance: KadPoint
    var state = State.fresh
  }

  let key: [UInt8]
  private let point: KadPoint
  private let own: PeerID
  /// Ends as soon as it knows so many providers; nil: it looks for none.
  let wanted: Int?
  /// The closest first.
  private var candidates: [Candidate] = []
  private var seen: Set<PeerID> = []
  private var asked = 0
  private var open = 0
  /// Providers by their ids, until they are handed on: `true` once that is so.
  private var providers: [PeerID: Bool] = [:]
  private var found: [KadPeer] = []

  init(_ key: [UInt8], wanted: Int?, own: PeerID, from peers: [KadPeer]) {
    self.key = key
    self.wanted = wanted
    self.own = own
    point = KadPoint(of: key)
    add(peers)
  }

  private mutating func add(_ peers: [KadPeer]) {
    for peer in peers where peer.id != own && seen.insert(peer.id).inserted {
      let distance = KadPoint(of: peer.id.bytes).distance(to: point)
      let at = candidates.firstIndex { distance < $0.distance } ?? candidates.count
      candidates.insert(Candidate(peer: peer, distance: distance), at: at)
      // The furthest of so many would be asked only if all others were silent.
      if candidates.count > 4 * Limits.kadPeers, candidates.last?.state == .fresh {
        candidates.removeLast()
      }
    }
  }

  /// The peers that count: the closest that are not known to be silent.
  private var closest: [Int] {
    Array(
      candidates.indices.lazy.filter { candidates[$0].state != .silent }.prefix(Limits.kadPeers))
  }

  /// The closest peers that have answered.
  var answered: [KadPeer] {
    candidates.filter { $0.state == .answered }.prefix(Limits.kadPeers).map(\.peer)
  }

  var isOver: Bool {
    if let wanted, providers.values.count(where: \.self) >= wanted { return true }
    if asked >= Limits.kadAsked { return open == 0 }
    return closest.allSatisfy { candidates[$0].state == .answered }
  }

  /// Peers to ask next.
  mutating func next() -> [KadPeer] {
    if isOver { return [] }
    var chosen: [KadPeer] = []
    for index in closest where candidates[index].state == .fresh {
      guard open < Limits.kadQuestions, asked < Limits.kadAsked else { break }
      candidates[index].state = .asked
      open += 1
      asked += 1
      chosen.append(candidates[index].peer)
    }
    return chosen
  }

  /// A peer has answered; nil: it has not. False when it was not asked.
  mutating func receive(_ answer: KadMessage?, from peer: PeerID) -> Bool {
    guard let at = candidates.firstIndex(where: { $0.peer.id == peer && $0.state == .asked }) else {
      return false
    }
    open -= 1
    candidates[at].state = answer == nil ? .silent : .answered
    guard let answer else { return true }
    if wanted != nil { note(answer.providers) }
    add(answer.closer)
    return true
  }

  /// One without an address is held back, as the next answer may have some.
  private mutating func note(_ advertised: [KadPeer]) {
    for provider in advertised where provider.id != own && providers[provider.id] != true {
      guard provider.addresses.isEmpty else {
        providers[provider.id] = true
        found.append(provider)
        continue
      }
      providers[provider.id] = false
    }
  }

  /// Providers that were not handed on so far.
  mutating func takeFound() -> [KadPeer] {
    if isOver {
      found += providers.filter { !$0.value }.keys.map { KadPeer($0, at: []) }
      for peer in found { providers[peer.id] = true }
    }
    return exchange(&found, with: [])
  }
}
