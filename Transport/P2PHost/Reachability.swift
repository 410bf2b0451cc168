internal import Base
internal import Loop
internal import P2P

/// Whether others can dial this peer: those that serve AutoNAT try, and most of the latest answers decide.
final class Reachability {
  private unowned let host: PeerHost
  private let changed: (Bool) -> Void
  /// The latest answers, one a peer.
  private var answers: [(peer: PeerID, isReached: Bool)] = []
  private var isReachable = false

  /// `changed` is told the first time that peers reach this one, and each time that this changes.
  init(_ host: PeerHost, _ changed: @escaping (Bool) -> Void) {
    self.host = host
    self.changed = changed
    host.described.append { [weak self] link in
      if self?.answers.contains(where: { $0.peer == link.peer }) == false { self?.ask(link) }
    }
    tick()
  }

  private func tick() {
    for link in host.directLinks.lazy.filter(Self.canAsk).prefix(Limits.p2pReachAnswers) {
      ask(link)
    }
    host.loop.schedule(after: .minutes(Limits.p2pReachMinutes)) { [weak self] in self?.tick() }
  }

  private static func canAsk(_ link: PeerLink) -> Bool {
    !link.isRelayed && !link.endsWithStreams
      && link.identify?.protocols.contains(AutoNat.name) == true
  }

  private func ask(_ link: PeerLink) {
    guard Self.canAsk(link), let peer = link.peer, let said = link.identify else { return }
    // Behind a NAT that forwards ports, only the others know the host's address.
    let seen = said.observed?.place?.host
    let places = host.addresses + (seen.map { host.listening(at: $0) } ?? [])
    var unique: [Multiaddr] = []
    for place in places where place.tcp != nil && !unique.contains(place) { unique.append(place) }
    let question = AutoNatQuestion(.dial(host.id, unique)) { [weak self] isReached in
      self?.receive(isReached, from: peer)
    }
    link.open([AutoNat.name], question) { _ in }
  }

  private func receive(_ isReached: Bool, from peer: PeerID) {
    answers.removeAll { $0.peer == peer }
    answers.append((peer, isReached))
    if answers.count > Limits.p2pReachAnswers { answers.removeFirst() }
    let most = 2 * answers.count(where: \.isReached) > answers.count
    guard most != isReachable else { return }
    isReachable = most
    changed(most)
  }
}

/// Asks one peer to dial this one back.
private final class AutoNatQuestion: PeerStreamDriver {
  private let question: AutoNat
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private let done: (Bool) -> Void

  /// `done` is called when the peer has tried: one that refuses says nothing about this one.
  init(_ question: AutoNat, _ done: @escaping (Bool) -> Void) {
    self.question = question
    self.done = done
  }

  override func receiveOpened() { _ = stream?.write(question.delimited[...]) }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    guard let message = try? reader.next(&input, "answers of AutoNAT") else { return }
    stream?.finish()
    switch try? AutoNat(bytes: message) {
    case .answer(.ok, _, _): done(true)
    case .answer(.dialError, _, _): done(false)
    default: break
    }
  }
}
