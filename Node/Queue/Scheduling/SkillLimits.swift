import Base
import CallRules
import ChannelMessages

/// The limits that hold for all workers of a queue together, and how far they are used up.
struct SkillLimits {
  /// After a handler's pause one call runs, and twice as many after each step. Otherwise all slots would hit the provider's
  /// limit again at once.
  private static let rampStep = Interval.milliseconds(500)
  private static let rampSteps: Int64 = 8

  var callerRates: CallerRates = CallerRates()
  private var isPaused = false
  /// nil: there is no such limit.
  private(set) var maxRunning: Int?
  private var pacer: Pacer?
  /// The end of the latest pause that a handler has asked for.
  private var throttledUntil: Instant?

  mutating func configure(_ config: QueueConfig) {
    isPaused = config.paused
    maxRunning = config.maxRunning == 0 ? nil : Int(config.maxRunning)
    if pacer?.rate != config.rate { pacer = Pacer(rate: config.rate) }
  }

  mutating func throttle(until end: Instant) { throttledUntil = max(throttledUntil ?? end, end) }
  mutating func endThrottle() { throttledUntil = nil }
  mutating func noteStart(at now: Instant) { pacer?.noteStart(at: now) }

  /// `running` is asked for only if a limit needs it.
  func condition(running: @autoclosure () -> Int, at now: Instant) -> QueueCondition {
    var condition = QueueCondition()
    condition.isPaused = isPaused
    condition.isAtRate = now < pacer?.opensAt ?? now
    if let maxRunning { condition.isAtMaxRunning = running() >= maxRunning }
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

  init?(rate: Double) {
    guard Limits.queueRates.contains(rate) else { return nil }
    self.rate = rate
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
