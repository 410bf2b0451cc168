public import Base
import ChannelMessages

// Idle workers, and the decision that a queue needs no ticks. Each step of `receiveTick` has a condition here.
//
// A session's heartbeats stand in for the renewals of its idle workers. A LEASE for such a worker has the newest
// heartbeat's stamp, so the call needs no extra round trip. The queue has seen that stamp before it grants the lease, so
// the lease still ends at the worker first.
extension QueueEngine {
  /// Treats the latest heartbeats as renewals of the idle workers.
  func followHeartbeats(at now: Now) {
    for worker in scheduler.workers.idle {
      if fault == .heartbeatAssumed { worker.heartbeat?.receive(stamp: 0, at: now.monotonic) }
      followHeartbeat(of: worker)
      // The worker renews by itself only once its lease has arrived, which takes long for a large piece or a far queue.
      if table.leases[worker.id] != nil, worker.leaseStamp > worker.answeredStamp {
        extendLeases(of: worker, at: now)
      }
    }
  }

  /// Updates the worker's tick counters, which do not advance while the queue sleeps.
  func followHeartbeat(of worker: Worker) {
    guard let heartbeat = worker.heartbeat else { return }
    worker.followHeartbeat()
    election.receiveRenewal(from: worker, ticksAgo: heartbeat.silentTicks)
  }

  /// Returns for how long ticks would change nothing; nil: the next tick is needed. The host asks directly after `receiveTick`,
  /// `advance` and their effects. Any input ends the sleep, as does a change of `diskSpace` or a step of the wall clock.
  public func sleep(at now: Now) -> QueueSleep? {
    let time: Instant = now.monotonic
    guard isLogAtRest, areCallsAtRest, history.unsent.isEmpty, scheduler.isAtRest(at: time),
      isLane ? earlyCallers.isEmpty : areTermsAtRest(at: time),
      var sleep = scheduler.workers.sleep(at: time)
    else { return nil }
    if fault != .sleepsThroughTimers { sleep.end(by: nextTimer) }
    sleep.end(by: history.expiry(at: now))
    sleep.end(by: following.nextChange(after: time))
    if workerParties.nextExpiryUnix < 1 << 33 {
      sleep.end(
        by: time + .milliseconds((workerParties.nextExpiryUnix + 1) * 1_000 - now.unixMilliseconds))
    }
    return sleep
  }

  /// Whether only their timers can move the calls. Limits, probes and distances let a ready call start at any tick.
  private var areCallsAtRest: Bool {
    table.leases.isEmpty && table.nested.isEmpty && deadlocks.isAtRest && callerLeases.isAtRest
      && (scheduler.ready.count == 0 || scheduler.workers.count == 0 || table.config.paused)
  }

  private func areTermsAtRest(at now: Instant) -> Bool {
    termsBudget.isFull && reporter.isAtRest && followers.isAtRest(scheduler.workers, at: now)
      && election.isAtRest { scheduler.workers[$0]?.isSilent(at: now) == false }
  }
}
