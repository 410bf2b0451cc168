import Base
import CallRules

/// A running attempt, as the scheduler has begun it.
struct Attempt {
  /// The call's number.
  let call: Int
  let caller: UInt64
  let lease: UInt64
  let startedAt: Instant
  /// The skill's mean run time at the start; nil: unknown.
  let usualTime: Interval?
  /// The affinity key that has chosen the worker; nil: the scheduler has.
  let affinity: UInt64?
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

/// Keeps calls from a worker that fails where its siblings do not. This is Envoy's outlier detection by consecutive
/// failures, except that each worker is compared with its siblings. Each queue and lane judges by itself, in memory.
///
/// An error, a rejection and a counted retry are failures. So are a final refusal that no other release has made, and an
/// attempt that reaches its deadline after three times the usual run time. `FailureStreak` has the numbers of these stages:
///
/// 1. Warm-up. Beside an established sibling or another release, a worker without a success gets only `warmUpCalls`.
/// 2. Doubt. After several different calls have failed in a row, the worker gets one call at a time: a *probe*.
/// 3. Set aside. Two probes have failed, and the streak is too unlikely at the failure rate of a sibling that mostly
///    succeeds. Further probes follow after growing pauses.
/// 4. Return. One success ends the streak, as does an attempt that runs much longer than the failures did.
///
/// Three rules keep sound workers in service. A worker is held back only while a sibling accepts the call and does not fail
/// too. Failures are compared for the same callers. And the calls of one affinity key count once, as one session's bad
/// requests all reach the same worker.
struct Outliers {
  /// An unproven worker starts with so many calls for about one run, within these bounds. A broken one usually fails sooner.
  private static let warmUpCalls = 8
  private static let warmUp = Interval.milliseconds(500)...Interval.seconds(3)

  /// The workers that have a streak.
  private var failing: [Worker] = []

  // MARK: the decision

  /// Adds what the worker's record says about one call. `leases`: the worker's. `ordinary`: the number without control slots.
  func review(
    _ condition: inout WorkerCondition, of worker: Worker, leases: [UInt64: Call], ordinary: Int,
    for call: CallSummary, of caller: UInt64, in pool: WorkerPool, at now: Instant
  ) {
    if worker.record.isProven { return }
    if let streak = worker.record.streak,
      isOnTrial(worker, for: call, of: caller, in: pool, at: now)
    {
      let isProbing = streak.probe.map { leases[$0] != nil } ?? false
      condition.isHeldBack = isProbing || !streak.isProbeDue(among: pool.count, at: now)
    }
    guard ordinary >= Self.warmUpCalls, now < worker.record.warmAt ?? now else { return }
    condition.isWarmingUp = pool.hasWorker(for: call) { sibling in
      let isEstablished = now >= sibling.record.warmAt ?? .distantFuture
      return (isEstablished || sibling.terms?.release != worker.terms?.release)
        && !sibling.record.isDoubted(by: caller)
    }
  }

  /// Whether a call may leave the worker of its affinity key. A retry leaves a worker that has had no success since a failure.
  /// Other calls wait for probes, unless the worker has never succeeded, and so has no session worth waiting for.
  func releasesRoute(
    of worker: Worker, for call: CallSummary, of caller: UInt64, isRetry: Bool, in pool: WorkerPool,
    at now: Instant
  ) -> Bool {
    guard let streak = worker.record.streak else { return false }
    if isRetry,
      pool.hasWorker(for: call, where: { $0 !== worker && !$0.record.isDoubted(by: caller) })
    {
      return true
    }
    return isOnTrial(worker, for: call, of: caller, in: pool, at: now)
      && (!worker.hasWorked || streak.hasFailedProbes)
  }

  /// Whether the worker is in doubt, and a sibling that may do better could run the call. Of workers that all fail, none is.
  private func isOnTrial(
    _ worker: Worker, for call: CallSummary, of caller: UInt64, in pool: WorkerPool, at now: Instant
  ) -> Bool {
    guard worker.record.isDoubted(by: caller) else { return false }
    return pool.hasWorker(for: call) { sibling in
      worker.record.streak?.siblings[sibling.id]?.isBetter(at: now) == true
        || !sibling.record.isDoubted(by: caller)
    }
  }

  // MARK: events

  func noteStart(
    _ attempt: Attempt, of call: CallSummary, on worker: Worker, wasIdle: Bool, in pool: WorkerPool
  ) {
    if worker.record.isProven { return }
    let time = min(
      max(attempt.usualTime ?? .seconds(0), Self.warmUp.lowerBound), Self.warmUp.upperBound)
    if wasIdle { worker.record.warmAt = attempt.startedAt + time }
    if isOnTrial(worker, for: call, of: attempt.caller, in: pool, at: attempt.startedAt) {
      worker.record.streak?.probe = attempt.lease
    }
  }

  mutating func noteEnd(
    _ attempt: Attempt, hasFailed: Bool, on worker: Worker, in pool: WorkerPool, at now: Instant
  ) {
    for other in failing where other !== worker {
      other.record.streak?.compare(
        attempt, hasFailed: hasFailed, on: worker.id,
        isControl: !worker.record.isDoubted(by: attempt.caller), at: now)
    }
    worker.record.failureRate += ((hasFailed ? 1 : 0) - worker.record.failureRate) / 64
    guard hasFailed else {
      worker.record.hasSucceeded = true
      worker.record.warmAt = .zero
      return endStreak(of: worker)
    }
    if worker.record.streak == nil {
      let usualRate = pool.attached.map(\.record.failureRate).min() ?? 0
      worker.record.streak = FailureStreak(since: attempt.startedAt, usualRate: usualRate)
      failing.append(worker)
    }
    let hasWorked = worker.hasWorked
    worker.record.streak?.add(attempt, hasWorked: hasWorked, at: now)
    if !worker.record.isProven { worker.record.warmAt = now + Self.warmUp.lowerBound }
    judge(worker, in: pool, at: now)
  }

  mutating func tick(_ pool: WorkerPool, _ table: CallTable, at now: Instant) {
    for worker in failing {
      let isRefuted = table.leases[worker.id, default: [:]].values.contains { call in
        guard let start = call.attempt?.startedAt else { return false }
        return worker.record.streak?.isRefuted(byAttemptSince: start, at: now) == true
      }
      if isRefuted || pool[worker.id] !== worker { endStreak(of: worker) }
      worker.record.streak?.keepSiblings { pool[$0] != nil }
      judge(worker, in: pool, at: now)
    }
  }

  /// Whether time alone changes no verdict on a worker without leases.
  func isAtRest(at now: Instant) -> Bool {
    !failing.contains { $0.record.streak?.isInGrace(at: now) == true }
  }

  private mutating func endStreak(of worker: Worker) {
    if worker.record.streak.take() != nil { failing.removeAll { $0 === worker } }
  }

  private func judge(_ worker: Worker, in pool: WorkerPool, at now: Instant) {
    guard let streak = worker.record.streak, streak.raisesDoubt else { return }
    let better = streak.siblings.filter { $0.value.isBetter(at: now) }.keys.compactMap { pool[$0] }
    let usualRate = better.filter(\.isPresent).map(\.record.failureRate).max()
    worker.record.streak?.judge(usualRate: usualRate)
  }
}

extension Worker {
  /// The last owner's records are lost, so its workers get the benefit of the doubt.
  fileprivate var hasWorked: Bool { record.hasSucceeded || isExpected }
}
