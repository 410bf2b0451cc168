import Activity
public import Base
public import ChannelMessages

extension QueueEngine {
  public enum Change: Sendable, Equatable {
    /// Failed calls wait again. Those, and the selected waiting calls, get all their attempts.
    case retry(JobSelection)
    /// Failed calls are deleted, and waiting calls are cancelled.
    case purge(JobSelection)
    /// The calls are only counted.
    case count(JobSelection)
    /// No call starts until `resume`. Lanes copy the pause from their main queue.
    case pause
    /// This also ends a handler's pause.
    case resume
  }

  /// Answered by `changed`. A pause and its end count the waiting calls.
  public mutating func change(_ change: Change, token: UInt64, at now: Now) {
    var count = table.count(.waiting)
    switch change {
    case .count(let selection): count = self.count(selection)
    case .retry(let selection):
      let calls = orderedCalls(in: selection)
      count = calls.count
      for call in calls { retry(call, at: now) }
    case .purge(let selection):
      let calls = orderedCalls(in: selection)
      count = calls.count
      for call in calls { purge(call, at: now) }
    case .pause: setPaused(true, at: now)
    case .resume:
      scheduler.limits.endThrottle()
      setPaused(false, at: now)
    }
    emit(.changed(token: token, count: count))
  }

  public func count(_ selection: JobSelection) -> Int { calls(in: selection).count }

  private func calls(in selection: JobSelection) -> [Call] {
    let among =
      !selection.id.isEmpty
      ? table.calls[selection.id].map { [$0] } ?? []
      : selection.states == [.dead] ? Array(table.deadLetters) : Array(table.calls.values)
    return among.filter { selection.includes($0.row) }
  }

  /// The members of a group stay in their order.
  private func orderedCalls(in selection: JobSelection) -> [Call] {
    calls(in: selection).sorted { ($0.row.place, $0.number) < ($1.row.place, $1.number) }
  }

  private mutating func retry(_ call: Call, at now: Now) {
    endReaders(of: call)
    let hasEnded = !call.row.state.isOpen
    var row = call.retried(under: table.config, at: now)
    // Its group has gone on.
    if hasEnded, row.place != 0 { row.place = scheduler.groups.nextPlace() }
    if call.row.retainsRequest { rewrites.add(call) }
    write(row, at: now)
    if hasEnded { history.noteRevival(of: call, at: now) }
  }

  private mutating func purge(_ call: Call, at now: Now) {
    let reason = "an operator has purged the call"
    if call.row.state.isOpen { return fail(call, "cancelled", reason, isRetryable: false, at: now) }
    endReaders(of: call)
    for cursor in call.cursors { sendEnded(cursor.tag, "cancelled", reason, to: cursor.client) }
    unfollow(call) { _ in true }
    remove(call, at: now)
  }

  mutating func rewriteRequests(at now: Now) {
    while diskSpace == .enough, let (call, index) = rewrites.next(),
      let piece = piece(index, .input, of: call)
    {
      write(QueueEntry(call: call.row, input: piece), at: now)
      rewrites.noteWritten(piece)
    }
  }

  public mutating func facts(at now: Now) -> QueueFacts {
    let workers = scheduler.workers.healthy(at: now.monotonic)
    return QueueFacts(
      workers: workers.count, slots: workers.reduce(0) { $0 + $1.slots + $1.busyElsewhere },
      waiting: table.count(.waiting) + table.count(.uploading), running: table.count(.leased),
      finished: table.count(.done) + table.count(.failed), dead: table.count(.dead),
      failedJobs: table.retainedCount, setAsideWorkers: workers.count { $0.record.isSetAside },
      pausedQueues: table.config.paused ? 1 : 0, bytes: table.log.bytes,
      oldestWaitingMilliseconds: scheduler.ready.oldest().map {
        max($0.time(now) - $0.row.createdUnixMs, 0)
      } ?? 0,
      totals: totals)
  }

  /// The oldest dead letters.
  public func deadLetters(atMost count: Int) -> [QueueCall] {
    table.deadLetters.sorted().prefix(count).map(\.row)
  }
}
