import Base

/// One worker's failures since its last success, and how its siblings have fared with the same callers meanwhile.
struct FailureStreak {
  /// A sibling's recent answers to the callers that the streak concerns.
  struct Comparison {
    fileprivate var successes = 0
    fileprivate var failures = 0

    var isBetter: Bool { successes > failures }
    var failsToo: Bool { failures >= FailureStreak.doubtLength && failures > successes }
  }

  /// From so many failures on, the worker gets only probes.
  fileprivate static let doubtLength = 3
  /// Failures of so many callers concern all callers.
  private static let witnesses = 3
  /// The chance that a sound worker has a streak by which it is set aside.
  private static let coincidence = 1e-6
  private static let longestPause: Int64 = 60

  /// When the first of the failed attempts began.
  private let since: Instant
  private var length = 0
  private var callers: [UInt64] = []
  /// The numbers of the latest failed calls, so that one call counts once.
  private var calls: [Int] = []
  private var slowest = Interval.seconds(0)
  private var failedAt = Instant.zero
  /// By worker.
  private(set) var siblings: [UInt64: Comparison] = [:]
  /// The siblings' successes since `failedAt`.
  private var controls = 0
  /// The lease of the latest probe.
  var probe: UInt64?
  /// Since the streak began, or since the worker was set aside.
  private var failedProbes = 0
  private(set) var isSetAside = false

  init(since: Instant) { self.since = since }

  var raisesDoubt: Bool { length >= Self.doubtLength }

  /// One or two callers may be sending bad requests, so their failures say nothing about the calls of others.
  var concernsAll: Bool { callers.count >= Self.witnesses }

  func concerns(_ caller: UInt64) -> Bool { concernsAll || callers.contains(caller) }

  mutating func add(_ attempt: Attempt, at now: Instant) {
    let isProbe = attempt.lease == probe
    // By an affinity key, a caller can aim its bad requests at one worker.
    let isAimed = attempt.isRouted && concerns(attempt.caller) && !isProbe
    if !isAimed, !calls.contains(attempt.call) {
      length += 1
      calls = calls.suffix(15) + [attempt.call]
    }
    if !concerns(attempt.caller) { callers.append(attempt.caller) }
    if isProbe { failedProbes += 1 }
    slowest = max(slowest, now - attempt.startedAt)
    failedAt = now
    controls = 0
  }

  mutating func compare(_ attempt: Attempt, hasFailed: Bool, at sibling: UInt64) {
    guard concerns(attempt.caller) else { return }
    var seen = siblings[sibling] ?? Comparison()
    if seen.successes + seen.failures >= 16 {
      seen.successes /= 2
      seen.failures /= 2
    }
    if hasFailed {
      seen.failures += 1
    } else {
      seen.successes += 1
      controls += 1
    }
    siblings[sibling] = seen
  }

  mutating func keepSiblings(where exists: (UInt64) -> Bool) {
    if !siblings.keys.allSatisfy(exists) { siblings = siblings.filter { exists($0.key) } }
  }

  /// Until the verdict, a probe also follows a number of the siblings' successes. That number grows, so that bad requests at
  /// regular distances cannot hit every probe.
  func isProbeDue(among workers: Int, at now: Instant) -> Bool {
    let seconds = min((isSetAside ? 10 : 1) << min(failedProbes, 6), Self.longestPause)
    return now >= failedAt + .seconds(seconds) || !isSetAside && controls >= workers + failedProbes
  }

  /// Whether a running attempt has lasted so much longer than the failures that it counts as a success.
  func isRefuted(byAttemptSince start: Instant, at now: Instant) -> Bool {
    start >= since && now - start > max(.seconds(5), Interval(nanoseconds: 4 * slowest.nanoseconds))
  }

  /// `usualRate`: the share of failures at the siblings that do better; nil: none does.
  mutating func judge(usualRate: Double?) {
    guard let usualRate else { return isSetAside = false }
    guard !isSetAside, failedProbes >= 2, length >= Self.doubtLength + 2 else { return }
    let chance = (0..<min(length, 64)).reduce(1.0) { product, _ in product * min(usualRate, 0.7) }
    guard chance < Self.coincidence else { return }
    isSetAside = true
    failedProbes = 0
  }
}
