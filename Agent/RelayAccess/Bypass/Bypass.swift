internal import AgentBase
internal import Base

/// Keeps a way to a second node, which has a quorum, while the agent's own node has none.
///
/// A region that is cut off is the only place that can serve its lanes and its bound tenants, and can serve nothing else.
/// So an agent that reaches other regions uses two nodes. The token API, the registry and the catalogue follow the answer
/// for the agent's tenant. A node notices a cut after 2.5 s, so streams move within about 6 s.
///
/// A worker outside the region has no bypass into it, and loses its leases in that region's lane. Two regions of equal size
/// both count as sound, so their agents open no bypass. An agent that does not seek the nearest node uses only its named
/// addresses.
final class Bypass {
  typealias Candidate = (target: RelayTarget, entrance: Entrance)

  /// Returns the other nodes with new entrances, the nearest first.
  var candidates: (() -> [Candidate])?
  /// Hears of a change of `node`, before the former one's connections close.
  var onChange: (() -> Void)?
  /// nil: no bypass is needed, or none was found.
  private(set) var node: (target: RelayTarget, way: Way)?

  private let loop: any HostLoop
  /// When the agent's own node has last said that it has no quorum; nil: the bypass is stopped.
  private var neededAt: Instant?
  private var finder: WayFinder?
  private var timer = Cancellation()
  private var question = Cancellation()
  /// The backoff outlasts `stop`, as the nodes of an overloaded cluster lose and regain their quorum all the time.
  private var pause: Interval = AccessLimits.bypassPauses.lowerBound
  private var nextSearch: Instant = .zero
  private var now: Instant { loop.now.monotonic }

  init(on loop: any HostLoop) { self.loop = loop }

  /// Takes what the agent's own node says of itself.
  func receive(_ fitness: NodeFitness) {
    if fitness.lacksQuorum {
      if exchange(&neededAt, with: now) == nil { scheduleSearch() }
    } else if let neededAt, node == nil || now - neededAt >= AccessLimits.bypassLinger {
      stop()
    }
  }

  func stop() {
    neededAt = nil
    disconnect()
  }

  func close() {
    stop()
    candidates = nil
    onChange = nil
  }

  private func disconnect() {
    timer.cancelAndClear()
    question.cancelAndClear()
    if node.take() != nil { onChange?() }
    finder.take()?.close()
  }

  private func scheduleSearch() {
    disconnect()
    timer = loop.schedule(after: max(nextSearch, now) - now) { [self] in search() }
  }

  private func search() {
    if now > nextSearch + AccessLimits.flapMemory { pause = AccessLimits.bypassPauses.lowerBound }
    nextSearch = now + loop.jittered(pause)
    pause = min(pause.scaled(by: 2), AccessLimits.bypassPauses.upperBound)
    guard let others = candidates?(), !others.isEmpty else { return scheduleSearch() }
    let made = WayFinder(others.map { $0.entrance }, keepsOrder: false, on: loop)
    finder = made
    made.probe = { HealthCheck.tryQuorum(on: $0, $1) }
    question = made.find { [self] result in
      guard case .success(let way) = result,
        let found = others.first(where: { $0.entrance.has(way) })
      else { return scheduleSearch() }
      node = (found.target, way)
      watch(way)
      onChange?()
    }
  }

  private func watch(_ way: Way) {
    timer.cancelAndClear()
    timer = loop.schedule(after: AccessLimits.fitnessPause) { [self] in
      timer = loop.schedule(after: max(AccessLimits.bypassTimeout, pause)) { [self] in
        scheduleSearch()
      }
      question = HealthCheck.tryQuorum(on: way) { [self] verdict in
        if verdict == .passed { watch(way) } else { scheduleSearch() }
      }
    }
  }
}
