internal import AgentBase
internal import Base

/// The routes that could not serve in a recent survey: when to look for them again, and how soon an agent may return to them.
struct MissingRoutes: Sendable {
  private var since: [RelayRoute: Instant] = [:]
  /// The last return to each node, and the wait that it has had.
  private var returns: [String: (at: Instant, wait: Interval)] = [:]

  func contains(_ route: RelayRoute) -> Bool { since[route] != nil }

  mutating func insert(_ route: RelayRoute, at now: Instant) { since[route] = since[route] ?? now }

  mutating func remove(_ route: RelayRoute) { since[route] = nil }

  mutating func keepOnly(_ routes: [RelayRoute]) {
    since = since.filter { routes.contains($0.key) }
  }

  /// Returns the pause before the next search: an eighth of the outage so far, so that searches back off exponentially.
  func searchPause(for route: RelayRoute, atMost longest: Interval, at now: Instant) -> Interval {
    let outage: Interval = now - (since[route] ?? now)
    return min(max(outage.scaled(by: 0.125), AccessLimits.searchPauses.lowerBound), longest)
  }

  /// Returns for how long a route that is back must serve before the agent uses it.
  func returnWait(for route: RelayRoute, at now: Instant) -> Interval {
    guard let last = returns[route.relay], now - last.at < AccessLimits.flapMemory else {
      return AccessLimits.returnAfter
    }
    return min(last.wait.scaled(by: 2), AccessLimits.betterFor)
  }

  mutating func noteMove(to route: RelayRoute, at now: Instant) {
    guard since.removeValue(forKey: route) != nil else { return }
    returns = returns.filter { now - $0.value.at < AccessLimits.flapMemory }
    returns[route.relay] = (now, returnWait(for: route, at: now))
  }
}
