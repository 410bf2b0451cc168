public import Base
internal import BaseCrypto
internal import Codec
internal import Grpc
internal import GrpcMessages
internal import Http
internal import Loop
internal import Mcp
internal import P2P
internal import P2PHost
public import Report
internal import TaskMessages

/// The daemon beside an agent. The agent calls it over gRPC; it speaks to the daemons of other agents over libp2p. Everything
/// lives on one loop, so that nothing is locked.
public final class Sidecar: @unchecked Sendable {
  private let loop: EventLoop
  private let server: GrpcServer
  private let host: PeerHost
  private let tasks: TaskHost
  private let programs: AgentPrograms
  private let directory: Directory
  private let neighbours: Neighbours?
  private let proxy: McpProxy?
  private var stdio: McpStdio?
  private let web = WebClient(proxies: .current)
  private let health = HealthServer()
  private let log: Log

  /// A connection that died with a change of address is noticed within 40 s, which leaves time to replace it within a minute.
  private static let pingInterval = Interval.seconds(20)

  /// Serves when it returns. `announce` gets the lines that AgentAnycast's daemon prints: `PEER_ID=`, then `LISTEN_ADDR=` for
  /// each address.
  public init(
    _ settings: SidecarSettings, log: Log, announce: (String) -> Void
  ) throws(Fault) {
    self.log = log
    if settings.calls.isServed {
      throw Fault(.conflict, "\(settings.calls): another daemon listens there")
    }
    let bridgeAccess = settings.bridge == nil ? nil : try PortAccess(settings.bridgeFiles, log)
    let toolsAccess = settings.tools == nil ? nil : try PortAccess(settings.toolsFiles, log)
    // Its lock comes first: of two daemons that start together, only one makes the key.
    let store = try TaskStore(directory: settings.storePath)
    let identity = try KeyFile.open(settings.keyPath)
    let loop: EventLoop
    do throws(SocketError) {
      loop = try EventLoop.start(index: 0, name: "sidecar")
    } catch {
      throw Fault(.internal, error.description)
    }
    self.loop = loop
    let host = PeerHost(identity, on: loop, agent: "agentanycastd/\(PosthouseVersion.text)")
    self.host = host
    host.proxies = .current
    host.pingInterval = Self.pingInterval
    let outbound = OutboundClient(settings.outbound, web, proxies: .current, on: loop)
    let connector = PeerConnector(host, outbound)
    let cards = CardExchange(connector)
    let directory = try Directory(settings, connector, cards, log)
    self.directory = directory
    try Self.recall(store, connector, cards)
    let tasks = try TaskHost(settings, connector, Mailbox(connector), store, log)
    self.tasks = tasks
    server = GrpcServer(loops: [loop], settings: Self.patient)
    neighbours = settings.isFoundNearby ? Neighbours(settings, connector, log) : nil
    programs = try Self.recallPrograms(store, tasks, directory, host.id)
    let startedAt = loop.call { loop.now.wall } ?? .zero
    let calls = NodeCalls(settings, connector, cards, programs, startedAt: startedAt)
    if settings.registers { calls.onCard = { directory.register($0) } }
    calls.onToolSkills = { tasks.setToolSkills($0) }
    calls.register(on: server)
    let caller = A2ACaller(tasks, outbound, outageLife: settings.queueLife, log)
    let taskCalls = TaskCalls(tasks, connector, cards, directory, programs, caller)
    taskCalls.register(on: server)
    proxy = settings.proxied.isEmpty ? nil : McpProxy(settings.proxied, calls, tasks, log)
    health.register(on: server)
    health.set(NodeService.serviceName, .serving)
    ReflectionServer(services: [NodeService.serviceName, "grpc.health.v1.Health"])
      .register(on: server)
    try begin(settings, connector, cards, calls)
    _ = loop.call { caller.resume(tasks.outside) }
    announce("PEER_ID=\(host.id)")
    for address in loop.call({ host.addresses }) ?? [] {
      announce("LISTEN_ADDR=\(address)/p2p/\(host.id)")
    }
    try serve(settings, connector, cards, bridgeAccess)
    try serve(McpTools(calls, taskCalls, tasks, directory), settings, toolsAccess)
    try serve(settings.calls)
    log.info("serving", ["peer": .of(host.id), "calls": .of(settings.calls)])
  }

  /// Peers stay known over restarts: a task may wait for one.
  private static func recall(
    _ store: TaskStore, _ connector: PeerConnector, _ cards: CardExchange
  ) throws(Fault) {
    try store.load(.places) { peer, bytes in
      let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
      connector.remember(peer, at: lines.compactMap { try? Multiaddr(String($0)) })
    }
    try store.load(.card) { peer, bytes in
      if let card = try? AnycastAgentCard(decoding: bytes) { cards.keep(card, of: peer) }
    }
    connector.onPlaces = { peer, places in
      let text = places.map { $0.map(\.description).joined(separator: "\n") }
      store.keep(.places, of: peer, text.map { Array($0.utf8) })
    }
    cards.onCard = { store.keep(.card, of: $0, $1?.encoded()) }
  }

  /// The card of the program that served last stays known: the SDK subscribes again after a restart, and sends no card.
  private static func recallPrograms(
    _ store: TaskStore, _ tasks: TaskHost, _ directory: Directory, _ own: PeerID
  ) throws(Fault) -> AgentPrograms {
    var card: AnycastAgentCard?
    try store.load(.servedCard) { peer, bytes in
      guard peer == own else { return store.keep(.servedCard, of: peer, nil) }
      card = try? AnycastAgentCard(decoding: bytes)
    }
    if card?.skills.isEmpty == false { _ = tasks.loop.call { directory.withdrawStale() } }
    let programs = AgentPrograms(tasks, servedCard: card)
    programs.onServedCard = { store.keep(.servedCard, of: own, $0.encoded()) }
    return programs
  }

  /// An agent that is busy with its work answers no pings; one that ended closes its socket.
  private static var patient: Http2Settings {
    var settings = Http2Settings()
    // The SDK holds a stream for each open task; at the limit, its next call would wait without end.
    settings.maximumStreams += Limits.taskSubscriptions
    settings.keepalive = .minutes(60)
    settings.keepaliveTimeout = .minutes(60)
    settings.stallTimeout = .minutes(60)
    return settings
  }

  /// Listens to peers, and connects to those that are known.
  private func begin(
    _ settings: SidecarSettings, _ connector: PeerConnector, _ cards: CardExchange,
    _ calls: NodeCalls
  ) throws(Fault) {
    let bootstrap = Bootstrap(settings, connector, log)
    bootstrap.onRelay = { calls.refresh() }
    _ = loop.call { [neighbours, tasks, directory] in
      // The host keeps it.
      if settings.punchesHoles { _ = HolePuncher(connector.host) }
      if settings.usesRelays { connector.relays = settings.bootstrap }
      connector.search = { neighbours?.addresses(of: $0) ?? [] }
      // The receiver of a task wants to know whose it is: cards first.
      connector.onConnected = { peer, _ in
        cards.ask(peer) { _ in if connector.link(to: peer) != nil { tasks.receiveConnected(peer) } }
      }
      connector.onLost = { peer in
        tasks.receiveLost(peer)
        bootstrap.receiveLost(peer)
      }
      connector.host.onCertificateRotation = { calls.refresh() }
      tasks.onMissing = { directory.locate($0) }
      tasks.onSearch = { directory.reachWorkers(with: $0, $1) }
      tasks.begin()
    }
    try listen(settings)
    _ = loop.call { [neighbours, tasks, directory, log] in
      neighbours?.begin()
      bootstrap.begin()
      AddressWatch(on: connector.host.loop) {
        log.info("the IP addresses of this machine have changed")
        connector.host.tellPeers()
        directory.receiveAddressChange()
        calls.refresh()
        neighbours?.receiveAddressChange()
        tasks.receiveAddressChange()
      }
    }
  }

  private func listen(_ settings: SidecarSettings) throws(Fault) {
    let host = host
    let failure = loop.call { () -> String? in
      for address in settings.listens {
        do { _ = try host.listen(at: address) } catch { return "\(address): \(error)" }
      }
      return nil
    }
    if let failure = failure ?? "the loop does not answer" { throw Fault(.internal, failure) }
  }

  /// Serves what is switched on over HTTP.
  private func serve(
    _ settings: SidecarSettings, _ connector: PeerConnector, _ cards: CardExchange,
    _ access: PortAccess?
  ) throws(Fault) {
    do throws(SocketError) {
      if let place = settings.bridge, let access {
        let sender =
          settings.webhooks.isEmpty
          ? nil : A2AHookSender(settings.webhooks, web, loop, log)
        let desk = A2ADesk(tasks, connector.host, sender)
        let calls = GrpcServer(loops: [loop])
        A2AGrpc.register(desk, access, on: calls)
        let server = HttpServer(
          loops: [loop], grpcCalls: { calls.makeCall(on: $0) }, bodyBytes: Limits.anycastBodyBytes
        ) { _ in
          HttpBridge(
            desk, cards, access, place: settings.bridgePlace, cardVersion: settings.cardVersion,
            document: DidDocument.served(settings.webName, connector.host.id))
        }
        let listener = try access.listen(server, at: place, on: loop)
        log.info("A2A over HTTP", ["address": .of(listener.endpoint)])
      }
      if let place = settings.anp {
        let server = HttpServer(loops: [loop], bodyBytes: Limits.anycastFrameBytes) { _ in
          AnpServer(tasks, cards, connector.host.id)
        }
        let listener = try server.listen(place)
        log.info("ANP", ["address": .of(listener.endpoint)])
      }
      if let place = settings.figures {
        let server = HttpServer(loops: [loop]) { _ in Figures(tasks, connector, settings) }
        let listener = try server.listen(place)
        log.info("metrics", ["address": .of(listener.endpoint)])
      }
    } catch {
      throw Fault(.internal, error.description)
    }
  }

  /// Serves tools for models, and starts the server whose tools are proxied.
  private func serve(_ tools: McpTools, _ settings: SidecarSettings, _ access: PortAccess?)
    throws(Fault)
  {
    do throws(SocketError) {
      if let place = settings.tools, let access {
        // Ed25519 signs deterministically, and this text is signed for nobody else.
        let key = host.identity.sign(Array("key of the MCP port's task handles".utf8))
        let server = HttpServer(loops: [loop], bodyBytes: McpHttp.bodyBytes) { _ in
          McpPort(tools, access, handleKey: key)
        }
        let listener = try access.listen(server, at: place, on: loop)
        log.info("MCP over HTTP", ["address": .of(listener.endpoint)])
      }
    } catch {
      throw Fault(.internal, error.description)
    }
    if settings.speaksMcp {
      stdio = McpStdio(tools, on: loop)
      stdio?.begin()
    }
    let fault = loop.call { [proxy] () -> Fault? in
      do throws(Fault) { try proxy?.begin() } catch { return error }
      return nil
    }
    if let fault = fault ?? nil { throw fault }
  }

  private func serve(_ calls: Endpoint) throws(Fault) {
    if case .unix(let path) = calls, let slash = path.lastIndex(of: "/"), slash > path.startIndex {
      try Folder.make(String(path[..<slash]))
    }
    do throws(SocketError) {
      // Bound beside the path and renamed: whoever sees the file can call.
      server.listen(try ListenSocket(calls, replacing: true))
    } catch {
      throw Fault(.internal, error.description)
    }
  }

  /// Takes no more calls, tells agents and peers, and takes the socket's file away.
  public func close() {
    log.info("ending")
    neighbours?.close()
    proxy?.close()
    health.setAll(.notServing)
    _ = loop.call { [programs] in programs.close() }
    tasks.flush()
    server.closeAll(.unavailable, "the daemon is stopping")
    let host = host
    // The second turn begins when what was written in the first one has left.
    _ = loop.call { host.close() }
    _ = loop.call {}
    directory.close()
    web.close()
    tasks.close()
    stdio?.close()
  }
}
