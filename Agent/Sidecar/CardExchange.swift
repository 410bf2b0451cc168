internal import Base
internal import Codec
internal import Loop
internal import P2P
internal import P2PHost
internal import RegistryMessages
internal import TaskMessages

/// Cards of agents: the own one is shown to every peer, theirs are kept. `/agentanycast/card/1.0`: the side that opens the
/// stream writes its card, then the other one.
///
/// Two daemons exchange cards before their engines learn of the connection, so the receiver of a task always knows its
/// sender. A card that names another peer than the connection has proved is dropped.
final class CardExchange: @unchecked Sendable {
  static let name = "/agentanycast/card/1.0"

  private let connector: PeerConnector
  fileprivate var loop: EventLoop { connector.host.loop }
  private(set) var own: AnycastAgentCard?
  private var cards: [PeerID: AnycastAgentCard] = [:]
  private var ages: [PeerID: UInt64] = [:]
  private var count: UInt64 = 0
  /// A peer has shown its card; nil: the card is forgotten.
  var onCard: ((PeerID, AnycastAgentCard?) -> Void)?

  init(_ connector: PeerConnector) {
    self.connector = connector
    connector.host.serve(Self.name) { [unowned self] link in CardAnswer(self, link) }
  }

  func card(of peer: PeerID) -> AnycastAgentCard? { peer == connector.host.id ? own : cards[peer] }

  /// Agents whose cards have the skill and whose programs run: the own one, and those that are connected.
  func agents(with skill: String) -> [AnycastSkillRegistration] {
    let near = cards.filter { connector.peers[$0.key] != nil }.map { ($0.key, $0.value) }
    let all = near + (own.map { [(connector.host.id, $0)] } ?? [])
    return all.filter { $0.1.serves(skill) }.map { peer, card in
      AnycastSkillRegistration(
        peerID: peer.description,
        skills: card.skills.map { AnycastSkillInfo(skillID: $0.id, description: $0.description) },
        agentName: card.name, agentDescription: card.description)
    }
  }

  /// Shows the card to all peers. It names this daemon already.
  func show(_ card: AnycastAgentCard) {
    own = card
    for peer in Array(connector.peers.keys) { ask(peer) { _ in } }
  }

  /// Exchanges cards with a connected peer. `done` gets its card, or nil when it shows none.
  func ask(_ peer: PeerID, _ done: @escaping (AnycastAgentCard?) -> Void) {
    guard let link = connector.link(to: peer) else { return done(nil) }
    let question = CardQuestion(self, link, done)
    link.open([Self.name], question) { _ in question.end(nil) }
  }

  /// What a peer is shown by a daemon whose agent has said nothing yet: only who it is.
  fileprivate var shown: AnycastAgentCard {
    own ?? AnycastAgentCard(p2pExtension: .naming(connector.host.id))
  }

  /// Keeps a card that the peer of this connection has shown; nil when it is another agent's, or none.
  fileprivate func take(_ frame: [UInt8], from link: PeerLink) -> AnycastAgentCard? {
    guard let peer = link.peer, var card = try? AnycastAgentCard(decoding: frame) else {
      return nil
    }
    let real = AnycastP2PExtension.naming(peer)
    var said = card.p2pExtension ?? real
    guard said.peerID.isEmpty || said.peerID == real.peerID,
      said.didKey.isEmpty || said.didKey == real.didKey
    else { return nil }
    said.peerID = real.peerID
    said.didKey = real.didKey
    // Whoever reads a card takes them for proved.
    said.verifiableCredentials = said.verifiableCredentials.prefix(Limits.didCredentials)
      .filter { Credential.isProved($0, about: peer) }
    card.p2pExtension = said
    // The card of a daemon without an agent.
    if card.name.isEmpty, card.skills.isEmpty { return nil }
    if cards[peer] != card { onCard?(peer, card) }
    keep(card, of: peer)
    return card
  }

  func keep(_ card: AnycastAgentCard, of peer: PeerID) {
    if cards[peer] == nil, cards.count >= Limits.anycastCards { dropOne() }
    cards[peer] = card
    count += 1
    ages[peer] = count
  }

  private func dropOne() {
    let gone = ages.filter { connector.peers[$0.key] == nil }
    guard let oldest = (gone.isEmpty ? ages : gone).min(by: { $0.value < $1.value }) else { return }
    cards[oldest.key] = nil
    ages[oldest.key] = nil
    onCard?(oldest.key, nil)
  }
}

extension AnycastAgentCard {
  fileprivate func serves(_ skill: String) -> Bool {
    skills.contains { $0.id == skill } && p2pExtension?.unservedSkills.contains(skill) != true
  }
}

extension AnycastP2PExtension {
  /// The part of a card that says whose it is.
  static func naming(_ peer: PeerID) -> AnycastP2PExtension {
    AnycastP2PExtension(peerID: peer.description, didKey: peer.didKey)
  }
}

/// Either side's reading: one frame, within a time.
private class CardReader: PeerStreamDriver {
  let exchange: CardExchange
  weak var peer: PeerLink?
  private var cutter = FrameCutter(limit: Limits.anycastCardBytes)
  private var timer = TimerID.none
  private let loop: EventLoop

  init(_ exchange: CardExchange, _ link: PeerLink) {
    self.exchange = exchange
    peer = link
    loop = exchange.loop
  }

  func take(_ frame: [UInt8]?) {}

  final func write(_ card: AnycastAgentCard) {
    // A card is shorter than a stream's queue.
    _ = stream?.write(FrameCutter.frame(card.encoded())[...])
  }

  override func receiveOpened() {
    timer = loop.schedule(after: .seconds(Limits.anycastCardSeconds)) { [weak self] in
      self?.stream?.reset()
    }
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    cutter.add(bytes)
    do throws(FrameCutter.TooLong) {
      if let frame = try cutter.next() { take(frame) }
      // One card is all that a side has to say.
      if cutter.bufferedBytes > 4 + Limits.anycastCardBytes { stream?.reset() }
    } catch {
      stream?.reset()
    }
  }

  override func receiveEnd() {
    take(nil)
    stream?.finish()
  }

  override func receiveClosed(_ reason: String) {
    loop.cancel(timer)
    take(nil)
  }
}

private final class CardQuestion: CardReader {
  private var done: ((AnycastAgentCard?) -> Void)?

  init(
    _ exchange: CardExchange, _ link: PeerLink, _ done: @escaping (AnycastAgentCard?) -> Void
  ) {
    self.done = done
    super.init(exchange, link)
  }

  func end(_ card: AnycastAgentCard?) {
    done?(card)
    done = nil
  }

  override func receiveOpened() {
    super.receiveOpened()
    write(exchange.shown)
  }

  override func take(_ frame: [UInt8]?) {
    guard done != nil else { return }
    let card = frame.flatMap { frame in peer.flatMap { exchange.take(frame, from: $0) } }
    end(card)
    stream?.finish()
  }
}

private final class CardAnswer: CardReader {
  private var isAnswered = false

  override func take(_ frame: [UInt8]?) {
    guard !isAnswered, let frame, let peer else { return }
    isAnswered = true
    _ = exchange.take(frame, from: peer)
    if let own = exchange.own { write(own) }
    stream?.finish()
  }
}
