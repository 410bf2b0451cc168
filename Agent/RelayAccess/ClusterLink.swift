package import AgentBase
package import Base
package import Codec

/// An agent's way into one cluster: signs in, locates the nodes and selects one. It sends nothing before its first call.
/// SAFETY: all but the constants is touched on the loop only.
package final class ClusterLink: ClusterAccess, @unchecked Sendable {
  package let peer: String?
  package let api: TokenCalls
  package let monitor: ConnectionMonitor
  package let loop: any HostLoop
  let settings: AccessSettings
  /// The URLs of the token API: the named ones, or those of a peer's site.
  private(set) var apis: [ServicePlace] = []
  /// The registry of the node in use. The version rises with each move and each list.
  private(set) var registry: (place: ServicePlace?, version: UInt64) = (nil, 0)

  private let network: any HostNetwork
  private let memory: RememberedNodes
  /// The addresses and CAs that a guest's proof or a renewed credential has brought.
  private(set) var site: PeerSite?
  /// The gRPC addresses of the settings; empty: the token API names them.
  private var namedRelays: [String]
  private var locator: RelayLocator
  /// nil until the first call knows the relay's ports.
  private var selector: NodeSelector?
  /// The dial stays set once it is over, so that an agent makes only one.
  private var earlyDial: EarlyDial?
  private let router: NameRouter
  /// Set from the first token on.
  private var tenantWatch: Cancellation?
  /// The token API and unary requests use the bypass.
  private var isTenantBypassed = false
  /// The retries that a move brings forward.
  private let retries = Waiters<Void>()
  private let closing = Waiters<Void>()

  /// A guest has no `apis` and no `store`.
  init(
    _ settings: AccessSettings, apis: [ServicePlace], peer: String?, store: (any HostStore)?,
    loop: any HostLoop,
    network: any HostNetwork
  ) {
    self.settings = settings
    self.apis = apis
    namedRelays = settings.relays
    self.peer = peer
    self.loop = loop
    self.network = network
    router = NameRouter(on: loop)
    let first = (settings.relays + settings.apis).first.flatMap { try? ServiceAddress($0) }
    monitor = ConnectionMonitor(address: first?.origin ?? peer ?? "", log: settings.log, on: loop)
    memory = RememberedNodes(store: store)
    let remembered: [ServicePlace] = settings.nearest == false ? [] : memory.places(beside: apis)
    api = TokenCalls(ApiClient(apis, remembered: remembered, settings, monitor, on: loop), settings)
    let known = settings.location?.apis == apis.map { $0.url } ? settings.location : nil
    locator = RelayLocator(apis, known: known, by: api, on: loop)
    api.keeper.onSite = { [self] in move(to: $0) }
  }

  package func whenClosed(_ work: @escaping () -> Void) { _ = closing.add { work() } }

  func close() {
    closing.resume(with: ())
    earlyDial?.close()
    router.close()
    locator.close()
    selector.take()?.close()
    api.close()
    retries.removeAll()
  }

  /// Takes the addresses and the CAs of a renewed credential.
  func move(as renewed: AccessSettings) throws(AgentError) {
    if let error = move(to: PeerSite(urls: renewed.apis, ca: renewed.ca)) { throw error }
    namedRelays = renewed.location == nil ? renewed.relays : []
  }

  private func move(to next: PeerSite) -> AgentError? {
    if site == next { return nil }
    do throws(AgentError) {
      apis = try ServicePlace.list(next.urls, "token API", pinned: next.ca, on: network)
    } catch {
      return error
    }
    site = next
    api.client.move(to: apis)
    let moved = AgentError(
      .transport, "unavailable", "the \(peer == nil ? "relay" : "peer") has new addresses")
    selector.take()?.close(moved)
    exchange(&locator, with: RelayLocator(apis, known: nil, by: api, on: loop)).close(moved)
    receiveMove()
    return nil
  }

  // MARK: locating

  var location: RelayLocation? { locator.location }

  /// Asks the token API for the relay's ports, once.
  package func locate(_ done: @escaping ResultCallback<RelayLocation>) -> Cancellation {
    locator.locate { [self] result in
      if selector == nil, namedRelays.isEmpty, case .success(let location) = result {
        monitor.receiveAddress(location.relays[0])
      }
      done(result)
    }
  }

  /// Locates the relay for an agent that opens, and fails if an answer proves its settings wrong. Gives nil after a warning if
  /// the relay is down or silent.
  package func locateIfUp(_ done: @escaping ResultCallback<RelayLocation?>) -> Cancellation {
    let steps = Steps(done)
    let client = api.client
    func giveUp() {
      client.reportSilence()
      steps.finish(.success(nil))
    }
    let waits = [
      locate(steps.then { steps.finish(.success($0)) }),
      client.outages.add { steps.finish(.success(nil)) },
      loop.schedule(after: AccessLimits.openWait) { if client.isSilent { giveUp() } },
      loop.schedule(after: AccessLimits.longestOpenWait, giveUp),
    ]
    steps.current = Cancellation { for wait in waits { wait.cancel() } }
    return steps.cancellation
  }

  /// The addresses of the node whose token API answers.
  var leads: [String] {
    guard let index = apis.firstIndex(where: { $0.url == api.client.url }) else {
      return locator.location?.leads ?? []
    }
    let relays = namedRelays.isEmpty ? locator.location?.relays ?? [] : namedRelays
    let paired = [relays, locator.location?.registries ?? []].filter { $0.count == apis.count }
    return paired.compactMap { try? ServiceAddress($0[index]).origin }
  }

  /// Starts the search for a node, if it does not run yet.
  func select(_ done: @escaping ResultCallback<NodeSelector>) -> Cancellation {
    func start(_ relays: [String]) -> Result<NodeSelector, AgentError> {
      if let selector { return .success(selector) }
      return Result { () throws(AgentError) in try makeSelector(relays) }
    }
    let named = namedRelays
    guard named.isEmpty else { return loop.soon { done(start(named)) } }
    return locate { done($0.flatMap { start($0.relays) }) }
  }

  private func makeSelector(_ relays: [String]) throws(AgentError) -> NodeSelector {
    var places = (
      relays: try ServicePlace.list(relays, "relay", pinned: apis[0].ca, on: network), apis: apis
    )
    if namedRelays.isEmpty, let standIn = location?.standIn {
      places.relays.append(standIn.relay)
      places.apis.append(standIn.api)
    }
    let policy = RelayPolicy(
      relays: places.relays, apis: places.apis,
      trustsNetwork: settings.nearest == true, usesQuic: settings.usesQuic,
      carriers: settings.carrier,
      isLocated: namedRelays.isEmpty
        || settings.location != nil && locator.location?.relays == relays,
      isGuest: peer != nil)
    let seeksNearest = settings.nearest != false
    let made = NodeSelector(policy, seeksNearest: seeksNearest, leads: leads, monitor, on: loop)
    selector = made
    if let earlyDial { made.adopt(earlyDial) }
    made.onMove = { [self] in receiveMove() }
    made.onTarget = { [self] target in
      if !isTenantBypassed { follow(target) }
    }
    made.bypass.onChange = { [self] in receiveBypassChange() }
    guard seeksNearest else { return made }
    var mayWarn = peer == nil && relays.count == 1
    locator.presentWay = { made.way }
    locator.watch { [self] list in
      made.receive(list)
      remember(list)
      guard list.hasWildcards, exchange(&mayWarn, with: false) else { return }
      monitor.warn(
        "the relay lists nodes as 0.0.0.0 or [::], and the agent cannot fail over to those: "
          + "give the agent several addresses, set public.host on the nodes, or upgrade them")
    }
    return made
  }

  private func remember(_ list: RelayList) {
    do throws(AgentError) {
      try memory.remember(list, from: apis)
      api.client.forgetRemembered(except: memory.places(beside: apis))
    } catch {
      monitor.warn("cannot store the addresses of the relay's nodes: \(error.text)")
    }
  }

  private func receiveMove() {
    monitor.receiveMove()
    loop.soon { [retries] in retries.resume(with: ()) }
  }

  private func follow(_ target: RelayTarget) {
    if let place = target.api { api.client.follow(place) }
    registry = (target.registry, registry.version + 1)
  }

  // MARK: the bypass

  package var hasBypass: Bool { selector?.bypass.node != nil }

  package func watchRoute(of name: String, usesBypass: Bool, _ onChange: @escaping (Bool) -> Void)
    -> Cancellation
  {
    router.watch(name, usesBypass: usesBypass, onChange)
  }

  private func receiveBypassChange() {
    receiveMove()
    guard let own = selector?.way else { return router.stop() }
    guard let other = selector?.bypass.node?.way else {
      monitor.inform("the agent uses only \(own.address)")
      return router.stop()
    }
    monitor.warn("\(own.address) has no quorum, so the agent also uses \(other.address)")
    router.start { HealthCheck.askIsCutOff(from: $0, on: own, $1) }
  }

  private func watchTenant(in token: String) {
    guard tenantWatch == nil, let tenant = try? RelayClaims.read(token).get().org else { return }
    tenantWatch = router.watch(tenant) { [self] usesBypass in
      isTenantBypassed = usesBypass
      if let target = usesBypass ? selector?.bypass.node?.target : selector?.presentTarget {
        follow(target)
      }
    }
  }

  /// Like `reachNode`, but gives the bypass if the agent's own node is cut off from the channel.
  package func reachNode(ofChannel name: String, _ done: @escaping ResultCallback<ReachedNode>)
    -> Cancellation
  {
    let steps = Steps(done)
    steps.current = reachNode(
      steps.then { [self] own in
        guard hasBypass else { return steps.finish(.success(own)) }
        steps.current = HealthCheck.askIsCutOff(from: name, on: own.way) { isCutOff in
          steps.finish(.success(isCutOff == true ? own.bypass ?? own : own))
        }
      })
    return steps.cancellation
  }

  // MARK: reaching a node

  package func reach(
    usingBypass: Bool, _ done: @escaping (Result<any NodeAccess, AgentError>) -> Void
  ) {
    func choose(beside own: ReachedNode) -> Result<ReachedNode, AgentError> {
      guard usingBypass else { return checkSessions(at: own) }
      return own.bypass.map { .success($0) } ?? .failure(.noQuorum)
    }
    monitor.receiveAttempt()
    _ = reachNode { [self] result in
      switch result.flatMap(choose) {
      case .success(let node): done(.success(node))
      case .failure(var error):
        if error.isMisconfigured, error.reason == .httpPort {
          error.kind = .runtime
          error.code = "unimplemented"
          error.text = "\(monitor.connection.address) has no queues: \(error.text)"
        }
        done(.failure(error))
      }
    }
  }

  private func checkSessions(at node: ReachedNode) -> Result<ReachedNode, AgentError> {
    guard let error = selector?.checkSessions(on: node.way) else { return .success(node) }
    return .failure(explain(LostRace(failures: [(way: node.way, error: error)])))
  }

  package func reachNode(_ done: @escaping ResultCallback<ReachedNode>) -> Cancellation {
    let steps = Steps(done)
    func find(bearing token: String?) {
      if let token { watchTenant(in: token) }
      steps.current = select(
        steps.then { [self] selector in
          selector.metadata = SignIn.metadata(bearing: token)
          steps.current = selector.find { [self] result in
            let node = result.map { ReachedNode($0, token: token, selector, api.keeper, monitor) }
            steps.finish(node.mapError { explain($0) })
          }
        })
    }
    if api.hasKey {
      steps.current = api.keeper.token(steps.then { find(bearing: $0) })
      dialEarly()
    } else {
      find(bearing: nil)
    }
    return steps.cancellation
  }

  private func dialEarly() {
    guard selector == nil, earlyDial == nil, settings.carrier.allows(.http2) else { return }
    let relays: [String] = namedRelays.isEmpty ? location?.relays ?? [] : namedRelays
    guard let first = relays.first, let api = apis.first,
      let place = try? ServicePlace(first, pinned: api.ca, on: network),
      network.offers(.http2, to: place)
    else { return }
    let timeouts: ConnectionTimeouts = ConnectionTimeouts(addresses: Set(relays).count)
    // The host carries the first calls on the connection of the sign-in, if both have the same timeouts.
    let isAlike: Bool = timeouts.silence == ConnectionTimeouts(addresses: apis.count).silence
    if place.isSecure, place.address == api.address, isAlike { return }
    earlyDial = EarlyDial(to: Way(place, .http2, timeouts), on: loop)
  }

  private func explain(_ loss: LostRace) -> AgentError {
    let (way, error) = loss.foremost
    monitor.receiveAddress(way.address)
    // The operator of a guest's own cluster can correct a peer's certificate while the guest waits.
    guard !monitor.hasConnected, loss.failures.allSatisfy({ AddressMistake($0.error) != nil }),
      let mistake = AddressMistake(error), peer == nil || mistake == .httpPort
    else { return error }
    return mistake.concluding(error)
  }

  /// Sends one request of a method that older nodes lack. The agent does not leave a node for lacking it.
  package func ask<Response: ProtoMessage>(
    _ path: String, _ frame: Bytes, metadata: [(String, String)],
    _ done: @escaping ResultCallback<Response>
  ) -> Cancellation {
    let steps = Steps(done)
    steps.current = reachNode(
      steps.then { [self] own in
        let node: ReachedNode = isTenantBypassed ? own.bypass ?? own : own
        steps.current = FirstAnswer.ask(
          path, frame, metadata: node.metadata + metadata, on: node.way, within: node.answerTimeout,
          of: loop
        ) { message, end in
          if message != nil {
            node.noteAnswer()
          } else if end.blamesNode, end.error.reason != .wrongService {
            node.noteFault(isSilent: false)
          }
          steps.finish(end.result(message, of: path))
        }
      })
    return steps.cancellation
  }

  // MARK: failures

  package var outage: AgentError? {
    monitor.connection.error.flatMap { $0.kind == .transport ? $0 : nil }
  }

  package func noteFailure(_ error: AgentError) {
    if error.kind == .auth { api.keeper.doubt() }
    monitor.receiveFailure(monitor.addressed(error))
  }

  package func retry(
    after pause: Interval, failedAt node: (any NodeAccess)?, _ work: @escaping () -> Void
  ) -> Cancellation {
    if let node, let way = selector?.way, way.address != node.address { return loop.soon(work) }
    let steps = Steps<Void> { _ in work() }
    let move = retries.add { steps.finish(.success(())) }
    let timer = loop.schedule(after: loop.jittered(pause)) {
      steps.finish(.success(()))
    }
    steps.current = Cancellation {
      move.cancel()
      timer.cancel()
    }
    return steps.cancellation
  }
}

extension RpcEnd {
  /// Returns the result of a unary call that has ended so.
  func result<Response: ProtoMessage>(_ message: [UInt8]?, of path: String)
    -> Result<Response, AgentError>
  {
    if let message, let response = try? Response(decoding: message) { return .success(response) }
    guard status == .ok else { return .failure(error) }
    return .failure(AgentError(.transport, "internal", "an answer to \(path) that cannot be read"))
  }
}

extension ClusterLink {
  /// Waits for half to all of the pause before a retry, or until the agent has moved since the failed call began.
  package func rest(_ pause: Interval, begunAt moves: Int) -> Future<Void> {
    Future { [self] done in
      retry(after: moves == monitor.moves ? pause : .seconds(0), failedAt: nil) {
        done(.success(()))
      }
    }
  }
}
