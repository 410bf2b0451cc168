import Base

/// Decides which of a loop's waiting jobs runs next, and when a turn has had enough of them.
struct TurnPlan<Job> {
  /// The kinds take turns, so that none can starve another.
  enum Kind: Int, CaseIterable {
    /// A client waits for the job.
    case awaited
    /// A tick, or a slice of a walk over the queues.
    case routine
    /// A part of one tenant's burst of requests, while another tenant has traffic.
    case burst
    /// The job is followed by a pause while another tenant has traffic.
    case background
  }

  /// The jobs get as much time as the rest of the turn has taken, within these bounds.
  private static var allowance: ClosedRange<Interval> { .milliseconds(2) ... .milliseconds(4) }
  /// The same from the second turn in a row whose rest is so long. Such a loop is overloaded, often by the retries of the clients
  /// that wait for these jobs.
  private static var overloadAllowance: ClosedRange<Interval> { .milliseconds(50) ... .seconds(1) }
  /// The pause after a background job, in multiples of its duration. The bound is for a job during which the node was stalled.
  private static var pauseFactor: Int64 { 2 }
  private static var longestPause: Interval { .milliseconds(50) }
  /// The time for which bulk jobs give way to one request. Together they give up a third of the time at most.
  private static var wayTime: Interval { .milliseconds(2) }
  private static var mostWayCredit: Interval { .milliseconds(20) }

  private var queues: [FairQueue<Job>] = Kind.allCases.map { _ in FairQueue() }
  private var lastKind: Kind = .background
  private var count: Int = 0
  private var turn: (start: Instant, end: Instant)?
  /// The time that the last turn took before its jobs.
  private var lastRest: Interval = .seconds(0)
  private var pausedUntil: Instant = .zero
  private var givesWayUntil: Instant = .zero
  private var wayCredit: (nanoseconds: Int64, at: Instant) = (0, .zero)

  var isEmpty: Bool { count == 0 }

  /// When a turn can run a job; nil: there is none.
  var nextStart: Instant? {
    if isEmpty { return nil }
    return Kind.allCases.lazy.filter { queues[$0.rawValue].canStart }.map(earliestStart).min()
  }

  private func earliestStart(of kind: Kind) -> Instant {
    switch kind {
    case .awaited, .routine: .zero
    case .burst: givesWayUntil
    case .background: max(givesWayUntil, pausedUntil)
    }
  }

  /// Holds bulk jobs back for a moment after the request of a tenant without a burst. A call takes about eight turns, and would
  /// wait for those jobs in each.
  mutating func giveWay(at now: Instant) {
    let earned: Int64 = (now - wayCredit.at).nanoseconds / 3
    let credit: Int64 = min(wayCredit.nanoseconds + earned, Self.mostWayCredit.nanoseconds)
    let start: Instant = max(givesWayUntil, now)
    let time: Int64 = (now + Self.wayTime - start).nanoseconds
    guard time <= credit else { return }
    wayCredit = (credit - time, now)
    givesWayUntil = start + Interval(nanoseconds: time)
  }

  mutating func add(_ job: Job, _ kind: Kind, of tenant: TenantID) {
    queues[kind.rawValue].add(job, of: tenant)
    count += 1
  }

  /// `start` identifies the turn.
  mutating func next(inTurn start: Instant, at now: Instant) -> (
    job: Job, kind: Kind, tenant: TenantID
  )? {
    if turn?.start != start {
      let rest: Interval = now - start
      let isOverloaded: Bool = min(rest, lastRest) >= Self.overloadAllowance.lowerBound
      let bounds: ClosedRange<Interval> = isOverloaded ? Self.overloadAllowance : Self.allowance
      let time: Interval = min(max(rest, bounds.lowerBound), bounds.upperBound)
      lastRest = rest
      turn = (start, now + time)
    }
    guard let turn, now < turn.end else { return nil }
    for _ in queues.indices {
      lastKind = Kind(rawValue: lastKind.rawValue + 1) ?? .awaited
      if start < earliestStart(of: lastKind) { continue }
      guard let item = queues[lastKind.rawValue].start() else { continue }
      count -= 1
      return (item.element, lastKind, item.tenant)
    }
    return nil
  }

  /// Pauses the background jobs, which have taken so long in this turn.
  mutating func pause(after duration: Interval, at now: Instant) {
    pausedUntil =
      now + min(Interval(nanoseconds: duration.nanoseconds * Self.pauseFactor), Self.longestPause)
  }
}

/// The last two tenants that have had traffic, which is enough to tell whether any tenant is alone.
struct RecentTraffic: Sendable {
  private static let memory: Interval = .milliseconds(500)

  private var latest: (tenant: TenantID, until: Instant) = (.none, .zero)
  private var other: (tenant: TenantID, until: Instant) = (.none, .zero)

  mutating func note(_ tenant: TenantID, at now: Instant) {
    if tenant != latest.tenant { other = latest }
    latest = (tenant, now + Self.memory)
  }

  func hasOthers(than tenant: TenantID, at now: Instant) -> Bool {
    now < (tenant == latest.tenant ? other : latest).until
  }
}
