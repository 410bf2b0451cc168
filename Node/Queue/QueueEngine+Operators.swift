import Activity
public import Base
public import ChannelMessages

extension QueueEngine {
  public enum Change: Sendable, Equatable {
    /// Failed calls wait again. Those, and the selected waiting calls, get all their attempts.
    case retry(JobSelection)
    /// Failed calls are deleted, and waiting calls are cancelled.
    case purge(JobSelection)
    /// The call with this id is erased, in any state.
    case erase([UInt8])
    /// The calls are only counted.
    case count(JobSelection)
    /// No call starts until `resume`. Lanes copy the pause from their main queue.
    case pause
    /// This also ends a handler's pause.
    case resume
  }

  /// Answered by `changed`. A pause and its end count the waiting calls.
  public func change(_ change: Change, token: UInt64, at now: Now) {
    switch change {
    case .count(let selection): return addWalk(.count(selection), token: token)
    case .retry(let selection): return addWalk(.retry(selection), token: token)
    case .purge(let selection): return addWalk(.purge(selection), token: token)
    case .erase(let id):
      background.isStalled = false
      return background.erasures.append((id, token))
    case .pause: setPaused(true, at: now)
    case .resume:
      scheduler.limits.endThrottle()
      storeLimits(at: now)
      setPaused(false, at: now)
    }
    emit(.changed(token: token, count: table.waitingCount))
  }

  /// Whether a retry has to wait for the requests of its jobs to be written again. They stay in memory until then.
  var hasManyRetriedJobs: Bool { retriedJobs.count >= 16 * sizes.sliceCalls }

  func retry(_ call: Call, at now: Now) {
    endReaders(of: call)
    let hasEnded = !call.row.state.isOpen
    var row = call.retried(under: table.config, at: now)
    // Its group has gone on.
    if hasEnded, row.place != 0 { row.place = table.lastPlace + 1 }
    // On a full disk that wait would not end.
    if call.row.retainsRequest, diskSpace == .enough || !hasManyRetriedJobs {
      retriedJobs.add(call, before: table.log.next)
    }
    write(row, at: now)
    if hasEnded { history.noteRevival(of: call, at: now) }
  }

  func purge(_ call: Call, at now: Now) {
    let reason = "an operator has purged the call"
    if call.row.state.isOpen { return cancel(call, because: reason, at: now) }
    dismissReaders(of: call, with: ("cancelled", reason))
    delete(call, purgeReason: reason, at: now)
  }

  public func facts(at now: Now) -> QueueFacts {
    let workers = scheduler.workers.healthy(at: now.monotonic)
    return QueueFacts(
      workers: workers.count, slots: workers.reduce(0) { $0 + $1.slots + $1.busyElsewhere },
      waiting: table.waitingCount + table.count(.uploading), asking: table.sums.askingCount,
      running: table.count(.leased),
      finished: table.count(.done) + table.count(.failed), dead: table.count(.dead),
      failedJobs: table.sums.retainedCount, openLastTurns: table.sums.openLastTurns,
      failedLastTurns: table.sums.failedLastTurns,
      setAsideWorkers: workers.count { $0.record.isSetAside },
      pausedQueues: table.config.paused ? 1 : 0, bytes: table.log.bytes,
      oldestWaitingMilliseconds: scheduler.ready.oldest().map {
        $0.row.answers > 0
          ? $0.trace.elapsed(at: now.monotonic) / 1_000_000
          : max($0.time(now) - $0.row.createdUnixMs, 0)
      } ?? 0,
      totals: totals)
  }

  /// The oldest dead letters.
  public func deadLetters(atMost count: Int, paged: PagedRows = PagedRows()) -> [QueueCall] {
    let resident = table.deadLetters.sorted().map { (row: $0.row, arrival: $0.arrival) }
    let all = resident + rows(stillIn: paged).map { (row: $0.row, arrival: $0.arrival) }
    return all.sorted { $0.arrival < $1.arrival }.prefix(count).map(\.row)
  }
}
