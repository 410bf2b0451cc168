import Base
import CallRules

/// A running attempt, as the scheduler has begun it.
struct Attempt {
  /// The call's number.
  let call: Int
  let caller: UInt64
  let lease: UInt64
  let startedAt: Instant
  /// The call's affinity key has chosen the worker.
  let isRouted: Bool
}

/// How one worker's attempts have ended. Only `Outliers` changes it.
struct WorkerRecord {
  fileprivate var streak: FailureStreak?
  /// A moving average over about 64 attempts.
  fileprivate var failureRate = 0.0
  fileprivate var hasSucceeded = false
  /// nil: the worker has had no call.
  fileprivate var warmAt: Instant?

  var isSetAside: Bool { streak?.isSetAside == true }
  var servesOtherCallers: Bool { streak?.concernsAll != true }
  fileprivate var isProven: Bool { hasSucceeded && streak?.raisesDoubt != true }

  func isSetAside(for caller: UInt64) -> Bool { isSetAside && isDoubted(by: caller) }

  fileprivate func isDoubted(by caller: UInt64) -> Bool {
    streak?.raisesDoubt == true && streak?.concerns(caller) == true
  }
}

/// Outlier detection: keeps calls from a worker that fails where its siblings do not (docs/internals/dispatch.md).
struct Outliers {
  /// An unproven worker starts with so many calls for so long. A broken one usually fails sooner.
  private static let warmUpCalls = 8
  private static let warmUp = Interval.milliseconds(500)

  /// The workers that have a streak.
  private var failing: [Worker] = []

  // MARK: the decision

  /// Adds what the worker's record says about one call. `leases`: the worker's.
  func review(
    _ condition: inout WorkerCondition, of worker: Worker, leases: [UInt64: Call],
    for call: CallSummary, of caller: UInt64, in pool: WorkerPool, at now: Instant
  ) {
    if worker.record.isProven { return }
    if let streak = worker.record.streak, isOnTrial(worker, for: call, of: caller, in: pool) {
      let isProbing = streak.probe.map { leases[$0] != nil } ?? false
      condition.isHeldBack = isProbing || !streak.isProbeDue(among: pool.count, at: now)
    }
    guard leases.count >= Self.warmUpCalls, now < worker.record.warmAt ?? now else { return }
    condition.isWarmingUp = pool.hasWorker(for: call) { sibling in
      now >= sibling.record.warmAt ?? .distantFuture && !sibling.record.isDoubted(by: caller)
    }
  }

  /// Whether the worker is in doubt, and a sibling that may do better could run the call. Of workers that all fail, none is.
  private func isOnTrial(
    _ worker: Worker, for call: CallSummary, of caller: UInt64, in pool: WorkerPool
  ) -> Bool {
    guard worker.record.isDoubted(by: caller) else { return false }
    return pool.hasWorker(for: call) { sibling in
      let seen = worker.record.streak?.siblings[sibling.id] ?? FailureStreak.Comparison()
      return seen.isBetter || !seen.failsToo && !sibling.record.isDoubted(by: caller)
    }
  }

  // MARK: events

  func noteStart(
    _ attempt: Attempt, of call: CallSummary, on worker: Worker, wasIdle: Bool, in pool: WorkerPool
  ) {
    if worker.record.isProven { return }
    if wasIdle { worker.record.warmAt = attempt.startedAt + Self.warmUp }
    if isOnTrial(worker, for: call, of: attempt.caller, in: pool) {
      worker.record.streak?.probe = attempt.lease
    }
  }

  mutating func noteEnd(
    _ attempt: Attempt, hasFailed: Bool, on worker: Worker, in pool: WorkerPool, at now: Instant
  ) {
    for other in failing where other !== worker {
      other.record.streak?.compare(attempt, hasFailed: hasFailed, at: worker.id)
    }
    worker.record.failureRate += ((hasFailed ? 1 : 0) - worker.record.failureRate) / 64
    guard hasFailed else {
      worker.record.hasSucceeded = true
      worker.record.warmAt = .zero
      return endStreak(of: worker)
    }
    if worker.record.streak == nil {
      worker.record.streak = FailureStreak(since: attempt.startedAt)
      failing.append(worker)
    }
    worker.record.streak?.add(attempt, at: now)
    if !worker.record.isProven { worker.record.warmAt = now + Self.warmUp }
    judge(worker, in: pool)
  }

  mutating func tick(_ pool: WorkerPool, _ table: CallTable, at now: Instant) {
    for worker in failing {
      let isRefuted = table.leases[worker.id, default: [:]].values.contains { call in
        guard let start = call.attempt?.startedAt else { return false }
        return worker.record.streak?.isRefuted(byAttemptSince: start, at: now) == true
      }
      if isRefuted || pool[worker.id] !== worker { endStreak(of: worker) }
      worker.record.streak?.keepSiblings { pool[$0] != nil }
      judge(worker, in: pool)
    }
  }

  private mutating func endStreak(of worker: Worker) {
    if worker.record.streak.take() != nil { failing.removeAll { $0 === worker } }
  }

  private func judge(_ worker: Worker, in pool: WorkerPool) {
    guard let streak = worker.record.streak, streak.raisesDoubt else { return }
    let better = streak.siblings.filter(\.value.isBetter).keys.compactMap { pool[$0] }
    let usualRate = better.filter(\.isPresent).map(\.record.failureRate).max()
    worker.record.streak?.judge(usualRate: usualRate)
  }
}
