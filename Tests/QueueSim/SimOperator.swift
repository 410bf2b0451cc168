import Activity
import Base
import CallSim
import ChannelMessages
import Queue
import Seeded

/// Pauses and resumes a main queue, and retries and purges its failed jobs.
struct SimOperator {
  private var resumesAt = Instant.zero
  /// The owner that has taken the present pause. A failover may lose that entry.
  private weak var pausedOwner: SimOwner?

  /// Called at each step.
  mutating func advance(_ owner: SimOwner, _ ledger: CallLedger, isCalm: Bool, at now: Now) {
    let isPaused = owner.limits.config.paused
    if now.monotonic >= resumesAt {
      if isPaused { owner.change(.resume, at: now) }
    } else if owner === pausedOwner, !isPaused {
      ledger.violate("a pause ends without an operator")
    }
    guard !isCalm, owner.engine.exists else { return }
    let mix = ledger.mix
    if mix.random.oneIn(700), mix.draws(.pauseQueue) {
      owner.change(.pause, at: now)
      pausedOwner = owner
      resumesAt = now.monotonic + .milliseconds(Int64(mix.random.below(3_000)))
    }
    if mix.random.oneIn(400), mix.draws(.retryJobs) {
      let tenant = mix.random.pick([nil, "acme", "globex"])
      Self.changeFailedJobs(of: tenant, isRetry: !mix.random.oneIn(3), owner, ledger, at: now)
    }
  }

  /// Returns the number of jobs. `tenant` nil: all tenants.
  @discardableResult
  static func changeFailedJobs(
    of tenant: String? = nil, isRetry: Bool, _ owner: SimOwner, _ ledger: CallLedger, at now: Now
  ) -> Int {
    var selection = JobSelection([.dead, .errored, .refused, .expired, .aborted])
    selection.tenant = tenant
    if !owner.change(.count(selection), at: now).isEmpty {
      ledger.violate("a dry run changes calls")
    }
    let failed = owner.limits.rows.values.filter {
      ($0.state == .dead || $0.retainsRequest) && $0.tenant == tenant ?? $0.tenant
    }
    let changed = owner.change(isRetry ? .retry(selection) : .purge(selection), at: now)
    if Set(changed.map(\.id)) != Set(failed.map(\.id))
      || changed.contains(where: { $0.state != (isRetry ? .waiting : .gone) || $0.attempts > 0 })
    {
      ledger.violate("a retry or a purge does not change exactly the failed jobs")
    }
    for row in changed {
      ledger.noteChange(of: ledger.call(row.id), isRetry: isRetry, at: now.monotonic)
    }
    return changed.count
  }
}
