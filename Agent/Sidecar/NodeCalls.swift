internal import Base
internal import Codec
internal import Grpc
internal import Loop
internal import P2P
internal import P2PHost
internal import TaskMessages
internal import WellKnownMessages

/// The agent's calls about its daemon and peers: `agentanycast.v1.NodeService`, without tasks.
final class NodeCalls: @unchecked Sendable {
  private let connector: PeerConnector
  private let cards: CardExchange
  private let settings: SidecarSettings
  private let startedAt: Instant
  /// The card as the agent gave it, and one with the skills of tools.
  private var agent: AnycastAgentCard?
  private var tools = AnycastAgentCard()
  /// The program of `agent` runs; otherwise its skills are shown as unserved.
  private var isAgentPresent = false
  private let programs: AgentPrograms
  /// The card has changed; it comes with the skills that are served.
  var onCard: ((AnycastAgentCard) -> Void)?
  /// The skills that tools do have changed.
  var onToolSkills: ((Set<String>) -> Void)?

  init(
    _ settings: SidecarSettings, _ connector: PeerConnector, _ cards: CardExchange,
    _ programs: AgentPrograms, startedAt: Instant
  ) {
    self.programs = programs
    self.settings = settings
    self.connector = connector
    self.cards = cards
    self.startedAt = startedAt
    programs.onCard = { [unowned self] card, isPresent in
      agent = card
      isAgentPresent = isPresent
      refresh()
    }
  }

  func register(on server: GrpcServer) {
    server.answer(
      NodeService.getNodeInfo, AnycastGetNodeInfoRequest.self, AnycastGetNodeInfoResponse.self
    ) { [self] _, answer in
      _ = answer(.success(AnycastGetNodeInfoResponse(nodeInfo: info)))
    }
    server.answer(
      NodeService.setAgentCard, AnycastSetAgentCardRequest.self, AnycastSetAgentCardResponse.self
    ) { [self] request, answer in _ = answer(setCard(request.card, on: answer.connection)) }
    server.answer(
      NodeService.connectPeer, AnycastConnectPeerRequest.self, AnycastConnectPeerResponse.self
    ) { [self] request, answer in connect(request) { _ = answer($0) } }
    server.answer(
      NodeService.listPeers, AnycastListPeersRequest.self, AnycastListPeersResponse.self
    ) { [self] _, answer in
      _ = answer(.success(AnycastListPeersResponse(peers: peers)))
    }
    server.answer(
      NodeService.getPeerCard, AnycastGetPeerCardRequest.self, AnycastGetPeerCardResponse.self
    ) { [self] request, answer in card(request.peerID) { _ = answer($0) } }
  }

  var info: AnycastNodeInfo {
    AnycastNodeInfo(
      peerID: connector.host.id.description,
      listenAddresses: connector.host.addresses.map(\.description),
      connectedPeers: Int32(clamping: connector.peers.count), startedAt: ProtoTimestamp(startedAt),
      version: PosthouseVersion.text)
  }

  /// Connected peers.
  var peers: [AnycastPeerInfo] {
    let ids = connector.peers.keys.sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }
    return ids.compactMap { describe($0) }
  }

  /// Shows the card again, with the present addresses.
  func refresh() { if agent != nil || !tools.skills.isEmpty { show() } }

  private func show() {
    var card = compose(agent, tools)
    let unserved = Set(isAgentPresent ? [] : agent?.skills.map(\.id) ?? [])
    var served = card
    served.skills.removeAll { unserved.contains($0.id) }
    card.p2pExtension?.unservedSkills = unserved.sorted()
    cards.show(Self.excess(of: card) == nil ? card : served)
    onToolSkills?(Set(tools.skills.map(\.id).filter(isTool)))
    onCard?(served)
  }

  /// Adds the skills of tools to the agent's own, or shows them alone while no agent has come. The reason when they do not fit.
  func add(_ tools: AnycastAgentCard) -> String? {
    if let excess = Self.excess(of: compose(agent, tools)) { return excess }
    self.tools = tools
    show()
    return nil
  }

  /// True once an agent has shown its card.
  var hasAgent: Bool { agent != nil }

  /// True for a skill that a tool does, not the agent.
  func isTool(_ skill: String) -> Bool {
    tools.skills.contains { $0.id == skill } && agent?.skills.contains { $0.id == skill } != true
  }

  private func setCard(
    _ given: AnycastAgentCard?, on connection: Connection?
  ) -> Result<AnycastSetAgentCardResponse, GrpcError> {
    guard let given else { return .failure(GrpcError(.invalidArgument, "card is required")) }
    if let excess = Self.excess(of: compose(given, tools)) {
      return .failure(GrpcError(.invalidArgument, excess))
    }
    if let connection { programs.receiveCard(given, on: connection) }
    return .success(AnycastSetAgentCardResponse())
  }

  /// The reason why a card is too large to show; nil: it fits.
  private static func excess(of card: AnycastAgentCard) -> String? {
    let size = card.encodedSize
    if size <= Limits.anycastCardBytes { return nil }
    return "the card has \(size) bytes, more than \(Limits.anycastCardBytes): shorten its skills"
  }

  /// The agent's card with the skills of tools, and this daemon's names and addresses.
  private func compose(_ agent: AnycastAgentCard?, _ tools: AnycastAgentCard) -> AnycastAgentCard {
    var card = agent ?? tools
    if agent != nil {
      let own = Set(card.skills.map(\.id))
      card.skills += tools.skills.filter { !own.contains($0.id) }
    }
    var part = card.p2pExtension ?? AnycastP2PExtension()
    let own = AnycastP2PExtension.naming(connector.host.id)
    part.peerID = own.peerID
    part.didKey = own.didKey
    part.supportedTransports = ["tcp", "quic"]
    part.relayAddresses = connector.host.addresses.filter { $0.circuit != nil }.map(\.description)
    if part.didWeb.isEmpty { part.didWeb = settings.webName }
    if part.didDns.isEmpty, !settings.domainName.isEmpty {
      part.didDns = "did:dns:" + settings.domainName
    }
    card.p2pExtension = part
    return card
  }

  private func describe(_ peer: PeerID) -> AnycastPeerInfo? {
    guard let entry = connector.peers[peer],
      let link = connector.link(to: peer) ?? entry.links.first
    else { return nil }
    let addresses = link.identify?.addresses.map(\.description) ?? []
    return AnycastPeerInfo(
      peerID: peer.description, addresses: addresses,
      connectionType: link.isRelayed ? .relay : .direct,
      connectedAt: ProtoTimestamp(entry.since))
  }

  private func connect(
    _ request: AnycastConnectPeerRequest,
    _ answer: @escaping (Result<AnycastConnectPeerResponse, GrpcError>) -> Void
  ) {
    let addresses = request.addresses.compactMap { try? Multiaddr($0) }
    if addresses.count < request.addresses.count, addresses.isEmpty {
      return answer(.failure(GrpcError(.invalidArgument, "no address is a multiaddr")))
    }
    connector.names.find(request.peerID) { [self] found in
      switch found {
      case .failure(let error): answer(.failure(error))
      case .success(let peer): connect(peer, at: addresses, answer)
      }
    }
  }

  private func connect(
    _ peer: PeerID, at addresses: [Multiaddr],
    _ answer: @escaping (Result<AnycastConnectPeerResponse, GrpcError>) -> Void
  ) {
    connector.reach(peer, at: addresses) { [self] reason in
      if let reason {
        return answer(.failure(GrpcError(.unavailable, "\(peer) is not reached: \(reason)")))
      }
      // The agent may ask for the card next.
      cards.ask(peer) { [self] _ in
        answer(.success(AnycastConnectPeerResponse(peerInfo: describe(peer))))
      }
    }
  }

  /// Finds the card of an agent, and asks for it if it is not here.
  func card(
    _ text: String, isLocal: Bool = true,
    _ answer: @escaping (Result<AnycastGetPeerCardResponse, GrpcError>) -> Void
  ) {
    connector.names.find(text, isLocal: isLocal) { [cards] found in
      switch found {
      case .failure(let error): answer(.failure(error))
      case .success(let peer):
        if let card = cards.card(of: peer) {
          return answer(.success(AnycastGetPeerCardResponse(card: card)))
        }
        cards.ask(peer) { card in
          if let card { return answer(.success(AnycastGetPeerCardResponse(card: card))) }
          answer(.failure(GrpcError(.notFound, "no card of \(peer) is known")))
        }
      }
    }
  }
}

extension GrpcError {
  static let noPeer = GrpcError(.invalidArgument, "peer_id is no libp2p peer id")
}

extension ProtoTimestamp {
  /// A wall time.
  init(_ time: Instant) {
    let seconds = time.wholeSeconds
    self.init(
      seconds: seconds, nanos: Int32(clamping: time.nanoseconds - seconds * 1_000_000_000))
  }

  /// nil: centuries away.
  var instant: Instant? {
    guard (-9_000_000_000..<9_000_000_000).contains(seconds) else { return nil }
    return Instant(nanoseconds: seconds * 1_000_000_000 + Int64(nanos))
  }
}

extension Instant {
  /// Since 1970, for a wall time.
  var wholeSeconds: Int64 { nanoseconds / 1_000_000_000 }
}
