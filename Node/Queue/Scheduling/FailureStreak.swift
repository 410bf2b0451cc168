import Base

/// One worker's failures since its last success, and how its siblings have fared with the same callers meanwhile.
struct FailureStreak {
  /// A sibling's recent answers to the callers that the streak concerns.
  struct Comparison {
    fileprivate var successes = 0
    fileprivate var failures = 0
    fileprivate var betterUntil = Instant.zero

    func isBetter(at now: Instant) -> Bool { now < betterUntil }
  }

  /// Fewer failures say nothing about a worker.
  private static let fewestFailures = 3
  /// Failures of so many callers concern all callers.
  private static let witnesses = 3
  /// The chance that a sound worker has a streak by which it is set aside.
  private static let coincidence = 1e-6
  private static let longestPause: Int64 = 60
  /// A worker stays set aside until its siblings have failed for so long, so that a burst of bad requests does not release it.
  private static let grace = Interval.seconds(10)

  /// When the first of the failed attempts began.
  private let since: Instant
  /// From so many failures on, the worker gets only probes.
  private let doubtLength: Int
  private var length = 0
  private var callers: [UInt64] = []
  /// The numbers or the affinity keys of the latest failed calls. Each counts once.
  private var sources: [UInt64] = []
  private var slowest = Interval.seconds(0)
  private var failedAt = Instant.zero
  /// By worker.
  private(set) var siblings: [UInt64: Comparison] = [:]
  /// The answers of undoubted siblings since `failedAt`.
  private var controls = 0
  /// The same during the whole streak, and the failures among them.
  private var allControls = 0
  private var failedControls = 0
  /// The lease of the latest probe.
  var probe: UInt64?
  /// Since the streak began, or since the worker was set aside.
  private var failedProbes = 0
  private(set) var isSetAside = false

  /// `usualRate`: the share of failures at the best worker. Where many calls fail, short streaks are common.
  init(since: Instant, usualRate: Double) {
    self.since = since
    doubtLength = Self.fewestFailures + Int(8 * usualRate)
  }

  var raisesDoubt: Bool { length >= doubtLength }
  var hasFailedProbes: Bool { isSetAside || failedProbes >= 2 }

  /// One or two callers may be sending bad requests, so their failures say nothing about the calls of others.
  var concernsAll: Bool { callers.count >= Self.witnesses }

  func concerns(_ caller: UInt64) -> Bool { concernsAll || callers.contains(caller) }

  /// `hasWorked`: the worker is known to have succeeded before.
  mutating func add(_ attempt: Attempt, hasWorked: Bool, at now: Instant) {
    let isProbe = attempt.lease == probe
    // The bad requests of one session all reach the worker of its affinity key.
    let source: UInt64 = (hasWorked && !isProbe ? attempt.affinity : nil) ?? UInt64(attempt.call)
    if !sources.contains(source) {
      length += 1
      sources = sources.suffix(15) + [source]
    }
    if !concerns(attempt.caller) { callers.append(attempt.caller) }
    if isProbe { failedProbes += 1 }
    slowest = max(slowest, now - attempt.startedAt)
    failedAt = now
    controls = 0
  }

  mutating func compare(
    _ attempt: Attempt, hasFailed: Bool, on sibling: UInt64, isControl: Bool, at now: Instant
  ) {
    guard concerns(attempt.caller) else { return }
    var seen = siblings[sibling] ?? Comparison()
    if seen.successes + seen.failures >= 16 {
      seen.successes /= 2
      seen.failures /= 2
    }
    if hasFailed { seen.failures += 1 } else { seen.successes += 1 }
    seen.betterUntil =
      seen.successes > seen.failures
      ? .distantFuture : min(seen.betterUntil, isSetAside ? now + Self.grace : now)
    siblings[sibling] = seen
    guard isControl else { return }
    controls += 1
    allControls += 1
    if hasFailed { failedControls += 1 }
  }

  func isInGrace(at now: Instant) -> Bool {
    siblings.values.contains { $0.isBetter(at: now) && $0.betterUntil != .distantFuture }
  }

  mutating func keepSiblings(where exists: (UInt64) -> Bool) {
    if !siblings.keys.allSatisfy(exists) { siblings = siblings.filter { exists($0.key) } }
  }

  /// Until the verdict, a probe also follows a number of the siblings' answers. That number grows, so that bad requests at
  /// regular distances cannot hit every probe.
  func isProbeDue(among workers: Int, at now: Instant) -> Bool {
    let firstPause: Int64 = isSetAside ? 10 : length < 16 ? 1 : 4
    let seconds = min(firstPause << min(failedProbes, 6), Self.longestPause)
    return now >= failedAt + .seconds(seconds) || !isSetAside && controls >= workers + failedProbes
  }

  /// Whether a running attempt has lasted so much longer than the failures that it counts as a success.
  func isRefuted(byAttemptSince start: Instant, at now: Instant) -> Bool {
    start >= since && now - start > max(.seconds(5), Interval(nanoseconds: 4 * slowest.nanoseconds))
  }

  /// `usualRate`: the share of failures at the siblings that do better; nil: none does.
  mutating func judge(usualRate: Double?) {
    guard let usualRate else { return isSetAside = false }
    guard !isSetAside, hasFailedProbes, length >= doubtLength + 2 else { return }
    let rate = min(max(usualRate, Double(failedControls) / Double(allControls + 1)), 0.7)
    let chance = (0..<min(length, 64)).reduce(1.0) { product, _ in product * rate }
    guard chance < Self.coincidence else { return }
    isSetAside = true
    failedProbes = 0
  }
}
