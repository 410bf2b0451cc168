public import Base

/// Chooses the way to one peer: direct, or through a third node while only that way answers.
///
/// The host calls `tick` at a steady pace, sends a ping over each way that `tick` returns, and reports the answers.
///
/// After a silence of `timeout`, one helper at a time is tried beside the direct way. Each of the two nodes decides for the
/// connections that it opens. A cut in one direction stops TCP in both, so both find a detour.
///
/// A detour has one helper, so two nodes without a common neighbour stay cut off. When the helper stops, even gracefully, they
/// pause as after a cut. A path that answers pings and loses long packets is not recognised as cut.
public struct DetourChoice: Sendable {
  public enum Way: Hashable, Sendable {
    case direct
    case through(NodeID)
  }

  /// The answers over one way since the way's last silence.
  private struct Streak {
    var first: Instant
    var last: Instant
    var count = 1
  }

  public private(set) var way = Way.direct
  /// The silence after which a way counts as cut.
  private let timeout: Interval
  /// The last answer over `way`.
  private var heardAt: Instant
  /// The streaks of the ways that are not in use.
  private var streaks: [Way: Streak] = [:]
  /// The third node that the search tries, and since when.
  private var trial: (node: NodeID, since: Instant)?
  private var ticks = 0
  private var tickedAt: Instant = .zero
  /// The time at which the budget of trials is full again.
  private var rested = Instant.zero
  /// The last time at which a direct ping was known to wait at the peer's host; nil: it has been answered.
  private var waitedAt: Instant?
  /// The peer counts as slow until then: it is new, or has answered a ping that had to wait.
  private var slowUntil: Instant

  public init(timeout: Interval, at now: Instant) {
    self.timeout = timeout
    heardAt = now
    slowUntil = now + Interval(nanoseconds: timeout.nanoseconds * Limits.detourEagerPatiences)
  }

  /// Notes, before a tick, that TCP has delivered the direct ping and the peer has not answered it yet.
  public mutating func noteWaitingPing(at now: Instant) {
    waitedAt = now
    if isBusy(at: now) { streaks[.direct]?.last = now }
  }

  /// Whether a slow peer has a ping to answer. A detour would end at the same process, and cost it handshakes. For a peer that
  /// has been quick, a proxy may have acknowledged the ping.
  private func isBusy(at now: Instant) -> Bool {
    now < slowUntil && waitedAt.map { now - $0 <= timeout } ?? false
  }

  /// True while the peer answers directly, so that it can carry detours to others.
  public func canHelp(at now: Instant) -> Bool { way == .direct && !isSilent(at: now) }

  /// Returns the ways to ping; may end a detour. `helpers`: the nodes that could carry a detour, the best first.
  /// `isFar`: the peer is in another region, so its trials have a budget.
  public mutating func tick(at now: Instant, helpers: [NodeID], isFar: Bool = false) -> Set<Way> {
    ticks += 1
    // A peer that has answered since the last tick owes nothing, however late this node's tick is.
    let hasAnswered: Bool = heardAt > exchange(&tickedAt, with: now)
    streaks = streaks.filter { [timeout] in now - $0.value.last <= timeout }
    guard isSilent(at: now), !hasAnswered, !isBusy(at: now) else {
      trial = nil
      return [way, .direct]
    }
    // A peer that is gone has no detour, and is sought less often.
    if now - heardAt > timeout(times: Limits.detourEagerPatiences), streaks.isEmpty {
      way = .direct
      if ticks % Limits.detourLazyTicks != 0 { return [.direct] }
    }
    let others = helpers.filter { way != .through($0) }
    guard advanceTrial(among: others, hasBudget: isFar, at: now) else { return [way, .direct] }
    return Set([way, .direct, trial.map { .through($0.node) } ?? .direct])
  }

  public mutating func receiveAnswer(over other: Way, at now: Instant) {
    if other == .direct, waitedAt.take() != nil {
      slowUntil = now + timeout(times: Limits.detourSlowTimeouts)
    }
    if other == way {
      // The answer to a heartbeat may be reported after that to a later ping.
      heardAt = max(heardAt, now)
      streaks = streaks.filter { $0.key == .direct }
      return
    }
    var streak = Streak(first: now, last: now)
    if let old = streaks[other], now - old.last <= timeout {
      streak = Streak(first: old.first, last: now, count: old.count + 1)
    }
    streaks[other] = streak
    // One answer proves little: a peer that stood still answers all ways at once. A detour needs a third answer: when a peer
    // starts, the helper may connect first, and the second answer then overtakes the direct way's handshake.
    let isOnlyWay = isSilent(at: now) && streak.count >= (other == .direct ? 2 : 3)
    let isHealed =
      other == .direct && now - streak.first >= timeout(times: Limits.detourReturnPatiences)
    if isOnlyWay || isHealed {
      way = other
      heardAt = now
      streaks = [:]
      trial = nil
    }
  }

  public func isSilent(at now: Instant) -> Bool { now - heardAt > timeout }

  /// Keeps a helper that answers or has had too little time, and otherwise takes the next one. False: the next one has to wait.
  private mutating func advanceTrial(among helpers: [NodeID], hasBudget: Bool, at now: Instant)
    -> Bool
  {
    var next = 0
    if let trial, let place = helpers.firstIndex(of: trial.node) {
      if streaks[.through(trial.node)] != nil || now - trial.since < timeout { return true }
      next = (place + 1) % helpers.count
    }
    if hasBudget, !helpers.isEmpty {
      let after = max(rested, now) + timeout(times: Limits.detourTrialPatiences)
      let burst = Int64(max(helpers.count, Limits.detourTrialBurst))
      if after - now > timeout(times: Limits.detourTrialPatiences * burst) { return false }
      rested = after
    }
    trial = helpers.isEmpty ? nil : (helpers[next], now)
    return true
  }

  private func timeout(times: Int64) -> Interval {
    Interval(nanoseconds: timeout.nanoseconds * times)
  }
}

extension Limits {
  /// The time for which the direct way must answer without a gap before a detour ends, in multiples of the patience.
  static let detourReturnPatiences: Int64 = 10
  /// After a silence of so many patiences, a detour is sought only on every `detourLazyTicks`th tick.
  static let detourEagerPatiences: Int64 = 20
  static let detourLazyTicks = 8
  /// The time for which a late answer marks a peer as slow, in multiples of the timeout.
  static let detourSlowTimeouts: Int64 = 120
  /// Trials for a peer of another region: a burst of this many or one for each helper, then one in `detourTrialPatiences`.
  /// Each costs the peer a TLS handshake. A region's nodes fall silent together, and on busy nodes the handshakes of so many
  /// searches delay the pings, which starts further searches.
  static let detourTrialBurst = 6
  static let detourTrialPatiences: Int64 = 8
}
