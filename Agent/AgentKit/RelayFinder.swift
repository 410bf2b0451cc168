internal import Base
internal import Grpc
internal import Http
internal import Http3
internal import Loop

internal import class Report.Lock

/// The host of `RelayChoice`: fetches the relay's list, runs health checks, and holds the connection in use.
/// SAFETY: all but `position` is touched on the loop only.
final class RelayFinder: RelaySelector, @unchecked Sendable {
  private struct Position {
    var address: String
    var moves = 0
    var registry: ServicePlace?
    /// How often `registry` was set.
    var registryVersion = 0
    /// Carries the calls from the first failure until a node passes a health check. It tries each named address, so that a
    /// program learns what is wrong with them.
    var fallback: OrderedRelays?
  }

  private let loop: AgentLoop
  private let api: TokenApi
  private let policy: RelayPolicy
  private let ca: PinnedCAs?
  private let store = TrustStore.current
  private let warn: @Sendable (String) -> Void
  private let position: Lock<Position>
  private var choice: RelayChoice
  private var targets: [RelayTarget]
  private var connections: NodeConnections
  private var probes: [RelayRoute: GrpcClient] = [:]
  /// By server name. Each has loaded the trusted authorities.
  private var dialers: [String?: Http3Dialer] = [:]
  private var timer = TimerID.none
  private var lister: Task<Void, Never>?
  /// A route in use has passed a health check.
  private var hasFoundNode = false
  private var hasWarned = false
  private var isClosed = false

  init(
    _ policy: RelayPolicy, ca: PinnedCAs?, api: TokenApi, on loop: AgentLoop,
    warn: @escaping @Sendable (String) -> Void = { _ in }
  ) {
    let named = policy.named
    self.loop = loop
    self.api = api
    self.policy = policy
    self.ca = ca
    self.warn = warn
    targets = named
    choice = RelayChoice(named: named.map(\.route))
    position = Lock(Position(address: named[0].route.address))
    connections = NodeConnections { named[0].place.makeClient(on: loop.events, of: named.count) }
  }

  deinit { lister?.cancel() }

  var address: String { position.withLock { $0.fallback?.address ?? $0.address } }
  var moves: Int { position.withLock { $0.moves } }

  /// The registry of the node in use. The version rises with each move and each list.
  var registry: (place: ServicePlace?, version: Int) {
    position.withLock { ($0.registry, $0.registryVersion) }
  }

  func select() -> RelaySelection {
    let (moves, fallback) = position.withLock { ($0.moves, $0.fallback?.select()) }
    return RelaySelection(
      client: { [self] use in
        beginSearch()
        guard let fallback, !hasFoundNode else { return connections[use] }
        return fallback.client(use)
      },
      judge: { [weak self] isWell in
        if let fallback { return fallback.judge(isWell) }
        if !isWell { self?.receiveCallFailure(begunAt: moves) }
      })
  }

  /// The first call starts the search, and does not wait for it. On the loop.
  func beginSearch() {
    guard lister == nil, !isClosed else { return }
    lister = makeLister()
    advance()
  }

  /// Notes a failed call, unless the agent has moved since the call began.
  private func receiveCallFailure(begunAt moves: Int) {
    if moves != self.moves || isClosed { return }
    if !hasFoundNode, policy.relays.count > 1, position.withLock({ $0.fallback == nil }) {
      let fallback = OrderedRelays(policy.relays, on: loop)
      fallback.select().judge(false)
      position.withLock { $0.fallback = fallback }
    }
    choice.receiveCallFailure(at: now)
    advanceSoon()
  }

  private func endFallback() {
    hasFoundNode = true
    let fallback = position.withLock { position in
      if position.fallback != nil { position.moves += 1 }
      return position.fallback.take()
    }
    fallback?.close()
  }

  func close() {
    isClosed = true
    lister?.cancel()
    loop.events.cancel(timer)
    closeProbes()
    endFallback()
    connections.close()
  }

  // MARK: the list

  private func makeLister() -> Task<Void, Never> {
    Task { [weak self, api] in
      var retry = AgentLimits.shortestRest
      while !Task.isCancelled {
        var pause = AgentLimits.listPause
        let list = try? await api.relays()
        if let list { self?.post(list) }
        if list?.isComplete != true {
          retry = min(retry * 4, pause)
          pause = retry
        }
        try? await Task.sleep(for: pause)
      }
    }
  }

  private func post(_ list: RelayList) {
    loop.post { [self] in
      let listed = policy.targets(in: list).filter { $0.route.quic == nil || dialer($0) != nil }
      let inUse = target(choice.current)
      targets = listed + [inUse].compactMap { $0 }
      if let present = target(choice.current) { bringServices(to: present) }
      if list.hasWildcards, !exchange(&hasWarned, with: true), policy.relays.count == 1 {
        warn(
          "the relay lists nodes as 0.0.0.0 or [::], and the agent cannot fail over to those: "
            + "give the agent several addresses, set public.host on the nodes, or upgrade them")
      }
      var effects: [RelayChoice.Effect] = []
      choice.receiveRoutes(listed.map(\.route), isComplete: list.isComplete, into: &effects)
      advance(after: effects)
    }
  }

  private func target(_ route: RelayRoute) -> RelayTarget? { targets.first { $0.route == route } }

  // MARK: effects

  private var now: Instant { loop.events.now.monotonic }

  /// Advances outside the callback of a connection, which an effect may close.
  private func advanceSoon() { wake(at: now) }

  private func wake(at deadline: Instant?) {
    loop.events.cancel(timer)
    guard let deadline, !isClosed else { return }
    timer = loop.events.schedule(after: max(deadline, now) - now) { [weak self] in self?.advance() }
  }

  private func advance(after earlier: [RelayChoice.Effect] = []) {
    var effects = earlier
    choice.advance(to: now, into: &effects)
    for effect in effects {
      switch effect {
      case .heartbeat: sendHeartbeat()
      case .askFitness: askFitness()
      case .beginSurvey(let routes): routes.compactMap(target).forEach(beginProbe)
      case .endSurvey: closeProbes()
      case .move(let route): if let target = target(route) { move(to: target) }
      }
    }
    wake(at: choice.deadline)
  }

  private func makeClient(_ target: RelayTarget) -> GrpcClient {
    guard let dialer = dialer(target) else {
      return target.place.makeClient(on: loop.events, of: targets.count)
    }
    return GrpcClient(
      loop: loop.events, endpoint: target.place.endpoint, dialer: dialer,
      settings: HttpSettings(addresses: targets.count))
  }

  /// Returns nil for a route over TCP, and when GnuTLS cannot load the authorities: the agent then stays on TCP.
  private func dialer(_ target: RelayTarget) -> Http3Dialer? {
    if target.route.quic == nil { return nil }
    let name = target.place.serverName
    if let known = dialers[name] { return known }
    if let ca {
      dialers[name] = try? Http3Dialer(caCertificates: ca.certificates(), serverName: name)
    } else {
      dialers[name] = try? Http3Dialer(serverName: name, store: store)
    }
    return dialers[name]
  }

  private func sendHeartbeat() {
    HealthCheck.run(choice.current, on: connections[.shared]) { [weak self, moves] isServing in
      guard let self, moves == self.moves else { return }
      choice.receiveHeartbeat(isServing: isServing, at: now)
      if isServing { endFallback() }
      advanceSoon()
    }
  }

  private func askFitness() {
    HealthCheck.askFitness(on: connections[.shared]) { [weak self, moves] fitness in
      guard let self, moves == self.moves else { return }
      choice.receiveFitness(fitness, of: choice.current, at: now)
      advanceSoon()
    }
  }

  private func beginProbe(_ target: RelayTarget) {
    let probe = makeClient(target)
    probes[target.route] = probe
    // Asked first, so that it is known with the first sample.
    HealthCheck.askFitness(on: probe) { [weak self] fitness in
      guard let self, probes[target.route] === probe else { return }
      choice.receiveFitness(fitness, of: target.route, at: now)
    }
    sample(target.route, on: probe, left: AgentLimits.surveySamples)
  }

  private func sample(_ route: RelayRoute, on probe: GrpcClient, left: Int) {
    let sent = now
    HealthCheck.run(route, on: probe) { [weak self] isServing in
      guard let self, probes[route] === probe else { return }
      if isServing { choice.receiveSample(now - sent, of: route) }
      if isServing, left > 1 {
        sample(route, on: probe, left: left - 1)
      } else {
        choice.receiveProbeEnd(of: route, isServing: isServing)
      }
      advanceSoon()
    }
  }

  private func closeProbes() {
    let open = probes.values
    probes = [:]
    for probe in open { probe.close() }
  }

  /// Ends the calls on the old connection. Readers and publishers resume as after any lost connection.
  private func move(to target: RelayTarget) {
    let old = connections
    connections = NodeConnections { makeClient(target) }
    position.withLock {
      $0.address = target.route.address
      $0.moves += 1
    }
    bringServices(to: target)
    endFallback()
    old.close()
  }

  /// Has sign-in and the registry use this node.
  private func bringServices(to target: RelayTarget) {
    if let place = target.api { api.follow(place) }
    position.withLock {
      $0.registry = target.registry
      $0.registryVersion += 1
    }
  }
}
