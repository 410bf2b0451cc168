internal import AgentBase
internal import Base

/// Keeps a working way to one service: the token API, a node or the registry. All calls share one race and its winner, until
/// one of them fails there.
///
/// Only probes race, so a call goes to one address. A request that cannot be repeated, such as one to join a channel,
/// follows a fresh probe. No way drops TLS.
final class WayFinder {
  private let loop: any HostLoop
  private let keepsOrder: Bool
  private(set) var entrances: [Entrance]
  /// Set before the first `find`; nil once the finder is closed.
  var probe: WayProbe?
  /// The addresses of a node that has just answered another service. The next race tries them at once.
  var leads: [String] = []
  /// Hears of each winner before the waiters do. `replaced` is a working way from which the winner takes over.
  var onWin: ((Way, _ replaced: Way?) -> Void)?
  var onSilence: (() -> Void)?

  /// The last winner, until a call fails there.
  private(set) var current: Way?
  private var isDoubtful = false
  /// The entrance of the last winner. It stays the first while it works.
  private var last: Entrance?
  /// The entrance at the agent's present node, and the same if it is none of the named ones.
  private var preferred: Entrance?
  private var added: Entrance?
  /// Entrances that are left, and whose calls still get their time.
  private var retired: [Entrance] = []
  private var race: WayRace?
  private let waiters = Waiters<Result<Way, LostRace>>()
  private var upgrade = Cancellation()
  private var upgradePause = AccessLimits.upgradePauses.lowerBound

  init(_ entrances: [Entrance], keepsOrder: Bool = true, on loop: any HostLoop) {
    self.entrances = entrances
    self.keepsOrder = keepsOrder
    self.loop = loop
  }

  /// `error`: what the waiters hear; nil: nothing.
  func close(_ error: AgentError? = nil) {
    forgetWinner()
    probe = nil
    onWin = nil
    onSilence = nil
    if let error {
      waiters.resume(with: .failure(LostRace(failures: [(entrances[0].ways[0], error)])))
    }
    waiters.removeAll()
    for entrance in entrances + retired { entrance.close() }
  }

  private var now: Instant { loop.now.monotonic }

  func entrance(of way: Way?) -> Entrance? { entrances.first { $0.has(way) } }

  // MARK: calls

  func find(_ done: @escaping (Result<Way, LostRace>) -> Void) -> Cancellation {
    // An entrance that has never answered may be behind a firewall, and is not tried again.
    if let preferred, preferred !== last, preferred.hasAnswered, preferred.restsUntil <= now,
      race == nil
    {
      prefer(preferred)
    }
    loop.soon { [self] in serveWaiters() }
    return waiters.add(done)
  }

  func noteAnswer(on way: Way) { entrance(of: way)?.noteAnswer() }

  func noteFailure(on way: Way) {
    entrance(of: way)?.noteFailure(at: now)
    doubt(way)
  }

  /// Has the next `find` race again.
  func doubt(_ way: Way) { if way === current { forgetWinner() } }

  // MARK: addresses

  /// Prefers the entrance at the agent's present node. `mayAdd` false: only a named address counts.
  func follow(_ entrance: Entrance, mayAdd: Bool = true) {
    let known = entrances.first { $0.place.url == entrance.place.url }
    if known == nil, !mayAdd { return }
    if let old = added, old !== known {
      entrances.removeAll { $0 === old }
      added = nil
      retire(old)
    }
    if known == nil {
      entrances.append(entrance)
      added = entrance
    }
    prefer(known ?? entrance)
  }

  private func prefer(_ entrance: Entrance) {
    preferred = entrance
    last = entrance
    entrance.endRest()
    if !entrance.has(current) { return forgetWinner() }
    // No other address may take over any more.
    race.take()?.cancel()
    scheduleUpgrade()
  }

  /// Replaces all entrances. `proven`: a way of theirs that has just answered.
  func replace(by others: [Entrance], proven: Way? = nil) {
    forgetWinner()
    for old in exchange(&entrances, with: others) { retire(old) }
    preferred = nil
    added = nil
    last = nil
    guard let proven else { return }
    adopt(proven, isDoubtful: false)
    scheduleUpgrade()
  }

  func remove(where isGone: (Entrance) -> Bool) {
    let gone: [Entrance] = entrances.filter(isGone)
    for old in gone {
      entrances.removeAll { $0 === old }
      if old === last { last = nil }
      if old === preferred { preferred = nil }
      // A race that runs may include it.
      if old.has(current) || race != nil { forgetWinner() }
      retire(old)
    }
  }

  /// Closes all entrances but that of the winner.
  func keepWinnerOnly() {
    for other in entrances where other !== last { other.close() }
    entrances.removeAll { $0 !== last }
  }

  /// Gives the entrances up without closing them.
  func release() -> [Entrance] { exchange(&entrances, with: []) }

  /// Calls under way get their time: a join cannot be repeated.
  private func retire(_ old: Entrance) {
    retired.append(old)
    loop.schedule(after: AccessLimits.answerTimeout(addresses: 1)) { [self] in
      retired.removeAll { $0 === old }
      old.close()
    }
  }

  // MARK: races

  private func forgetWinner() {
    current = nil
    race.take()?.cancel()
    upgrade.cancelAndClear()
    if !waiters.isEmpty { loop.soon { [self] in serveWaiters() } }
  }

  private func serveWaiters() {
    if let current { return waiters.resume(with: .success(current)) }
    guard race == nil, !waiters.isEmpty, let probe else { return }
    let awake = entrances.filter { $0.restsUntil <= now }
    let resting = entrances.filter { now < $0.restsUntil }.sorted { $0.restsUntil < $1.restsUntil }
    let order = awake.filter { $0 === last } + awake.filter { $0 !== last } + resting
    race = WayRace(
      order.map { $0.ways }, leads: exchange(&leads, with: []), keepsOrder: keepsOrder, on: loop,
      probe: probe
    ) { [self] in receive($0) }
  }

  private func receive(_ event: WayRace.Event) {
    switch event {
    case .won(let way, let isDoubtful):
      if current == nil || !isDoubtful {
        adopt(way, isDoubtful: isDoubtful)
      } else if way !== current {
        way.disconnect()
      }
    case .lost(let loss) where current == nil:
      race = nil
      // In the program's order, so that one outage has one error.
      let failures = entrances.flatMap { entrance in loss.failures.filter { entrance.has($0.way) } }
      waiters.resume(with: .failure(LostRace(failures: failures)))
    case .silent: if current == nil { onSilence?() }
    case .lost, .ended:
      race = nil
      if preferred !== last { preferred?.noteFailure(at: now) }
      scheduleUpgrade()
    }
  }

  private func adopt(_ way: Way, isDoubtful: Bool) {
    let replaced = exchange(&current, with: way)
    self.isDoubtful = isDoubtful
    last = entrance(of: way)
    upgradePause = AccessLimits.upgradePauses.lowerBound
    onWin?(way, replaced === way ? nil : replaced)
    serveWaiters()
  }

  /// Tries the better carriers of the winner's address again: their failure may have been a node's restart.
  private func scheduleUpgrade() {
    upgrade.cancelAndClear()
    guard let current, let ways = last?.ways, ways.count > 1, let probe else { return }
    let better = isDoubtful ? ways : Array(ways.prefix { $0.carrier != current.carrier })
    if better.isEmpty { return }
    upgrade = loop.schedule(after: upgradePause) { [self] in
      upgradePause = min(upgradePause.scaled(by: 2), AccessLimits.upgradePauses.upperBound)
      race = WayRace([better], on: loop, probe: probe) { [self] in receive($0) }
    }
  }
}
