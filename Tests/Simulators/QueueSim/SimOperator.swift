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
    guard owner.engine.isLoaded else { return }
    let isPaused = owner.limits.config.paused
    if now.monotonic >= resumesAt {
      if isPaused { owner.setPaused(false, at: now) }
    } else if owner === pausedOwner, !isPaused {
      ledger.violate("a pause ends without an operator")
    }
    guard !isCalm, owner.engine.exists else { return }
    let mix = ledger.mix
    if mix.random.oneIn(700), mix.draws(.pauseQueue) {
      owner.setPaused(true, at: now)
      pausedOwner = owner
      resumesAt = now.monotonic + .milliseconds(Int64(mix.random.below(3_000)))
    }
    if mix.random.oneIn(300), owner.audits.change == nil, mix.draws(.retryJobs) {
      let kind: JobChange.Kind = mix.random.pick([.count, .retry, .retry, .purge])
      let change = JobChange(kind, of: mix.random.pick([nil, "acme", "globex"]))
      Self.begin(change, owner, ledger, at: now)
    }
  }

  static func begin(_ change: JobChange, _ owner: SimOwner, _ ledger: CallLedger, at now: Now) {
    let isRetry = change.kind == .retry
    change.noteChange = { id, now in
      ledger.noteChange(of: ledger.call(id), isRetry: isRetry, at: now.monotonic)
    }
    owner.begin(change, at: now)
  }
}
