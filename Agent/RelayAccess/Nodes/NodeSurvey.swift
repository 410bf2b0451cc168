internal import AgentBase
internal import Base

/// Measures routes over new connections, for `RelayChoice`.
final class NodeSurvey {
  enum Finding {
    case fitness(NodeFitness)
    case sample(Interval)
    case end(isServing: Bool)
  }

  private let loop: any HostLoop
  private var report: ((Finding, RelayRoute) -> Void)?
  private var finders: [(route: RelayRoute, finder: WayFinder)] = []

  init(on loop: any HostLoop, report: @escaping (Finding, RelayRoute) -> Void) {
    self.loop = loop
    self.report = report
  }

  func measure(_ route: RelayRoute, at entrance: Entrance) {
    let finder = WayFinder([entrance], on: loop)
    finders.append((route, finder))
    finder.probe = { [self] way, done in
      let sent = loop.now.monotonic
      var fitness: NodeFitness?
      // The question goes first, so that its answer is known before the last sample.
      HealthCheck.askFitness(on: way) { [self] said in
        fitness = said ?? .unknown
        if way === finder.current { report?(.fitness(said ?? .unknown), route) }
      }
      return HealthCheck.run(on: way, mayBeFiltered: route.isNamed) { [self] verdict in
        // A node that refuses the probe no longer counts as sound.
        if finder.current == nil, fitness != nil || verdict != .passed {
          report?(.fitness(fitness ?? .unknown), route)
        }
        if verdict == .passed { report?(.sample(loop.now.monotonic - sent), route) }
        done(verdict)
      }
    }
    _ = finder.find { [self] result in
      switch result {
      case .success: sample(route, by: finder, left: AccessLimits.surveySamples - 1)
      case .failure: report?(.end(isServing: false), route)
      }
    }
  }

  private func sample(_ route: RelayRoute, by finder: WayFinder, left: Int) {
    guard let way = finder.current else { return }
    let sent = loop.now.monotonic
    HealthCheck.run(on: way, mayBeFiltered: route.isNamed) { [self] verdict in
      let isServing = verdict.isServing
      if isServing { report?(.sample(loop.now.monotonic - sent), route) }
      if isServing, left > 1 { return sample(route, by: finder, left: left - 1) }
      report?(.end(isServing: isServing), route)
    }
  }

  /// Hands over the entrance of a route with its open connection.
  func take(_ route: RelayRoute) -> (entrances: [Entrance], way: Way)? {
    guard let finder = finders.first(where: { $0.route == route })?.finder, let way = finder.current
    else { return nil }
    let entrances = finder.release()
    finder.close()
    return (entrances, way)
  }

  func close() {
    report = nil
    for (_, finder) in exchange(&finders, with: []) { finder.close() }
  }
}
