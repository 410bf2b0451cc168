import Base
import CallRules
import ChannelMessages

/// The limits that hold for all workers of a queue together, and how far they are used up.
///
/// `maxRunning` counts the leases, and for up to one lease the cancelled handlers that may still run. The stored terms have
/// a handler's pause, the latest start and that count, so a failover can delay starts by seconds, but breaks no limit.
struct SkillLimits {
  /// After a handler's pause one call runs, and twice as many after each step. Otherwise all slots would hit the provider's
  /// limit again at once.
  private static let rampStep = Interval.milliseconds(500)
  private static let rampSteps: Int64 = 8
  private static let rounding: Interval = .seconds(1)

  var callerRates: CallerRates = CallerRates()
  private var isPaused = false
  /// nil: there is no such limit.
  private(set) var maxRunning: Int?
  private var pacer: Pacer?
  /// The end of the latest pause that a handler has asked for.
  private var throttledUntil: Instant?
  /// The latest start under any rate.
  private var lastStart: Instant?
  /// The same two as the next owner gets them. They are rounded up, so that the log needs about one entry a second.
  private var storedPause: (end: Instant, length: Interval)?
  private var storedStart: Instant?
  /// The cancelled handlers that the next owner has to count, and those that this one counts until their workers have found it.
  private var storedLingering: Int = 0
  private var inherited: (handlers: Int, until: Instant) = (0, .zero)
  /// The log lacks the present stored values.
  var needsEntry: Bool = false

  /// The stored count has yet to fall.
  var countsHandlers: Bool { storedLingering > 0 }
  var hasStoredTimes: Bool { storedPause != nil || storedStart != nil }

  mutating func configure(_ config: QueueConfig) {
    isPaused = config.paused
    maxRunning = config.maxRunning == 0 ? nil : Int(config.maxRunning)
    if pacer?.rate != config.rate { pacer = Pacer(rate: config.rate, after: lastStart) }
  }

  mutating func throttle(for pause: Interval, at now: Instant) {
    let end: Instant = now + pause
    throttledUntil = max(throttledUntil ?? end, end)
    if let storedPause, end <= storedPause.end { return }
    // A pause that grows at once again is rounded up further, so that any series of them takes few entries.
    let isSeries: Bool = storedPause.map { $0.end + Self.rounding - now > $0.length } ?? false
    let slack = Interval(
      nanoseconds: max(Self.rounding.nanoseconds, isSeries ? pause.nanoseconds / 4 : 0))
    storedPause = (end + slack, end + slack - now)
    needsEntry = true
  }

  mutating func endThrottle() {
    throttledUntil = nil
    if storedPause.take() != nil { needsEntry = true }
  }

  mutating func noteStart(at now: Instant) {
    guard pacer?.noteStart(at: now) != nil else { return }
    lastStart = now
    if let storedStart, now <= storedStart { return }
    storedStart = now + Self.rounding
    needsEntry = true
  }

  /// Takes the number of cancelled handlers that may still run. `mayFall` false: a lower number can wait.
  mutating func noteLingering(_ handlers: Int, mayFall: Bool, at now: Instant) {
    let count: Int = maxRunning == nil ? 0 : max(handlers, inheritedHandlers(at: now))
    guard count > storedLingering || mayFall && count < storedLingering else { return }
    storedLingering = count
    needsEntry = true
  }

  private func inheritedHandlers(at now: Instant) -> Int {
    now < inherited.until ? inherited.handlers : 0
  }

  /// `clockOffset`: the wall clock's lead over the monotonic clock, in milliseconds.
  func store(in terms: inout QueueTerms, clockOffset: Int64) {
    func unixMs(_ time: Instant?) -> Int64 {
      time.map { $0.nanoseconds / 1_000_000 + clockOffset } ?? 0
    }
    terms.pausedUntilUnixMs = unixMs(storedPause?.end)
    terms.pauseMs = UInt32(clamping: (storedPause?.length.nanoseconds ?? 0) / 1_000_000)
    terms.lastStartUnixMs = unixMs(storedStart)
    terms.lingering = UInt32(clamping: storedLingering)
  }

  /// Takes a stored configuration. Under a clock that is behind, the times count as if they had just been stored.
  mutating func restore(_ config: QueueConfig, _ terms: QueueTerms, at now: Now) {
    func instant(_ unixMs: Int64, atMost limit: Interval) -> Instant? {
      let longest: Int64 = Limits.queueKeepSeconds * 1_000
      let left: Int64 = min(max(unixMs &- now.unixMilliseconds, -longest), longest)
      return unixMs == 0 ? nil : now.monotonic + min(.milliseconds(left), limit)
    }
    let length: Interval = .milliseconds(Int64(terms.pauseMs))
    throttledUntil = instant(terms.pausedUntilUnixMs, atMost: length)
    storedPause = throttledUntil.map { ($0, length) }
    lastStart = instant(terms.lastStartUnixMs, atMost: Self.rounding)
    storedStart = lastStart
    storedLingering = Int(terms.lingering)
    inherited = (storedLingering, now.monotonic + .milliseconds(Limits.queueSilenceMilliseconds))
    pacer = nil
    configure(config)
  }

  /// `running` is asked for only if a limit needs it.
  func condition(running: @autoclosure () -> Int, at now: Instant) -> QueueCondition {
    var condition = QueueCondition()
    condition.isPaused = isPaused
    condition.isAtRate = now < pacer?.opensAt ?? now
    if let maxRunning {
      condition.isAtMaxRunning = running() + inheritedHandlers(at: now) >= maxRunning
    }
    if let throttledUntil {
      let steps = (now - throttledUntil).nanoseconds / Self.rampStep.nanoseconds
      condition.isThrottled =
        now < throttledUntil || steps < Self.rampSteps && running() >= 1 << steps
    }
    return condition
  }

  /// Estimates when half of a backlog will have started. `runTime`: of one call; nil: unknown.
  func retryTime(backlog: Int, slots: Int, runTime: Interval?, at now: Instant) -> Interval {
    if isPaused || slots == 0 { return .seconds(10) }
    let seconds = Double((runTime ?? .seconds(1)).nanoseconds + 1) / 1e9
    let speed = min(Double(min(slots, maxRunning ?? slots)) / seconds, pacer?.rate ?? .infinity)
    let draining = min(max(Double(backlog) / 2 / speed, 0.1), 60)
    return max(throttledUntil ?? now, now) + .milliseconds(Int64(draining * 1_000)) - now
  }
}

/// Spreads starts evenly, by the generic cell rate algorithm. A sliding window on top makes the limit exact: no second has more
/// starts than the rate, rounded up.
private struct Pacer {
  /// A queue may wake only at its ticks, so it may catch up on a little more than one tick.
  private static let tolerance = Limits.queueTickMilliseconds * 1_200_000

  let rate: Double
  private(set) var opensAt = Instant.zero
  private var dueAt = Instant.zero
  /// The latest starts, fewer than fill a window.
  private var starts = Fifo<Instant>()

  /// `lastStart`: under another pacer, whose window may have been full.
  init?(rate: Double, after lastStart: Instant?) {
    guard Limits.queueRates.contains(rate) else { return nil }
    self.rate = rate
    guard let lastStart else { return }
    opensAt = lastStart + max(Interval(nanoseconds: Int64(1e9 / rate)), .seconds(1))
    dueAt = opensAt
  }

  mutating func noteStart(at now: Instant) {
    let gap = Int64(1e9 / rate)
    dueAt = max(dueAt, now + Interval(nanoseconds: -Self.tolerance)) + Interval(nanoseconds: gap)
    opensAt = dueAt
    starts.append(now)
    // `rounded` would need libm.
    let count = Int64(rate.nextDown) + 1
    guard starts.count == count, let oldest = starts.pop() else { return }
    opensAt = max(dueAt, oldest + max(Interval(nanoseconds: count * gap), .seconds(1)))
  }
}

extension QueueConfig {
  /// Only one queue can count starts and running calls exactly, so such a skill does without lanes.
  var needsOneQueue: Bool { rate > 0 || maxRunning > 0 }
}
