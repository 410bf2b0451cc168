internal import AgentBase
internal import Base

/// Decides which route an agent uses. An engine: the host calls `advance` after each input and at `deadline`.
///
/// Heartbeats watch the connection in use. Surveys measure routes over new connections, and only a survey moves the agent: so
/// the target has just answered, and a connection that is merely busy does not count as a dead node.
///
/// An agent starts on TCP, and moves to QUIC only after that has answered, so blocked UDP costs no time. The token API and
/// the registry stay on TCP. `AccessLimits` has the times and the margins.
struct RelayChoice: Sendable {
  enum Effect: Equatable {
    /// Asks for one health check on the connection in use; `receiveHeartbeat` takes the result.
    case heartbeat
    /// Asks the node in use for its fitness; `receiveFitness` takes the result. A survey asks each of its nodes too.
    case askFitness
    /// Asks for health checks on a new connection for each route; `receiveSample` and `receiveProbeEnd` take the results.
    case beginSurvey([RelayRoute])
    /// Closes the survey's connections.
    case endSurvey
    /// Closes the connection in use; calls continue on this route.
    case move(RelayRoute)
  }

  private struct Survey {
    let routes: [RelayRoute]
    var pending: Set<RelayRoute>
    var roundTrips: [RelayRoute: Interval] = [:]
    /// From then on one route that has answered is enough to decide.
    var decidesAt: Instant
    var expiresAt: Instant
    /// The route in use has answered a heartbeat during this survey.
    var hasHeartbeat = false
  }

  private(set) var current: RelayRoute
  private var routes: [RelayRoute]
  /// The last measurements of each route. They outlast an outage, so that a near node is watched for its return.
  private var roundTrips: [RelayRoute: [Interval]] = [:]
  private var betterSince: [RelayRoute: Instant] = [:]
  private var survey: Survey?
  private var nextSurvey = Instant.zero
  private var nextFullSurvey = Instant.zero
  private var missing = MissingRoutes()
  /// From then on a routine survey includes the missing routes that have never answered.
  private var nextSearch = Instant.zero
  /// The lowest round trip of the route in use since the last full survey.
  private var baseline: Interval?
  /// Scales the pauses after failures, so that agents do not retry in step.
  private let pace: Double
  /// Surveys left in which a better route is taken at once.
  private var openingSurveys = AccessLimits.openingSurveys
  private var hasCompleteList = false

  private var nextHeartbeat = Instant.zero
  private var heartbeatSent: Instant?
  /// The fastest heartbeat since the last routine survey.
  private var fastestHeartbeat: Interval?
  /// When all routes are surveyed unless a heartbeat is answered first, and how many such surveys came in a row.
  private var alarm: Instant?
  private var alarms = 0
  private var grace = HeartbeatGrace()
  /// Times of recent failed calls on the route in use.
  private var failures: [Instant] = []
  /// Routes that passed health checks while calls failed, and the end of their rest.
  private var restsUntil: [RelayRoute: Instant] = [:]
  /// What each node has last said of itself.
  private var fitness: [RelayRoute: NodeFitness] = [:]
  private var nextFitnessCheck = Instant.zero

  /// Starts on the first route.
  init(named: [RelayRoute], pace: Double = 1) {
    invariant(!named.isEmpty, "an agent without an address")
    self.pace = pace
    routes = named
    current = named[0]
  }

  // MARK: inputs

  /// Replaces the routes. The route in use stays, even when the list lacks it. Up to the first complete list, new routes get
  /// opening surveys.
  mutating func receiveRoutes(
    _ listed: [RelayRoute], isComplete: Bool, into effects: inout [Effect]
  ) {
    let reopens = !hasCompleteList && !listed.allSatisfy(routes.contains)
    if isComplete { hasCompleteList = true }
    let all = listed.contains(current) ? listed : listed + [current]
    routes = all
    roundTrips = roundTrips.filter { all.contains($0.key) }
    fitness = fitness.filter { all.contains($0.key) }
    missing.keepOnly(all)
    guard reopens else { return }
    endSurvey(&effects)
    openingSurveys = AccessLimits.openingSurveys
    nextSurvey = .zero
  }

  mutating func receiveHeartbeat(isServing: Bool, at now: Instant) {
    guard let sent = heartbeatSent else { return }
    heartbeatSent = nil
    // A failed heartbeat has made a connection.
    let backoff: Double = isServing ? 1 : max(Double(min(alarms, 5)) * pace, 1)
    nextHeartbeat = now + AccessLimits.heartbeatPause.scaled(by: backoff)
    survey?.hasHeartbeat = isServing
    if isServing {
      fastestHeartbeat = min(fastestHeartbeat ?? now - sent, now - sent)
      alarm = nil
      alarms = 0
    } else if alarms == 0 {
      alarm = now
    }
  }

  /// The answer to a session's heartbeat puts the next health check off. That check still comes with each question for the node's
  /// fitness, as only it shows a node that drains.
  mutating func receivePong(after roundTrip: Interval, at now: Instant) {
    guard alarm == nil else { return }
    fastestHeartbeat = min(fastestHeartbeat ?? roundTrip, roundTrip)
    nextHeartbeat = max(nextHeartbeat, min(now + AccessLimits.heartbeatPause, nextFitnessCheck))
  }

  /// Takes the route that has won the race of the named addresses.
  mutating func receiveWinner(_ route: RelayRoute, at now: Instant) {
    if route != current { switchRoute(to: route, at: now) }
  }

  /// Forgets the heartbeats of a connection that the agent has left.
  mutating func restartHeartbeats(at now: Instant) {
    heartbeatSent = nil
    fastestHeartbeat = nil
    nextHeartbeat = now
    alarm = nil
    alarms = 0
  }

  mutating func receiveSample(_ roundTrip: Interval, of route: RelayRoute) {
    let lowest = min(survey?.roundTrips[route] ?? roundTrip, roundTrip)
    survey?.roundTrips[route] = lowest
  }

  mutating func receiveProbeEnd(of route: RelayRoute, isServing: Bool) {
    survey?.pending.remove(route)
    if !isServing { survey?.roundTrips[route] = nil }
  }

  mutating func receiveFitness(_ said: NodeFitness, of route: RelayRoute, at now: Instant) {
    let wasIsolated = fitness.updateValue(said, forKey: route) == .isolated
    if said == .sound || said == .regional || wasIsolated { restsUntil[route] = nil }
    guard route == current else { return }
    guard said == .isolated else { return missing.remove(route) }
    if !wasIsolated { nextSurvey = now }
  }

  /// Notes a failed call on the route in use. Failures within one second count once.
  mutating func receiveCallFailure(at now: Instant) {
    if let last = failures.last, now - last < .seconds(1) { return }
    nextHeartbeat = now
    nextFitnessCheck = now
    guard fitness[current, default: .unknown] == .unknown else { return failures = [now] }
    failures = failures.filter { now - $0 < AccessLimits.routeRest } + [now]
    if failures.count < AccessLimits.routeFailures { return }
    failures = []
    restsUntil[current] = now + AccessLimits.routeRest
    nextSurvey = now
    nextFullSurvey = now
  }

  // MARK: time

  /// When `advance` has work without further input; nil: never.
  var deadline: Instant? {
    if routes.count == 1, survey == nil { return nil }
    let heartbeat = heartbeatSent == nil ? nextHeartbeat : .distantFuture
    return min(heartbeat, alarm ?? .distantFuture, surveyEnd ?? nextSurvey)
  }

  mutating func advance(to now: Instant, into effects: inout [Effect]) {
    if let ended = survey, let end = surveyEnd, end <= now {
      endSurvey(&effects)
      decide(ended, at: now, &effects)
      planSearch(after: ended, at: now)
    }
    if deadline == nil { return }
    if let due = alarm, due <= now {
      raiseAlarm(at: now, &effects)
    } else if survey == nil, nextSurvey <= now {
      beginRoutineSurvey(at: now, &effects)
    }
    if heartbeatSent == nil, nextHeartbeat <= now {
      heartbeatSent = now
      // A heartbeat may have to make the connection first: three round trips with TLS.
      alarm = alarm ?? now + grace.length(at: now) + currentRoundTrips(3)
      effects.append(.heartbeat)
      if nextFitnessCheck <= now {
        nextFitnessCheck = now + AccessLimits.fitnessPause
        effects.append(.askFitness)
      }
    }
  }

  /// Returns the lower of the last two measurements: queues only ever add delay, so a single slow one says little.
  func roundTrip(of route: RelayRoute) -> Interval? { roundTrips[route]?.suffix(2).min() }

  private func currentRoundTrips(_ count: Int64) -> Interval {
    Interval(nanoseconds: (roundTrip(of: current)?.nanoseconds ?? 0) * count)
  }

  // MARK: surveys

  private var surveyEnd: Instant? {
    guard let survey else { return nil }
    if survey.pending.isEmpty { return .zero }
    return survey.roundTrips.isEmpty ? survey.expiresAt : survey.decidesAt
  }

  private mutating func raiseAlarm(at now: Instant, _ effects: inout [Effect]) {
    alarms += 1
    if alarms == 1 { grace.noteAlarm(at: now) }
    alarm = now + min(.seconds(Int64(alarms) * 2), AccessLimits.surveyPause).scaled(by: pace)
    // The first alarm replaces a survey under way, whose answers may be older than the fault.
    if alarms > 1, survey != nil { return }
    endSurvey(&effects)
    beginSurvey(routes, wait: AccessLimits.urgentSurveyWait, at: now, &effects)
  }

  /// Measures the routes that were better in a recent measurement, and now and then all that could be.
  private mutating func beginRoutineSurvey(at now: Instant, _ effects: inout [Effect]) {
    let isOpening = openingSurveys > 0
    let own = fastestHeartbeat.take() ?? roundTrip(of: current)
    // A node that has become slower may no longer be the nearest.
    let hasSlowed: Bool = own.map { Self.isClearlyFaster(baseline ?? $0, than: $0) } ?? false
    let isFull = isOpening || nextFullSurvey <= now || hasSlowed
    baseline = isFull ? own : [baseline, own].compactMap { $0 }.min()
    if isFull { nextFullSurvey = now + AccessLimits.fullSurveyPause }
    nextSurvey = now + (isOpening ? AccessLimits.surveyWait : AccessLimits.surveyPause)
    restsUntil = restsUntil.filter { now < $0.value }
    let rivals = routes.filter { route in
      if route == current { return false }
      guard let own, isUsable(current) else { return true }
      if isFull { return Self.prefers(route, .seconds(0), to: current, own) }
      let isDue: Bool = roundTrips[route] != nil || missing.contains(route) && nextSearch <= now
      return isDue && mayBeBetter(route, than: own)
    }
    if rivals.isEmpty {
      betterSince = [:]
      openingSurveys = 0
    } else {
      // A search for missing nodes costs the node in use no handshake.
      let isSearch: Bool =
        !isFull && isUsable(current) && roundTrips[current] != nil
        && rivals.allSatisfy(missing.contains)
      beginSurvey(
        isSearch ? rivals : [current] + rivals, wait: AccessLimits.surveyWait, at: now, &effects)
    }
  }

  private func mayBeBetter(_ route: RelayRoute, than own: Interval) -> Bool {
    Self.prefers(route, roundTrips[route]?.min() ?? .seconds(0), to: current, own)
  }

  /// Notes the routes that could not serve, and brings the next survey forward if a better node may soon be available.
  private mutating func planSearch(after survey: Survey, at now: Instant) {
    let own: Interval = roundTrip(of: current) ?? .seconds(0)
    for route in survey.routes where routes.contains(route) {
      let serves: Bool =
        survey.roundTrips[route] != nil && isUsable(route) && fitness[route] != .regional
      let isAwaited: Bool =
        route == current
        ? fitness[route] == .isolated
        : route.relay != current.relay && mayBeBetter(route, than: own)
      if !isAwaited { missing.remove(route) } else if !serves { missing.insert(route, at: now) }
      guard missing.contains(route) else { continue }
      let pauses: ClosedRange<Interval> = AccessLimits.searchPauses
      let isKnown: Bool = roundTrips[route] != nil
      let longest: Interval =
        serves ? pauses.lowerBound : isKnown ? pauses.upperBound : AccessLimits.fullSurveyPause
      let due: Instant =
        now + missing.searchPause(for: route, atMost: longest, at: now).scaled(by: pace)
      nextSurvey = min(nextSurvey, due)
      if !isKnown { nextSearch = nextSearch > now ? min(nextSearch, due) : due }
    }
  }

  private mutating func beginSurvey(
    _ surveyed: [RelayRoute], wait: Interval, at now: Instant, _ effects: inout [Effect]
  ) {
    survey = Survey(
      routes: surveyed, pending: Set(surveyed),
      decidesAt: now + min(max(wait, currentRoundTrips(5)), AccessLimits.longestSurvey),
      expiresAt: now + AccessLimits.longestSurvey)
    effects.append(.beginSurvey(surveyed))
  }

  private mutating func endSurvey(_ effects: inout [Effect]) {
    if survey != nil { effects.append(.endSurvey) }
    survey = nil
  }

  // MARK: the decision

  private func isUsable(_ route: RelayRoute) -> Bool {
    restsUntil[route] == nil && fitness[route] != .isolated
  }

  private mutating func decide(_ survey: Survey, at now: Instant, _ effects: inout [Effect]) {
    var answering: [RelayRoute: Interval] = [:]
    for (route, time) in survey.roundTrips where routes.contains(route) {
      roundTrips[route] = (roundTrips[route, default: []] + [time]).suffix(
        AccessLimits.retainedSurveys)
      answering[route] = roundTrip(of: route)
    }
    if !survey.routes.contains(current) { answering[current] = roundTrip(of: current) }
    let isOpening = openingSurveys > 0
    if isOpening { openingSurveys -= 1 }
    restsUntil = restsUntil.filter { now < $0.value }
    let usable = answering.filter { isUsable($0.key) }
    let before = betterSince
    betterSince = [:]
    var targets: [RelayRoute: Interval] = [:]
    if let own = usable[current] {
      for (route, roundTrip) in usable where Self.prefers(route, roundTrip, to: current, own) {
        let since = before[route] ?? now
        betterSince[route] = since
        let isBack: Bool = missing.contains(route) && fitness[route] != .regional
        let wait: Interval =
          isBack ? missing.returnWait(for: route, at: now) : AccessLimits.betterFor
        if isOpening || now - since >= wait { targets[route] = roundTrip }
      }
    } else if answering[current] == nil, alarms > 0, !survey.hasHeartbeat {
      targets = (usable.isEmpty ? answering : usable).filter {
        !awaitsRegion(survey, over: $0.value)
      }
    } else if fitness[current] == .isolated, let own = roundTrip(of: current) {
      for (route, time) in answering
      where fitness[route] != .isolated && route.relay != current.relay {
        let since = before[route] ?? now
        betterSince[route] = since
        let isFarther = Self.isClearlyFaster(own, than: time)
        if !isFarther || now - since >= AccessLimits.fartherAfter { targets[route] = time }
      }
    } else if restsUntil[current] != nil {
      targets = usable
    }
    guard let target = best(of: targets) else { return }
    switchRoute(to: target, at: now)
    effects.append(.move(target))
  }

  private mutating func switchRoute(to route: RelayRoute, at now: Instant) {
    // An agent that has started at its nearest node has had no reason to survey it.
    if let own = baseline.take() ?? fastestHeartbeat, roundTrips[current] == nil {
      roundTrips[current] = [own]
    }
    missing.noteMove(to: route, at: now)
    current = route
    betterSince = [:]
    failures = []
    restartHeartbeats(at: now)
  }

  /// Whether a farther route, with this round trip, has to wait. A region's nodes can be busy together, as when a cut
  /// heals, and an agent that leaves them pauses its local calls.
  private func awaitsRegion(_ survey: Survey, over time: Interval) -> Bool {
    guard fitness[current] == .sound || fitness[current] == .regional,
      alarms < AccessLimits.alarmsBeforeFarther,
      Self.isClearlyFaster(roundTrip(of: current) ?? Interval(nanoseconds: 0), than: time)
    else { return false }
    return survey.pending.contains { route in
      route.relay != current.relay && route.quic == nil && survey.roundTrips[route] == nil
        && roundTrip(of: route).map { Self.isClearlyFaster($0, than: time) } ?? true
    }
  }

  /// Returns the route with the lowest round trip, or the QUIC route to the same node.
  private func best(of measured: [RelayRoute: Interval]) -> RelayRoute? {
    let ordered = routes.compactMap { route in measured[route].map { (route: route, time: $0) } }
    guard let lowest = ordered.min(by: { $0.time < $1.time }) else { return nil }
    let quic = ordered.first { Self.prefers($0.route, $0.time, to: lowest.route, lowest.time) }
    return (quic ?? lowest).route
  }

  /// A route must be clearly faster to win. QUIC wins over TCP to the same node unless TCP is clearly faster.
  private static func prefers(
    _ route: RelayRoute, _ time: Interval, to other: RelayRoute, _ otherTime: Interval
  ) -> Bool {
    if route.relay == other.relay, route.quic != nil, other.quic == nil {
      return !isClearlyFaster(otherTime, than: time)
    }
    return isClearlyFaster(time, than: otherTime)
  }

  private static func isClearlyFaster(_ time: Interval, than other: Interval) -> Bool {
    let gain = other.nanoseconds - time.nanoseconds
    return gain >= AccessLimits.betterBy.nanoseconds
      && gain * 100 >= other.nanoseconds * AccessLimits.betterByPercent
  }
}
