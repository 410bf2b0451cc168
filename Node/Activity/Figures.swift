public import AdminMessages

extension AdminQueueFigures {
  /// The protocol's bound on `setAside` and on `obstacles`.
  private static let mostFindings = 16

  /// Returns the figures of two queues of one skill together.
  public func merged(with other: Self) -> Self {
    var sum = Self()
    sum.outcomes = (outcomes ?? .init()).adding(other.outcomes ?? .init())
    sum.waited = (waited ?? .init()).adding(other.waited ?? .init())
    sum.ran = (ran ?? .init()).adding(other.ran ?? .init())
    sum.recent = (recent ?? .init()).adding(other.recent ?? .init())
    // The same workers attach to all of a skill's queues.
    sum.silentWorkers = max(silentWorkers, other.silentWorkers)
    sum.sickWorkers = max(sickWorkers, other.sickWorkers)
    sum.longestWaitNs = max(longestWaitNs, other.longestWaitNs)
    sum.longestRunNs = max(longestRunNs, other.longestRunNs)
    sum.unserved = unserved && other.unserved
    sum.unsent = unsent &+ other.unsent
    sum.askedUnixNs = max(askedUnixNs, other.askedUnixNs)
    sum.setAside = Array((setAside + other.setAside).mergedByWorker.prefix(Self.mostFindings))
    sum.paused = paused || other.paused
    let further = other.obstacles.filter { !obstacles.contains($0) }
    sum.obstacles = Array((obstacles + further).prefix(Self.mostFindings))
    sum.asking = asking &+ other.asking
    sum.failedJobs = failedJobs &+ other.failedJobs
    sum.openLastTurns = openLastTurns &+ other.openLastTurns
    sum.failedLastTurns = failedLastTurns &+ other.failedLastTurns
    sum.overloaded = overloaded &+ other.overloaded
    return sum
  }
}

extension AdminCallOutcomes {
  func adding(_ other: Self) -> Self {
    var sum = self
    sum.succeeded &+= other.succeeded
    sum.errored &+= other.errored
    sum.refused &+= other.refused
    sum.unknown &+= other.unknown
    sum.expired &+= other.expired
    sum.cancelled &+= other.cancelled
    sum.dead &+= other.dead
    sum.aborted &+= other.aborted
    return sum
  }
}

extension AdminDurations {
  /// The inclusive upper bounds of all buckets but the last. They are part of the protocol.
  public static let boundsMilliseconds: [Int64] = [
    1, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 300_000,
  ]

  public var count: UInt64 { counts.reduce(0, &+) }

  /// Estimates a quantile by linear interpolation in its bucket; in the last bucket it is the highest bound. nil: no samples.
  public func quantileNs(_ quantile: Double) -> Int64? {
    guard count > 0 else { return nil }
    var rank = min(max(quantile, 0), 1) * Double(count)
    var lower: Int64 = 0
    for (samples, upper) in zip(counts, Self.boundsMilliseconds) {
      if samples > 0, rank <= Double(samples) {
        return lower * 1_000_000 + Int64(Double(upper - lower) * 1e6 * rank / Double(samples))
      }
      rank -= Double(samples)
      lower = upper
    }
    return lower * 1_000_000
  }

  func adding(_ other: Self) -> Self {
    if counts.count < other.counts.count { return other.adding(self) }
    var sum = self
    for (at, samples) in other.counts.enumerated() { sum.counts[at] &+= samples }
    sum.sumUs &+= other.sumUs
    return sum
  }
}

extension AdminQueuePoint {
  /// The length of a period in a series.
  @inlinable public static var seconds: Int64 { 15 }
  /// The periods of a series, and those of `AdminQueueFigures.recent`.
  public static let seriesLength = 60
  public static let recentLength = 20

  /// 0 without samples.
  public var meanWaitNs: Int64 { Int64(clamping: waitSumUs / max(waits, 1) &* 1_000) }
  public var meanRunNs: Int64 { Int64(clamping: runSumUs / max(runs, 1) &* 1_000) }

  /// Returns the events of both periods, with the start of this one.
  public func adding(_ other: Self) -> Self {
    var sum = self
    sum.submitted &+= other.submitted
    sum.finished &+= other.finished
    sum.errors &+= other.errors
    sum.unanswered &+= other.unanswered
    sum.retries &+= other.retries
    sum.lostLeases &+= other.lostLeases
    sum.waits &+= other.waits
    sum.waitSumUs &+= other.waitSumUs
    sum.waitMaxUs = max(waitMaxUs, other.waitMaxUs)
    sum.runs &+= other.runs
    sum.runSumUs &+= other.runSumUs
    sum.runMaxUs = max(runMaxUs, other.runMaxUs)
    return sum
  }
}
