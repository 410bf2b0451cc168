public import Activity
public import AdminMessages
public import Base
import CallRules
import ChannelMessages

// Operators' views, which join the history with the calls and workers that the queue has.
extension QueueEngine {
  /// Takes time in proportion to the workers and the running calls.
  public func figures(at now: Now) -> AdminQueueFigures {
    var figures = history.figures(at: now)
    figures.outcomes = totals.outcomes.message
    figures.waited = totals.waited.message
    figures.ran = totals.ran.message
    figures.longestWaitNs = scheduler.ready.oldest()?.trace.elapsed(at: now.monotonic) ?? 0
    for worker in scheduler.workers.attached {
      switch worker.state(at: now.monotonic) {
      case .silent: figures.silentWorkers += 1
      case .sick: figures.sickWorkers += 1
      default:
        for call in table.leases[worker.id, default: [:]].values where !call.row.hasControlSlot {
          figures.longestRunNs = max(figures.longestRunNs, call.trace.elapsed(at: now.monotonic))
        }
      }
    }
    figures.setAside = scheduler.workers.attached.filter {
      $0.state(at: now.monotonic) == .setAside
    }
    .prefix(HistoryLimits.findings).map { message(of: $0, at: now) }
    figures.paused = table.config.paused
    figures.obstacles = obstacles(at: now)
    figures.failedJobs = UInt64(table.sums.retainedCount)
    figures.openLastTurns = UInt64(table.sums.openLastTurns)
    figures.failedLastTurns = UInt64(table.sums.failedLastTurns)
    figures.asking = UInt64(table.sums.askingCount)
    figures.overloaded = overloadedCalls
    return figures
  }

  /// The first call of a track stands for the whole track.
  private func obstacles(at now: Now) -> [AdminQueueObstacle] {
    let forbidden = scheduler.dormant.forbidden.sorted { $0.key < $1.key }.compactMap(\.value.first)
    var found: [AdminQueueObstacle] = []
    if let reason = credentialProblem(at: now) {
      found.append(
        AdminQueueObstacle(kind: SkillDiagnosis.Cause.credential.rawValue, reason: reason))
    }
    for call in scheduler.firstCalls(in: table, at: now) + forbidden
    where found.count < HistoryLimits.findings {
      let obstacle = scheduler.obstacle(to: call, in: table, at: now)
      let message = AdminQueueObstacle(
        kind: obstacle.rawValue, reason: obstacle.reason(tenant: call.row.tenant))
      if !found.contains(message) { found.append(message) }
    }
    return found
  }

  private func message(of worker: Worker, at now: Now) -> AdminQueueWorker {
    if let heartbeat = worker.heartbeat { worker.profile.lastSeen = heartbeat.heardAt }
    return worker.profile.message(
      worker.state(at: now.monotonic), running: table.leases[worker.id]?.count ?? 0,
      lingering: worker.lingering, at: now)
  }

  /// A call may have several records, which `AdminQueueActivity(merging:limit:)` joins.
  public func activity(_ selection: CallSelection, paged: PagedRows = PagedRows(), at now: Now)
    -> AdminQueueActivity
  {
    let attached = scheduler.workers.attached.map { message(of: $0, at: now) }
    let gone = history.departed.recent(at: now.monotonic).map {
      $0.message(.gone, running: table.leases[$0.id]?.count ?? 0, at: now)
    }
    let (calls, isCut) = records(selection, paged, at: now)
    var activity = history.activity(
      of: name, workers: attached + gone, calls: calls, limit: selection.limit, at: now)
    if isCut { activity.moreCalls = true }
    return activity
  }

  /// The calls alone, in no order: for the search of an id in all queues.
  public func calls(_ selection: CallSelection, paged: PagedRows = PagedRows(), at now: Now)
    -> [AdminCallRecord]
  {
    history.messages(of: records(selection, paged, at: now).records, in: name, at: now)
  }

  private func records(_ selection: CallSelection, _ paged: PagedRows, at now: Now) -> (
    records: [CallRecord], isCut: Bool
  ) {
    var records = history.records(selection, at: now)
    let resident = residentCalls(for: selection)
    let candidates = resident.calls + rows(stillIn: paged).map { copy(of: $0, at: now) }
    let isCut = resident.isCut || paged.isCut
    if candidates.isEmpty { return (records, isCut) }
    // A dead letter or a stored result may be in the history too. A page has its start only to the millisecond.
    let recorded = Dictionary(records.map { ($0.id, $0.trace.startedAt) }, uniquingKeysWith: max)
    let stored = candidates.filter { call in
      let isRecorded = recorded[call.row.id].map { call.trace.startedAt - $0 < .milliseconds(5) }
      return !call.row.isDeleted && selection.includes(record(of: call, at: now), at: now.monotonic)
        && (call.row.state.isOpen || isRecorded != true)
    }
    let newest = stored.sorted {
      ($0.trace.startedAt, $0.arrival) > ($1.trace.startedAt, $1.arrival)
    }
    for call in newest.prefix(selection.limit) {
      var record = record(of: call, at: now)
      if call.row.state.isOpen {
        record.reason = status(of: call, at: now).reason
      }
      records.append(record)
    }
    return (records, isCut || stored.count > selection.limit)
  }

  /// The open calls and dead letters that may be meant. An id also finds a stored result.
  private func residentCalls(for selection: CallSelection) -> (calls: [Call], isCut: Bool) {
    if selection.limit == 0 { return ([], false) }
    if let id = selection.id { return (table.calls[id].map { [$0] } ?? [], false) }
    let most = HistoryLimits.scannedCalls
    var calls: [Call] = []
    var total = 0
    if selection.states.contains(.running) {
      calls += table.leases.values.lazy.flatMap(\.values).prefix(most)
      total += table.count(.leased)
    }
    if selection.states.contains(.dead) {
      calls += table.deadLetters.prefix(most)
      total += table.deadLetters.count
    }
    let paged = lines.pagedWaiting.values.reduce(0) { $0 + $1.all }
    let waiting = table.count(.waiting) + table.count(.uploading) - paged
    if waiting > 0, !selection.states.isDisjoint(with: [.waiting, .delayed, .asking]) {
      calls += table.calls.all.prefix(most).filter {
        $0.row.state == .waiting || $0.row.state == .uploading
      }
      total += waiting
    }
    return (calls, calls.count < total)
  }

  func record(of call: Call, at now: Now) -> CallRecord {
    let state: CallState =
      switch call.row.state {
      case .waiting where call.row.isAsking: .asking
      case .uploading, .waiting: call.row.notBeforeUnixMs > call.time(now) ? .delayed : .waiting
      case .leased: .running
      default: call.outcome?.state ?? .moved
      }
    return CallRecord(call.row, state, call.trace)
  }
}
