public import Activity
public import AdminMessages
public import Base
import CallRules
import ChannelMessages

/// A queue's history for operators. It has names, times and outcomes, and never a request, a result or a handler's error.
///
/// It is not in the log, and no decision depends on it. So a failover, a restart, a move of the slot and a loss of the
/// quorum empty it. Open calls and dead letters are then still listed, the former with the event `reloaded`. A stored
/// result is still found by its id, and has the outcome `unknown` unless it is an error, as the log lacks the worker's
/// version.
///
/// A retry is an event, and no outcome. A job counts once, however often its result is read, and again after an operator's
/// retry. A call that a lane hands back counts only in its next queue, and a refused submission nowhere. A run lasts until
/// the queue has the last piece of the result, so it includes the network.
public struct QueueHistory {
  typealias Totals = QueueFacts.Totals

  /// Whether calls have events, and a record after their end. They are counted in any case.
  let recordsCalls: Bool
  private var ended = EndedCalls()
  private var series = CallSeries()
  var departed = DepartedWorkers()
  var unsent = UnsentCalls()

  public init(recordsCalls: Bool = true) { self.recordsCalls = recordsCalls }

  /// Callers have asked for the skill, and no worker has served it.
  public var isUnserved: Bool { unsent.askedAt != nil }
  var isEmpty: Bool { !isUnserved && ended.count == 0 && series.isEmpty }

  public var usage: HistoryBudget.Usage { .init(calls: ended.count, usedAt: ended.lastAddedAt) }
  public mutating func shrink(to calls: Int) { ended.shrink(to: calls) }

  /// Forgets an ended call, and returns whether there was a record. With `caller`, only that caller's records are meant.
  mutating func erase(_ id: [UInt8], of caller: QueueClient?) -> Bool {
    let before: Int = ended.count
    ended.remove {
      $0.id == id && caller?.owns(QueueCall(tenant: $0.tenant, agent: $0.agent)) != false
    }
    return ended.count < before
  }

  // MARK: events, each after the call's row has changed unless noted

  mutating func noteSubmission(of call: Call, formerLane: String, at now: Now) {
    series.count(at: now) { $0.submitted &+= 1 }
    let time = now.monotonic
    let readyAt = call.readyAt(now)
    if !unsent.isEmpty, let start = unsent.take(call.row.id) {
      call.trace = CallTrace(at: start, readyAt: start, first: [.init(kind: .unsent, time: start)])
      call.trace.add(.init(kind: .submitted, time: time))
      call.trace.wait(from: readyAt, at: time)
    } else if !formerLane.isEmpty {
      let region = formerLane.displayable(bytes: HistoryLimits.nameBytes)
      let move = CallTrace.Event(
        kind: .moved, time: time, detail: "it has left the lane of region \(region)")
      call.trace = CallTrace(at: time, readyAt: readyAt, first: [move])
    } else {
      call.trace = CallTrace(at: time, readyAt: readyAt)
    }
  }

  /// `holder`: of the call's lease.
  func noteReload(of call: Call, holder: Worker?, at now: Now) {
    let start = min(call.instant(call.row.createdUnixMs, now), now.monotonic)
    let isFresh = call.row.starts == 0 && call.row.notBeforeUnixMs == 0
    call.trace = CallTrace(at: start, readyAt: isFresh ? start : call.readyAt(now))
    guard call.row.state.isOpen else { return call.trace.finish(at: nil) }
    if call.row.state == .leased { call.trace.resume(on: holder?.profile, at: now.monotonic) }
    // A call that has only waited has lost no event.
    if call.row.starts > 0 { add(.reloaded, to: call, at: now) }
  }

  func noteRevival(of call: Call, at now: Now) {
    let time = now.monotonic
    call.trace = CallTrace(
      at: time, readyAt: call.readyAt(now), first: [.init(kind: .revived, time: time)])
  }

  mutating func noteLease(of call: Call, to worker: Worker, _ totals: inout Totals, at now: Now) {
    let wait = call.trace.elapsed(at: now.monotonic) / 1_000
    totals.waited.add(microseconds: wait)
    series.count(at: now) { $0.waits.add(microseconds: wait) }
    call.trace.lease(to: worker.profile, attempt: call.row.attemptNumber, at: now.monotonic)
  }

  /// Called before the row changes. `next`: the row as it will wait again; nil: the call is about to end.
  mutating func noteLeaseEnd(
    of call: Call, _ end: LeaseEnd, _ reason: String, next: QueueCall?, _ totals: inout Totals,
    at now: Now
  ) {
    switch end {
    case .unopened, .interrupted, .queueLost: add(.released, to: call, reason, at: now)
    case .retry(_, let counts):
      countRun(of: call, &totals, at: now)
      if counts { call.trace.worker?.errors += 1 }
      // The last attempt counts as a dead letter.
      if counts, next != nil { series.count(at: now) { $0.retries &+= 1 } }
      add(.retried, to: call, reason, at: now)
    case .vanished:
      totals.lostLeases += 1
      call.trace.worker?.lostLeases += 1
      series.count(at: now) { $0.lostLeases &+= 1 }
      add(.leaseLost, to: call, reason, at: now)
    }
    let readyAt = max(call.instant(next?.notBeforeUnixMs ?? 0, now), now.monotonic)
    call.trace.wait(from: readyAt, at: now.monotonic)
  }

  /// The time until the answer is no part of the call's wait, like a delay.
  mutating func noteQuestion(of call: Call, _ totals: inout Totals, at now: Now) {
    countRun(of: call, &totals, at: now)
    add(.asked, to: call, at: now)
    call.trace.wait(from: call.readyAt(now), at: now.monotonic)
  }

  func noteAnswer(to call: Call, at now: Now) {
    add(.answered, to: call, at: now)
    call.trace.wait(from: now.monotonic, at: now.monotonic)
  }

  /// `isHolderAlive`: false if the time of the call's lease says nothing about its handler.
  mutating func noteEnd(of call: Call, isHolderAlive: Bool, _ totals: inout Totals, at now: Now) {
    if isHolderAlive { countRun(of: call, &totals, at: now) }
    call.trace.finish(at: now.monotonic)
    let outcome = call.outcome
    if let outcome {
      totals.outcomes[outcome] += 1
      series.count(at: now) {
        $0.finished &+= 1
        if outcome.isError { $0.errors &+= 1 }
        if outcome.isUnanswered { $0.unanswered &+= 1 }
      }
      if call.row.state == .done, let worker = call.trace.worker {
        worker.answered += 1
        if outcome.isError { worker.errors += 1 }
      }
    }
    guard recordsCalls else { return }
    ended.add(CallRecord(call.row, outcome?.state ?? .moved, call.trace), at: now.monotonic)
  }

  private mutating func countRun(of call: Call, _ totals: inout Totals, at now: Now) {
    guard let nanoseconds = call.trace.run(at: now.monotonic) else { return }
    totals.ran.add(microseconds: nanoseconds / 1_000)
    series.count(at: now) { $0.runs.add(microseconds: nanoseconds / 1_000) }
  }

  private func add(_ kind: CallEventKind, to call: Call, _ detail: String = "", at now: Now) {
    guard recordsCalls else { return }
    let event = CallTrace.Event(
      kind: kind, time: now.monotonic, attempt: call.row.attemptNumber, worker: call.trace.worker,
      detail: detail)
    call.trace.add(event)
  }

  /// Called once a second, and with `hasCallers` false when the queue leaves memory.
  mutating func expire(hasCallers: Bool = true, at now: Now) {
    series.expire(at: now)
    if unsent.isEmpty { return }
    for record in unsent.expire(at: hasCallers ? now.monotonic : .distantFuture)
    where recordsCalls {
      ended.add(record, at: now.monotonic)
    }
  }

  /// When `expire` has work, apart from unsent calls.
  func expiry(at now: Now) -> Instant? { series.expiry(at: now) }

  // MARK: views

  /// The figures that need no engine.
  public func figures(at now: Now) -> AdminQueueFigures {
    AdminQueueFigures(
      recent: series.recent(at: now), unserved: isUnserved, unsent: UInt64(unsent.records.count),
      askedUnixNs: unsent.askedAt.map(now.unixNanoseconds) ?? 0)
  }

  /// The activity of a queue that has left memory.
  public func activity(of name: QueueName, _ selection: CallSelection, at now: Now)
    -> AdminQueueActivity
  {
    let workers = departed.recent(at: now.monotonic).map { $0.message(.gone, running: 0, at: now) }
    let calls = records(selection, at: now)
    return activity(of: name, workers: workers, calls: calls, limit: selection.limit, at: now)
  }

  func activity(
    of name: QueueName, workers: [AdminQueueWorker], calls: [CallRecord], limit: Int, at now: Now
  ) -> AdminQueueActivity {
    let newest = calls.sorted { $0.trace.startedAt > $1.trace.startedAt }.prefix(limit)
    return AdminQueueActivity(
      workers: Array(workers.prefix(Limits.queueListRows)),
      calls: messages(of: newest, in: name, at: now), series: series.messages(at: now),
      moreCalls: calls.count > limit, historyOff: !recordsCalls)
  }

  func records(_ selection: CallSelection, at now: Now) -> [CallRecord] {
    guard selection.limit > 0 else { return [] }
    func isMeant(_ record: CallRecord) -> Bool { selection.includes(record, at: now.monotonic) }
    return ended.records(where: isMeant) + unsent.records.filter(isMeant)
  }

  func messages(of records: some Sequence<CallRecord>, in name: QueueName, at now: Now)
    -> [AdminCallRecord]
  {
    records.map { $0.message(in: name, hasEvents: recordsCalls, at: now) }
  }
}

extension Call {
  /// The outcome of a call that has ended; nil: the call has moved.
  var outcome: CallOutcome? {
    CallOutcome(ofEnded: row, reportsErrors: trace.worker?.reportsErrors == true)
  }

  fileprivate func readyAt(_ now: Now) -> Instant {
    row.notBeforeUnixMs == 0 ? now.monotonic : instant(row.notBeforeUnixMs, now)
  }
}
