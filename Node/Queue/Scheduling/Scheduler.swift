import Base
import CallRules
import ChannelMessages
import Digest

/// Decides which call runs next, and on which worker. It gathers the facts for `StartRule`, and orders the calls that the
/// rule allows (docs/internals/dispatch.md).
///
/// Among the workers that may take a call, a free one of the caller's region goes first. A retry goes to the worker of its
/// last attempt only if no other is free. A late call (`RunTimes`) yields to all others, but is never failed early, as the
/// estimate may be wrong.
final class Scheduler {
  /// Releases to which one call is offered; the last one's refusal is final.
  private static let mostRefusals = 8

  private let name: QueueName
  var workers: WorkerPool
  var ready = ReadyCalls()
  var groups = CallGroups()
  var routes = AffinityRoutes()
  var addresses: Addresses = Addresses()
  var limits = SkillLimits()
  let rights: CallRights
  private(set) var dormant: DormantCalls
  private(set) var runTimes = RunTimes()
  private var outliers = Outliers()
  var suspects: Suspects = Suspects()
  /// The calls with a line that `firstCalls` has put into another track. The engine takes them.
  var movedCalls: [Call] = []
  private var leaseCount = 0
  private let fault: QueueFault?

  init(_ name: QueueName, _ known: KnownRights, fault: QueueFault?) {
    rights = CallRights(of: name, known, fault: fault)
    dormant = DormantCalls(of: name.tenant)
    self.name = name
    self.fault = fault
    workers = WorkerPool(home: name.region)
  }

  /// Returns the addressed calls whose workers have come or gone.
  func tick(_ table: CallTable, at now: Instant) -> [Call] {
    let before: [Worker] = workers.order
    workers.tick()
    outliers.tick(workers, table, at: now)
    return addresses.tick(before, in: workers, table.log)
  }

  func isAtRest(at now: Instant) -> Bool {
    outliers.isAtRest(at: now) && addresses.isAtRest && !limits.countsHandlers
  }

  /// Takes a row of a log that was just read.
  func restore(_ call: Call) {
    guard call.row.state == .route || call.row.state == .leased else { return }
    if call.row.state == .route { routes.restore(call) }
    workers.expect(call.row.worker, leaseMilliseconds: call.row.leaseMs)
  }

  /// Forgets a call that leaves memory. Returns the call that has become the first of its group there.
  func withdraw(_ call: Call) -> Call? {
    dormant.update(call, nil)
    addresses.update(call, isWaiting: false)
    ready.remove(call)
    return groups.remove(call)
  }

  /// Puts a call among the ready ones, or takes it out. Returns the time at which it has to be placed again.
  @discardableResult
  func place(_ call: Call, in table: CallTable, at now: Now) -> Instant? {
    let isWaiting = call.row.state == .waiting
    call.isEarly = false
    call.awaitsWorker = false
    addresses.update(call, isWaiting: isWaiting)
    guard isWaiting, rights.admission(of: call).hold == nil else {
      setDormancy(of: call, to: isWaiting ? .forbidden : nil)
      ready.remove(call)
      return nil
    }
    let isEarly = call.row.notBeforeUnixMs > call.time(now) || call.row.isAsking
    call.isEarly = isEarly
    setDormancy(
      of: call, to: isEarly && (call.row.starts == 0 || call.row.isAsking) ? .delayed : nil)
    if isEarly || groups.obstacle(of: call) != nil && fault != .groupsUnordered {
      ready.remove(call)
      return isEarly ? call.instant(call.row.notBeforeUnixMs, now) : nil
    }
    // Callers can invent addresses, so these calls get no tracks.
    if addresses.isStranded(call) {
      call.awaitsWorker = true
      ready.remove(call)
      return nil
    }
    if call.row.losses > 0, call.sharesAt == nil {
      call.sharesAt = now.monotonic + .seconds(Limits.queueApartSeconds)
    }
    let name = Turn.Name(
      tenant: call.row.tenant, agent: AgentName(call.row.agent), share: call.row.share)
    let track = track(of: call, in: table, at: now.monotonic)
    let isFair: Bool = fault != .firstComeFirstServed
    ready.set(
      call, of: isFair ? name : Turn.Name(), user: isFair ? call.row.user : 0, in: track, at: now)
    return call.sharesAt.flatMap { $0 > now.monotonic ? $0 : nil }
  }

  /// `cause`: the call's own. A group's first call passes its question or its delay on to the calls behind it.
  private func setDormancy(of call: Call, to cause: DormantCalls.Cause?) {
    guard call.isInGroup else { return dormant.update(call, cause) }
    for member in groups.updateHold(by: call) where member.dormancy ?? .group == .group {
      dormant.update(member, groups.isHeld(member) ? .group : nil)
    }
    dormant.update(call, cause ?? (groups.isHeld(call) ? .group : nil))
  }

  // MARK: the choice

  /// The first call in fair order that a worker can take. `hasCredit`: whether a stream accepts another piece.
  func next(in table: CallTable, at now: Now, hasCredit: (UInt64) -> Bool) -> (
    call: Call, worker: Worker
  )? {
    // Under a backlog all workers are full after most inputs, and then no call has to be looked at.
    func isFree(_ worker: Worker) -> Bool {
      table.ordinaryLeases(of: worker.id) < worker.slots
        || ready.controlCount > 0 && worker.controlSlots > 0
    }
    guard ready.count > 0, workers.choose(avoiding: 0, where: isFree) != nil else { return nil }
    // A worker may be held back from up to two callers only. It then serves the others, and those two keep their turns at the
    // sound workers. A caller that has its share of the control slots passes its turn in their own round.
    var skipped: Set<Turn.Name> = []
    for _ in 0..<min(ready.callerCount, 3) {
      var heldBack: [Call] = []
      if let found = choose(in: table, skipping: skipped, at: now, hasCredit, &heldBack) {
        return found
      }
      if heldBack.isEmpty { break }
      for call in heldBack {
        guard let ticket = call.ticket else { continue }
        if ticket.track.slot == .control {
          ready.endTurn(of: call)
        } else {
          skipped.insert(call.row.tenant == name.tenant ? ticket.callerTurn : ticket.tenantTurn)
        }
      }
    }
    return nil
  }

  private func choose(
    in table: CallTable, skipping skipped: Set<Turn.Name>, at now: Now,
    _ hasCredit: (UInt64) -> Bool, _ heldBack: inout [Call]
  ) -> (call: Call, worker: Worker)? {
    guard let oldest = ready.oldest() else { return nil }
    let queue = condition(in: table, at: now.monotonic)
    var best: (call: Call, ticket: ReadyCalls.Ticket, worker: Worker)?
    for call in firstCalls(in: table, skipping: skipped, at: now) {
      guard let ticket = call.ticket, best.map({ ticket.isBefore($0.ticket) }) ?? true else {
        continue
      }
      var summary = summary(of: call, in: table)
      summary.usesControlSlot = ticket.track.slot == .control
      var passesTurn = false
      func fits(_ worker: Worker) -> Bool {
        let found = obstacle(to: call, summary, on: worker, queue, in: table, at: now.monotonic)
        if found == .setAside, worker.record.servesOtherCallers { passesTurn = true }
        if summary.usesControlSlot, found == .noControlSlot || found == .isolated,
          worker.hasUnusedControlSlot(in: table)
        {
          passesTurn = true
        }
        return found == nil && worker.client.map(hasCredit) == true
      }
      let worker: Worker? =
        if ticket.track.worker != 0 {
          workers[ticket.track.worker].flatMap { fits($0) ? $0 : nil }
        } else if workers.spansRegions, fault != .regionsIgnored {
          chooseAmongRegions(for: call, oldest: oldest, at: now, where: fits)
        } else {
          workers.choose(avoiding: call.row.worker, where: fits)
        }
      if let worker { best = (call, ticket, worker) }
      if passesTurn { heldBack.append(call) }
    }
    return best.map { ($0.call, $0.worker) }
  }

  private func chooseAmongRegions(
    for call: Call, oldest: Call, at now: Now, where fits: (Worker) -> Bool
  )
    -> Worker?
  {
    let last = call.row.worker
    guard workers.home != nil else {
      return workers.choose(in: call.region, avoiding: last) { $0.id != last && fits($0) }
        ?? workers.choose(avoiding: last, where: fits)
    }
    // The oldest call decides, or young calls whose turn it is would keep a backlog from spilling over.
    let waited = Interval.milliseconds(oldest.time(now) - oldest.row.createdUnixMs)
    // A region's only worker may be the cause of the failure, and would use up all attempts.
    if last != 0, call.row.starts > 0 {
      let region = workers.nearestRegion(after: waited, at: now.monotonic) {
        $0.id != last && fits($0)
      }
      if let region { return workers.choose(in: region, avoiding: last, where: fits) }
    }
    return workers.nearestRegion(after: waited, at: now.monotonic, where: fits)
      .flatMap { workers.choose(in: $0, avoiding: last, where: fits) }
  }

  // MARK: the rule

  /// Why a call that waits or uploads is not running. `expectsWorkers`: workers are on their way to a lane.
  func obstacle(to call: Call, in table: CallTable, expectsWorkers: Bool = false, at now: Now)
    -> Obstacle
  {
    if call.row.state == .uploading { return .incomplete }
    var found: Obstacle = obstacleAtWorkers(to: call, in: table, at: now.monotonic) ?? .noSlot
    if found == .noWorker, expectsWorkers { found = .noSlot }
    if found <= .suspended { return found }
    if call.row.isAsking { return .question }
    if call.row.notBeforeUnixMs > call.time(now) {
      if call.row.awaitsLastTurn { return .earlierLife }
      return call.row.attemptNumber == 0 ? .delay : .backoff
    }
    if found <= .noWorker || call.ticket != nil { return found }
    if call.isInGroup { return .group }
    return call.isResident && call.row.notBeforeUnixMs == 0 ? .fence : found
  }

  /// The rule's answer at the worker that is nearest to taking the call; nil: its affinity's worker is offline.
  private func obstacleAtWorkers(to call: Call, in table: CallTable, at now: Instant) -> Obstacle? {
    let track: Track = track(of: call, in: table, at: now)
    var summary = summary(of: call, in: table)
    summary.usesControlSlot = track.slot == .control
    let queue = condition(in: table, at: now)
    let healthy: [Worker] =
      track.isAddressed ? addresses[call.row.address].map { [$0] } ?? [] : workers.healthy(at: now)
    if healthy.isEmpty {
      return StartRule.obstacle(to: summary, on: nil, WorkerCondition(), under: queue)
    }
    let route: UInt64 = track.worker
    // A paced call that the rule allows waits for the next tick.
    let otherwise: Obstacle = table.config.rate > 0 ? .rate : .noSlot
    let found = healthy.filter { route == 0 || $0.id == route }
      .map { obstacle(to: call, summary, on: $0, queue, in: table, at: now) ?? otherwise }.max()
    let isOvertaken = call.lateSince ?? leaseCount < leaseCount
    return found == .noSlot && isOvertaken ? .late : found
  }

  private func obstacle(
    to call: Call, _ summary: CallSummary, on worker: Worker, _ queue: QueueCondition,
    in table: CallTable, at now: Instant
  ) -> Obstacle? {
    var isHealthy: Bool =
      summary.isAddressed ? worker.isHealthyForAddressedCalls(at: now) : worker.isHealthy(at: now)
    if fault == .silentWorkerLeased { isHealthy = worker.isConfigured }
    let leases = table.leases[worker.id] ?? [:]
    let ordinary: Int = leases.count - (table.controlUse[worker.id]?.slots ?? 0)
    var condition = WorkerCondition()
    condition.hasFreeSlot =
      summary.usesControlSlot
      ? worker.hasControlSlot(for: call.row, in: table)
      : worker.hasFreeSlot(beside: leases, ordinary: ordinary, at: now)
    if condition.hasFreeSlot, let track = call.ticket?.track, track.kind != .plain {
      condition.hasTooManySuspects = !suspects.admit(
        track, to: worker, in: table, usualTime: runTimes.mean, at: now)
    }
    if isHealthy, condition.hasFreeSlot {
      outliers.review(
        &condition, of: worker, leases: leases, ordinary: ordinary, for: summary,
        of: caller(of: call), in: workers,
        at: now)
    }
    return StartRule.obstacle(
      to: summary, on: isHealthy ? worker.terms : nil, condition, under: queue)
  }

  private func condition(in table: CallTable, at now: Instant) -> QueueCondition {
    if fault == .limitsIgnored { return QueueCondition() }
    return limits.condition(running: table.ordinaryLeases + workers.lingering, at: now)
  }

  /// Refusals of a call that has not begun count only while another release is present. Otherwise the caller should get a
  /// worker's sealed refusal.
  func summary(of call: Call, in table: CallTable) -> CallSummary {
    let admission: Admission = rights.admission(of: call)
    var summary = CallSummary(
      guest: name.guest(call.row.tenant), budget: call.row.budget(under: table.config),
      refusedBy: call.refusedBy, isListed: admission == .admitted(isListed: true))
    summary.isAddressed = call.row.address != 0
    summary.hasState = call.row.hasState
    summary.needsLastTurns = call.row.needsLastTurns
    summary.hold = rights.known.isCurrent ? admission.hold : .stalePolicy
    if !call.refusedBy.isEmpty, !call.row.mayHaveEffects,
      !hasSoundWorker(for: summary, of: caller(of: call))
    {
      summary.refusedBy = []
    }
    return summary
  }

  /// Whether the worker gets only probes from this call's caller, and none is due.
  func isHeldBack(_ worker: Worker, from call: Call, in table: CallTable, at now: Instant) -> Bool {
    let summary: CallSummary = summary(of: call, in: table)
    return obstacle(to: call, summary, on: worker, QueueCondition(), in: table, at: now)
      == .setAside
  }

  private func hasSoundWorker(for call: CallSummary, of caller: UInt64) -> Bool {
    workers.hasWorker(for: call) { !$0.record.isSetAside(for: caller) }
  }

  /// Another tenant counts as one caller, since it can claim any number of names.
  private func caller(of call: Call) -> UInt64 {
    if call.row.tenant != name.tenant {
      return xxh64(utf8: accountName(of: call.row.tenant), seed: 1)
    }
    return call.row.agent.isEmpty ? call.row.share : xxh64(utf8: call.row.agent)
  }

  // MARK: attempts

  /// Ends the turns that the answer of `next` has used. Called before the call's row changes.
  func noteLease(
    _ lease: UInt64, of call: Call, to worker: Worker, in table: CallTable, at now: Instant
  ) {
    let isRouted: Bool = call.ticket?.track.worker != 0
    let attempt = Attempt(
      call: call.number, caller: caller(of: call), lease: lease, startedAt: now,
      usualTime: runTimes.mean,
      affinity: isRouted ? call.row.affinity : nil)
    ready.endTurn(of: call)
    if !isRouted { workers.endTurn(of: worker) }
    // A control call says nothing about the skill's load, its run times or its workers.
    if call.ticket?.track.slot == .control { return }
    call.attempt = attempt
    leaseCount += 1
    limits.noteStart(at: now)
    if call.row.address != 0 { return }
    outliers.noteStart(
      attempt, of: summary(of: call, in: table), on: worker,
      wasIdle: table.ordinaryLeases(of: worker.id) == 0,
      in: workers)
  }

  /// Takes a worker's answer to a leased call.
  func noteAnswer(to call: Call, hasFailed: Bool, at now: Instant) {
    guard let attempt = call.attempt, let worker = workers[call.row.worker] else { return }
    suspects.noteAnswer(to: call)
    // Otherwise callers could aim bad requests at one worker, and have it set aside.
    if hasFailed, call.row.address != 0 { return }
    outliers.noteEnd(attempt, hasFailed: hasFailed, on: worker, in: workers, at: now)
    if !hasFailed { runTimes.add(now - attempt.startedAt, of: attempt.caller, at: now) }
  }

  /// The deadline of an open call has passed. An attempt that has had ample time counts as a failure of its worker.
  func noteExpiry(of call: Call, at now: Instant) {
    guard let attempt = call.attempt, workers[call.row.worker]?.isHealthy(at: now) == true else {
      return
    }
    if let usual = attempt.usualTime,
      now - attempt.startedAt > max(Interval(nanoseconds: 3 * usual.nanoseconds), .seconds(1))
    {
      noteAnswer(to: call, hasFailed: true, at: now)
    }
    runTimes.add(cutOff: now - attempt.startedAt, of: attempt.caller, at: now)
  }

  /// Takes a worker's refusal of a leased call. Returns whether the call goes on to a worker of another release. A call that
  /// has begun waits for one, as a refusal would tell its caller that no handler has run.
  func passOn(_ call: Call, refusedBy worker: Worker, in table: CallTable) -> Bool {
    if call.row.mayHaveEffects {
      let earlier: [UInt64] = call.refusedBy.suffix(Self.mostRefusals - 1)
      call.refusedBy = Set(earlier + [worker.terms?.release].compactMap { $0 }).sorted()
      return true
    }
    guard call.row.address == 0, let release = worker.terms?.release else { return false }
    var summary = summary(of: call, in: table)
    _ = summary.budget.end(.unopened)
    summary.refusedBy = Set(call.refusedBy + [release]).sorted()
    guard summary.refusedBy.count < Self.mostRefusals,
      hasSoundWorker(for: summary, of: caller(of: call))
    else {
      return false
    }
    call.refusedBy = summary.refusedBy
    return true
  }

  // MARK: tracks

  /// The first call of each track. A call changes tracks here if its eligible workers have changed, or it has become late.
  func firstCalls(in table: CallTable, skipping skipped: Set<Turn.Name> = [], at now: Now) -> [Call]
  {
    var calls: [Call] = []
    var hasMoved = false
    for track in ready.tracks {
      while let call = ready.first(in: track, skipping: skipped) {
        if ready.count > 1, call.lateSince == nil, track.slot != .control, isLate(call, at: now) {
          call.lateSince = leaseCount
        }
        if self.track(of: call, in: table, at: now.monotonic) == track {
          calls.append(call)
          break
        }
        place(call, in: table, at: now)
        if call.line != nil { movedCalls.append(call) }
        hasMoved = true
      }
    }
    return hasMoved ? firstCalls(in: table, skipping: skipped, at: now) : calls
  }

  /// A nested call is never put off, as its parent holds a slot.
  private func isLate(_ call: Call, at now: Now) -> Bool {
    let deadline = call.instant(call.row.untilUnixMs, now)
    let start = call.instant(max(call.row.createdUnixMs, call.row.notBeforeUnixMs), now)
    return call.row.parent == 0
      && runTimes.isLate(
        left: deadline - now.monotonic, timeout: deadline - start, of: caller(of: call))
  }

  func track(of call: Call, in table: CallTable, at now: Instant) -> Track {
    var track = Track(
      worker: 0, isNested: call.row.parent != 0, refusedBy: call.refusedBy,
      isLate: call.lateSince != nil)
    let summary = summary(of: call, in: table)
    var unrefused: CallSummary = summary
    unrefused.refusedBy = []
    for cohort in workers.cohorts where StartRule.obstacle(to: unrefused, in: cohort.terms) != nil {
      track.barred.append(cohort.id)
    }
    if summary.isAddressed, fault != .addressesIgnored {
      track.isAddressed = true
      track.worker = addresses[call.row.address]?.id ?? 0
    } else if let id = AffinityRoutes.worker(of: call.row.affinity, in: table),
      let worker = workers[id],
      worker.isPresent,
      !outliers.releasesRoute(
        of: worker, for: summary, of: caller(of: call),
        isRetry: call.row.worker == id && call.row.starts > 0, in: workers, at: now),
      worker.terms.flatMap({ StartRule.obstacle(to: summary, in: $0) }) == nil,
      fault != .routesForgotten
    {
      track.worker = id
    }
    if call.row.control {
      let hasSlots: Bool =
        track.worker != 0 || track.isAddressed
        ? workers[track.worker]?.controlSlots ?? 0 > 0
        : workers.hasWorker(for: summary) { $0.controlSlots > 0 }
      track.slot = hasSlots ? .control : .fallback
    }
    // A crash ends an address, so an addressed call cannot meet the same poison call twice.
    guard let sharesAt = call.sharesAt, !track.isAddressed, fault != .suspectsTogether else {
      return track
    }
    track.kind = Suspects.kind(of: call, isApart: now < sharesAt, under: table.config)
    return track
  }
}
