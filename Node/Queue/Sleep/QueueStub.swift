public import AdminMessages
public import Base
import CallRules
import ChannelMessages

/// The part of an unloaded queue that stays in memory: its figures for operators, and the state that its log lacks.
public struct QueueStub {
  /// Only a queue with calls, a pause or a rate has these.
  fileprivate final class Details {
    var facts: QueueFacts = .empty
    var obstacles: [AdminQueueObstacle] = []
    var longestWaitNanoseconds: Int64 = 0
    var limits = SkillLimits()
    var clockOffset: Int64 = 0
    var firstLoad: ClockSteps.FirstLoad?
    var hasGuests: Bool = false
    var roster: Roster = Roster()
    /// As in `QueueEngine`; empty: the queue stores no request.
    var judgedAccounts: [String] = []
    var appliedRights: Int = 0
  }

  private static let detailsBytes: Int = 768
  /// The index of a call in a loaded queue. An unloaded queue reserves it, so that all queues can be loaded together.
  private static let bytesOfCall: Int = 12
  /// Milliseconds, as in `ClockSteps`.
  private static let clockTolerance: Int64 = 1_000

  fileprivate let unloadedAt: Instant
  fileprivate let logBytes: Int
  /// The ticks for which the terms of replicas that have just left keep their place.
  fileprivate let expectedTicks: Int64
  /// The last few addresses that are gone.
  fileprivate let goneAddresses: [UInt64]
  fileprivate var details: Details?

  public var storedCalls: Int { details?.facts.storedCalls ?? 0 }
  public var isPaused: Bool { details?.facts.pausedQueues == 1 }
  /// Whether another tenant has calls in the queue.
  public var hasGuests: Bool { details?.hasGuests == true }
  public var reservedBytes: Int {
    details.map { Self.detailsBytes + $0.roster.memoryBytes + storedCalls * Self.bytesOfCall } ?? 0
  }
  public var hasStoredRequests: Bool { details?.judgedAccounts.isEmpty == false }

  /// Whether the queue has to be loaded, as a caller of its stored requests may have lost the right.
  public func mayLoseCalls(in name: QueueName, under known: KnownRights) -> Bool {
    guard let details, known.isStricter(for: details.judgedAccounts, since: details.appliedRights)
    else { return false }
    return details.roster.refusedTenants(in: name, under: known.table) != []
  }

  public func facts(totals: QueueFacts.Totals, at now: Instant) -> QueueFacts {
    var facts: QueueFacts = details?.facts ?? .empty
    facts.bytes = logBytes
    facts.totals = totals
    if facts.oldestWaitingMilliseconds > 0 {
      facts.oldestWaitingMilliseconds += (now - unloadedAt).nanoseconds / 1_000_000
    }
    return facts
  }

  public func figures(_ history: QueueHistory, totals: QueueFacts.Totals, at now: Now)
    -> AdminQueueFigures
  {
    var figures: AdminQueueFigures = history.figures(at: now)
    figures.outcomes = totals.outcomes.message
    figures.waited = totals.waited.message
    figures.ran = totals.ran.message
    guard let details else { return figures }
    figures.paused = isPaused
    figures.failedJobs = UInt64(details.facts.failedJobs)
    figures.openLastTurns = UInt64(details.facts.openLastTurns)
    figures.failedLastTurns = UInt64(details.facts.failedLastTurns)
    figures.asking = UInt64(details.facts.asking)
    figures.obstacles = details.obstacles
    if details.longestWaitNanoseconds > 0 {
      figures.longestWaitNs =
        details.longestWaitNanoseconds + (now.monotonic - unloadedAt).nanoseconds
    }
    return figures
  }

  /// The time for the queue's load. It leaves out a forward step of the wall clock since the unloading: the engine finds the step
  /// at its first tick, and corrects the stored times.
  public func timeOfLoad(at now: Now) -> Now {
    guard let details, now.clockOffset - details.clockOffset > Self.clockTolerance else {
      return now
    }
    return Now(
      monotonic: now.monotonic,
      wall: now.wall + .milliseconds(details.clockOffset - now.clockOffset))
  }
}

extension QueueFacts {
  public var storedCalls: Int { waiting + asking + running + finished + dead }
}

extension QueueEngine {
  /// Whether nothing but a client or `nextTimer` can change the queue. The host asks at the same moments as for `sleep`.
  public var mayUnload: Bool {
    exists && clients.isEmpty && earlyCallers.isEmpty && followState == .none && isLogAtRest
      && table.leases.isEmpty && callerLeases.withCalls { _ in true }.isEmpty
      && scheduler.addresses.isAtRest
      && (isLane || reporter.isCurrent && election.isUncontested)
  }

  /// Requires `mayUnload`.
  public func makeStub(at now: Now) -> QueueStub {
    let facts: QueueFacts = facts(at: now)
    var stub = QueueStub(
      unloadedAt: now.monotonic, logBytes: facts.bytes, expectedTicks: election.expectedTicks,
      goneAddresses: scheduler.addresses.gone.suffix(8))
    let isThrottled: Bool = scheduler.limits.condition(running: .max, at: now.monotonic).isThrottled
    scheduler.limits.callerRates.dropFullBuckets(at: now.monotonic)
    let hasRate: Bool = config.rate > 0 || !scheduler.limits.callerRates.isEmpty
    guard facts.storedCalls > 0 || config.paused || hasRate || isThrottled else {
      return stub
    }
    let figures: AdminQueueFigures = figures(at: now)
    let details = QueueStub.Details()
    details.facts = facts
    details.obstacles = figures.obstacles
    details.longestWaitNanoseconds = figures.longestWaitNs
    details.limits = scheduler.limits
    details.clockOffset = now.clockOffset
    details.firstLoad = clock.first
    details.hasGuests = table.sums.usage.keys.contains { $0 != name.tenant }
    if hasStoredRequests {
      details.roster = table.pages.roster
      for call in table.calls.all { details.roster.add(call.row) }
      details.judgedAccounts = judgedAccounts
      details.appliedRights = appliedRights
    }
    stub.details = details
    return stub
  }

  /// Precedes `load`, and takes over the past of an earlier engine.
  public func inherit(_ history: QueueHistory, totals: QueueFacts.Totals) {
    self.history = history
    self.totals = totals
  }

  /// Follows the load of a queue that this node has unloaded. Unlike a new owner, it knows for how long the workers are gone.
  public func resume(from stub: QueueStub, at now: Now) {
    if let first = stub.details?.firstLoad { clock.first = first }
    if let limits = stub.details?.limits {
      scheduler.limits = limits
      scheduler.limits.configure(config)
    }
    let ticks: Int64 =
      (now.monotonic - stub.unloadedAt).nanoseconds / (Limits.queueTickMilliseconds * 1_000_000)
    scheduler.addresses.gone = stub.goneAddresses
    election.expect(forTicks: stub.expectedTicks - ticks)
    for _ in 0..<min(ticks, Presence.absenceTicks) { scheduler.workers.tick() }
  }
}
