internal import AgentBase
internal import Base

/// Selects the node and the carrier for an agent's calls in one cluster.
///
/// A race of the named addresses finds the first node. From then on `RelayChoice` moves an agent that seeks the nearest node, and
/// races only choose the carrier. Any other agent races its addresses again after each failure.
final class NodeSelector {
  let policy: RelayPolicy
  let bypass: Bypass
  /// Hears of the node in use after each move and each list, so that sign-in and the registry can follow.
  var onTarget: ((RelayTarget) -> Void)?
  var onMove: (() -> Void)?
  /// The credential of the probes of sessions.
  var metadata: [(String, String)] = []

  private let loop: any HostLoop
  private let monitor: ConnectionMonitor
  private let finder: WayFinder
  /// nil: the named addresses are an order of preference, or the selector is closed.
  private var choice: RelayChoice?
  private var targets: [RelayTarget]
  /// The last winner; nil before the first, and after `close`.
  private(set) var way: Way?
  /// A stream has had no answer, so a health check does not prove a way.
  private var triesStreams = false
  private var survey: NodeSurvey?
  private var heartbeat = Cancellation()
  private var timer = Cancellation()
  /// The next question for the fitness of a node, if there is no `choice` that asks.
  private var fitnessTimer = Cancellation()

  init(
    _ policy: RelayPolicy, seeksNearest: Bool, leads: [String], _ monitor: ConnectionMonitor,
    on loop: any HostLoop
  ) {
    let named = policy.named
    self.policy = policy
    self.monitor = monitor
    self.loop = loop
    targets = named
    bypass = Bypass(on: loop)
    choice =
      seeksNearest
      ? RelayChoice(named: named.map { $0.route }, pace: 1 - loop.randomFraction() / 4) : nil
    finder = WayFinder(
      named.map { policy.entrance(to: $0, of: named.count) }, keepsOrder: !seeksNearest, on: loop)
    finder.leads = leads
    bypass.candidates = { [self] in bypassCandidates() }
    finder.probe = { [self] in probe($0, $1) }
    finder.onWin = { [self] in receiveWinner($0, replacing: $1) }
    finder.onSilence = { [self] in monitor.receiveFailure(finder.entrances[0].ways[0].silence) }
    advanceSoon()
  }

  /// `error`: what the waiting calls hear; nil: nothing.
  func close(_ error: AgentError? = nil) {
    choice = nil
    onTarget = nil
    onMove = nil
    timer.cancelAndClear()
    heartbeat.cancelAndClear()
    survey.take()?.close()
    fitnessTimer.cancelAndClear()
    way = nil
    bypass.close()
    finder.close(error)
  }

  // MARK: calls

  func adopt(_ dial: EarlyDial) { dial.hand(to: finder.entrances[0].ways[0]) }

  func find(_ done: @escaping (Result<Way, LostRace>) -> Void) -> Cancellation { finder.find(done) }

  /// Returns why a way that has won as the last resort carries no session, and has the next call race again. nil: it may.
  func checkSessions(on way: Way) -> AgentError? {
    guard let error = way.failure, error.reason == .wrongService else { return nil }
    finder.doubt(way)
    let fallbacks = finder.entrance(of: way)?.ways.filter { $0 !== way } ?? []
    let errors = fallbacks.map { $0.failure ?? $0.silence }
    return errors.reduce(error.because(.httpPort)) { $0.followed(byFallback: $1) }
  }

  func noteAnswer(on way: Way) { finder.noteAnswer(on: way) }

  func noteHeartbeat(on way: Way, roundTrip: Interval) {
    if way === self.way { choice?.receivePong(after: roundTrip, at: now) }
  }

  /// Notes a failed call, unless the agent has moved since the call began.
  func noteFault(on way: Way, isSilent: Bool) {
    guard way === self.way else { return }
    if isSilent { triesStreams = true }
    finder.noteFailure(on: way)
    choice?.receiveCallFailure(at: now)
    advanceSoon()
  }

  /// Checks once whether the way buffers streams, without blaming the node.
  func doubtStreams(on way: Way) {
    guard way === self.way, way.carrier == .http2, !exchange(&triesStreams, with: true) else {
      return
    }
    finder.doubt(way)
    _ = finder.find { _ in }
  }

  func receive(_ list: RelayList) {
    guard let route = choice?.current else { return }
    let listed = policy.targets(in: list)
    targets = listed + targets.filter { $0.route == route }.prefix(1)
    if way != nil, let present = target(route) { onTarget?(present) }
    var effects: [RelayChoice.Effect] = []
    choice?.receiveRoutes(listed.map { $0.route }, isComplete: list.isComplete, into: &effects)
    advance(after: effects)
  }

  // MARK: races

  private var now: Instant { loop.now.monotonic }

  private func target(_ route: RelayRoute) -> RelayTarget? { targets.first { $0.route == route } }

  private func probe(_ way: Way, _ done: @escaping (ProbeVerdict) -> Void) -> Cancellation {
    var second = Cancellation()
    // Where the agent has needed WebSocket, a proxy that refuses the health check passes no gRPC at all.
    let mayBeFiltered = choice?.current.isNamed != false && self.way?.carrier != .websocket
    let first = HealthCheck.run(on: way, mayBeFiltered: mayBeFiltered) { [self] verdict in
      way.failure = verdict.error
      let staysOpen = triesStreams && way.carrier == .http2
      guard verdict == .doubtful || verdict == .passed && staysOpen else { return done(verdict) }
      second = HealthCheck.trySession(on: way, metadata: metadata, staysOpen: staysOpen) {
        way.failure = $0.error
        // A proxy may pass only channels.
        done($0 != .passed && verdict == .doubtful ? verdict : $0)
      }
    }
    return Cancellation {
      first.cancel()
      second.cancel()
    }
  }

  private func receiveWinner(_ winner: Way, replacing replaced: Way?) {
    let before = exchange(&way, with: winner)
    monitor.receiveWay(
      winner, isFallback: finder.entrance(of: winner)?.ways[0].carrier != winner.carrier)
    if before === winner { return }
    bypass.stop()
    scheduleFitnessCheck(after: .seconds(0))
    replaced?.disconnect()
    // Calls follow to a better carrier, and away from one that buffers them. Other calls may still end well where they are.
    if finder.entrance(of: winner)?.has(before) == true, winner.carrier == .http2 || triesStreams {
      before?.disconnect()
    }
    if choice != nil, finder.entrances.count > 1 {
      finder.keepWinnerOnly()
      let route = RelayRoute(relay: finder.entrances[0].place.address, isNamed: true)
      choice?.receiveWinner(route, at: now)
    }
    if let present = choice.flatMap({ target($0.current) }) { onTarget?(present) }
    if before != nil { choice?.restartHeartbeats(at: now) }
    advanceSoon()
    onMove?()
  }

  // MARK: the bypass

  /// The node in use.
  var presentTarget: RelayTarget? {
    guard let route = choice?.current else {
      return targets.first { $0.place.address == finder.entrance(of: way)?.place.address }
    }
    return target(route)
  }

  private func bypassCandidates() -> [Bypass.Candidate] {
    func distance(_ target: RelayTarget) -> Interval {
      choice?.roundTrip(of: target.route) ?? AccessLimits.longestSurvey
    }
    let own: String? = presentTarget?.route.relay
    let others = targets.filter { $0.route.relay != own && $0.route.quic == nil }
    var policy: RelayPolicy = policy
    // The proxy that has made the agent fall back may pass health checks over HTTP/2, and no streams.
    if way?.carrier == .websocket, triesStreams { policy.carriers = .websocket }
    return others.sorted { distance($0) < distance($1) }.map {
      ($0, policy.entrance(to: $0, of: targets.count, mayFallBack: mayFallBack(to: $0)))
    }
  }

  /// An agent does not give up HTTP/2 for a listed node.
  private func mayFallBack(to target: RelayTarget) -> Bool {
    target.route.isNamed || way?.carrier == .websocket
  }

  private func scheduleFitnessCheck(after pause: Interval) {
    guard choice == nil, targets.count > 1 else { return }
    fitnessTimer.cancelAndClear()
    fitnessTimer = loop.schedule(after: pause) { [self] in if let way { askFitness(on: way) } }
  }

  // MARK: the effects of the choice

  private func advanceSoon() { wake(at: now) }

  private func wake(at deadline: Instant?) {
    timer.cancelAndClear()
    guard let deadline, choice != nil else { return }
    timer = loop.schedule(after: max(deadline, now) - now) { [self] in advance() }
  }

  private func advance(after earlier: [RelayChoice.Effect] = []) {
    var effects = earlier
    var ended: [NodeSurvey] = []
    choice?.advance(to: now, into: &effects)
    for effect in effects {
      switch effect {
      case .heartbeat: sendHeartbeat()
      case .askFitness: askFitness()
      case .beginSurvey(let routes): beginSurvey(of: routes)
      case .endSurvey: if let survey = survey.take() { ended.append(survey) }
      case .move(let route): move(to: route, measuredBy: ended.last)
      }
    }
    for survey in ended { survey.close() }
    wake(at: choice?.deadline)
  }

  private func sendHeartbeat() {
    func receive(isServing: Bool) {
      choice?.receiveHeartbeat(isServing: isServing, at: now)
      advanceSoon()
    }
    heartbeat.cancelAndClear()
    heartbeat = finder.find { [self] result in
      guard case .success(let way) = result else { return receive(isServing: false) }
      heartbeat = HealthCheck.run(on: way, mayBeFiltered: choice?.current.isNamed == true) {
        receive(isServing: $0.isServing)
      }
    }
  }

  private func askFitness() {
    _ = finder.find { [self] result in
      if case .success(let way) = result { askFitness(on: way) }
    }
  }

  private func askFitness(on asked: Way) {
    HealthCheck.askFitness(on: asked) { [self] answer in
      guard asked === way else { return }
      if let answer { bypass.receive(answer) }
      let fitness: NodeFitness = answer ?? .unknown
      if let route = choice?.current { choice?.receiveFitness(fitness, of: route, at: now) }
      scheduleFitnessCheck(
        after: fitness == .unknown ? AccessLimits.surveyPause : AccessLimits.fitnessPause)
      advanceSoon()
    }
  }

  private func beginSurvey(of routes: [RelayRoute]) {
    survey = NodeSurvey(on: loop) { [self] finding, route in
      switch finding {
      case .fitness(let fitness): choice?.receiveFitness(fitness, of: route, at: now)
      case .sample(let roundTrip): choice?.receiveSample(roundTrip, of: route)
      case .end(let isServing): choice?.receiveProbeEnd(of: route, isServing: isServing)
      }
      advanceSoon()
    }
    for target in routes.compactMap({ target($0) }) {
      let entrance = policy.entrance(
        to: target, of: targets.count, mayFallBack: mayFallBack(to: target))
      survey?.measure(target.route, at: entrance)
    }
  }

  /// Ends the calls on the old connections. They resume as after any lost connection.
  private func move(to route: RelayRoute, measuredBy survey: NodeSurvey?) {
    guard let (entrances, way) = survey?.take(route) else {
      invariantFailure("the agent moves to \(route.address), which has not answered")
    }
    for old in finder.release() { old.close() }
    finder.replace(by: entrances, proven: triesStreams ? nil : way)
  }
}
