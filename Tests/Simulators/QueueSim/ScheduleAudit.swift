import Base
import CallSim
import ChannelMessages

/// Checks whom a healthy relay gives which call, and when. It sees the entries that the engine writes and the true state of the
/// workers, but nothing of the engine's scheduler.
///
/// No call may wait for a lease's length beside an eligible free worker, and callers must take turns.
final class ScheduleAudit {
  private final class OpenCall {
    let number: Int
    var row = QueueCall()
    /// Since when it could have run.
    var neglectedAt: Instant?
    /// Since when it could have run, but for the skill's limits and for workers that may be held back.
    var passedOverAt: Instant?
    /// The other tenants that got a slot since its tenant did, and the same for the callers of its tenant.
    var tenantsAhead: Set<String> = []
    var callersAhead: Set<UInt64> = []

    init(number: Int) { self.number = number }

    var fitsAnyWorker: Bool {
      row.state == .waiting && row.affinity == 0 && row.losses == 0 && row.notBeforeUnixMs == 0
        && row.address == 0 && !row.control
    }

    /// Calls with more time may overtake it.
    var hasTightDeadline: Bool { row.untilUnixMs - row.createdUnixMs < 60_000 }
  }

  /// Every process that has run.
  var workers: [UInt64: SimWorker] = [:]
  private(set) var violation: String?
  private var open: [[UInt8]: OpenCall] = [:]
  private var lastNumber = 0
  private var holders: [[UInt8]: [SimWorker]] = [:]
  private var routes: [UInt64: SimWorker] = [:]
  /// The routes in the log, each of which precedes the lease or the result that it is for.
  private var storedRoutes: [UInt64: SimWorker] = [:]
  /// By worker: the attempts that have failed since its last success.
  private var failures: [UInt64: Int] = [:]
  /// By call: the leases that have ended with the call, so that the queue cannot know whether a handler had started.
  private var cutOffLeases: [[UInt8]: Int] = [:]
  private var callsWithUnseenAttempts: Set<Int> = []
  private var time = Instant.zero
  private let limits: LimitAudit
  private unowned let ledger: CallLedger
  /// The longer lease of the two releases.
  private let lease: Interval

  init(_ ledger: CallLedger, _ limits: LimitAudit) {
    self.limits = limits
    self.ledger = ledger
    lease = ledger.releases.map(\.lease).max()!
  }

  /// The worker of each lease that the call has had.
  func holders(of call: SimCall) -> [SimWorker] { holders[call.id] ?? [] }

  func receive(_ row: QueueCall, at now: Now) {
    time = now.monotonic
    if row.state == .route { storedRoutes[UInt64(bigEndianBytes: row.id)] = workers[row.worker] }
    if let before = open[row.id]?.row, before.state == .leased { noteAnswer(row, to: before) }
    guard [.uploading, .waiting, .leased].contains(row.state) else { return open[row.id] = nil }
    lastNumber += 1
    let call = open[row.id] ?? OpenCall(number: lastNumber)
    open[row.id] = call
    guard exchange(&call.row, with: row).state != .leased, row.state == .leased,
      let worker = workers[row.worker]
    else {
      return
    }
    holders[row.id, default: []].append(worker)
    call.neglectedAt = nil
    call.passedOverAt = nil
    if worker.condition != .healthy, now.monotonic - worker.since > worker.program.release.lease {
      violation = "a worker that has been \(worker.condition) for a whole lease gets a call"
    }
    if row.address == 0 { checkRoute(of: row, to: worker) }
    if !row.hasControlSlot { checkTurns(after: row, at: worker) }
  }

  private func checkRoute(of row: QueueCall, to worker: SimWorker) {
    // A retry leaves its worker after one failure, and other calls after three.
    let previous = holders[row.id]?.dropLast().last
    if let last = routes[row.affinity], last !== worker, last.wasAlwaysHealthy,
      isEligible(last, for: row), failures[last.id, default: 0] < (last === previous ? 1 : 3)
    {
      violation = "an affinity key leaves a healthy worker with \(ledger.call(row.id))"
    }
    routes[row.affinity] = storedRoutes[row.affinity]
    if row.affinity != 0, routes[row.affinity] !== worker, !mayBeRefused(row) {
      violation = "an affinity key does not follow \(ledger.call(row.id))"
    }
  }

  private func noteAnswer(_ row: QueueCall, to lease: QueueCall) {
    routes[row.affinity] = storedRoutes[row.affinity]
    if row.state == .failed { cutOffLeases[row.id, default: 0] += 1 }
    if row.state == .done && row.outcome == .unspecified || row.isParked {
      if !lease.hasControlSlot { failures[lease.worker] = 0 }
    } else if row.state != .leased, row.code != "cancelled", row.attempts == lease.attempts {
      failures[lease.worker, default: 0] += 1
    }
  }

  private func mayBeRefused(_ row: QueueCall) -> Bool {
    holders[row.id]?.contains { $0.program.release.refuses(ledger.call(row.id)) } == true
  }

  /// Whether the worker's options allow the attempt that is next, or that the row has just begun.
  private func isEligible(_ worker: SimWorker, for row: QueueCall) -> Bool {
    let release = worker.program.release
    let spent = row.attempts - (row.state == .leased ? 1 : 0)
    let hasBegun = row.hasBegun || row.statePieces > 0
    if release.refuses(ledger.call(row.id)), mayBeRefused(row), hasSibling(worker) || hasBegun {
      return false
    }
    return release.config.admits(row.tenant) && spent < release.config.maxAttempts
      && !(row.interrupted && release.config.maxAttempts == 1)
  }

  private func hasSibling(_ worker: SimWorker) -> Bool {
    workers.values.contains { $0 !== worker && maySeemPresent($0) }
  }

  /// The queue notices a worker's end within a lease.
  private func maySeemPresent(_ worker: SimWorker) -> Bool {
    !worker.hasEnded || time - worker.since < lease
  }

  private func mayBeHeldBack(_ worker: SimWorker) -> Bool {
    failures[worker.id, default: 0] >= 3 && maySeemPresent(worker) && hasSibling(worker)
  }

  /// An attempt is a start of a handler, unless its worker has vanished or its lease was cut off.
  func checkAttempts(at worker: SimWorker) {
    for call in worker.program.runningCalls where call.attempt > call.starts.count {
      let unseen = holders(of: call).count(where: \.hasVanished) + cutOffLeases[call.id, default: 0]
      if call.attempt > call.starts.count + unseen {
        violation = "start \(call.starts.count) of \(call) is attempt \(call.attempt)"
      } else if callsWithUnseenAttempts.insert(call.number).inserted {
        ledger.excused.count("a call counts an attempt without a start: a lease has ended unseen")
      }
    }
  }

  /// While a call waits that any worker could take, no other tenant, and no other caller of its tenant, has two turns. A nested
  /// call goes ahead of the others.
  private func checkTurns(after granted: QueueCall, at worker: SimWorker) {
    // The slots of a retiring worker are of no use to calls without its address.
    let isContested: Bool = granted.address == 0 || !worker.program.isRetiring
    for call in open.values {
      guard limits.config.admits(call.row.tenant) else {
        call.tenantsAhead = []
        call.callersAhead = []
        continue
      }
      let isSameTenant = call.row.tenant == granted.tenant
      if isSameTenant { call.tenantsAhead = [] }
      if isSameTenant, call.row.share == granted.share {
        call.callersAhead = []
      } else if isContested, call.fitsAnyWorker, granted.parent == 0,
        isEligible(worker, for: call.row)
      {
        checkTurn(of: granted, at: worker, before: call)
      }
    }
  }

  private func checkTurn(of granted: QueueCall, at worker: SimWorker, before call: OpenCall) {
    let isSameTenant = call.row.tenant == granted.tenant
    let isSecondTurn =
      isSameTenant
      ? call.callersAhead.contains(granted.share) : call.tenantsAhead.contains(granted.tenant)
    let finding = "a tenant or a caller gets two slots"
    if mayBeHeldBack(worker) {
      // The waiting call may not run at this worker, so the slot is no turn that it has missed.
      if isSecondTurn {
        ledger.excused.count("\(finding): one is at a worker that may be held back")
      }
    } else if !isSecondTurn {
      if isSameTenant {
        call.callersAhead.insert(granted.share)
      } else {
        call.tenantsAhead.insert(granted.tenant)
      }
    } else if !ledger.excused.allows("\(finding): a tight deadline", if: call.hasTightDeadline) {
      violation = "\(finding) while \(ledger.call(call.row.id)) waits"
    }
  }

  /// While one healthy worker has a free slot, no call that may run there waits longer than one lease. `reason`: the
  /// queue's own account of why a call is not running.
  func checkLiveness(at now: Now, reason: ([UInt8]) -> String) {
    time = now.monotonic
    let leased = open.values.map(\.row).filter { $0.state == .leased }
    let lingering = workers.values.filter { !$0.hasEnded }.reduce(0) {
      $0 + $1.program.lingeringCount
    }
    let isLimited = limits.mayHoldCallsBack(lingering: lingering, at: now.monotonic)
    let free = workers.values.filter { worker in
      worker.condition == .healthy
        && leased.count { $0.worker == worker.id && $0.holdsOrdinarySlot }
          + worker.program.lingeringCount
          < worker.program.release.slots
    }
    for call in open.values where call.row.state == .waiting {
      let fitting = free.filter { mayRun(call, on: $0, beside: leased, at: now) }
      let isNeglected = !isLimited && !fitting.allSatisfy(mayBeHeldBack)
      call.neglectedAt = isNeglected ? call.neglectedAt ?? time : nil
      call.passedOverAt = fitting.isEmpty ? nil : call.passedOverAt ?? time
      let finding = "waits for a whole lease beside a free slot"
      if time - (call.neglectedAt ?? time) > lease {
        violation = "\(ledger.call(call.row.id)) \(finding): \(reason(call.row.id))"
      } else if !isNeglected, time - (call.passedOverAt ?? time) > lease {
        call.passedOverAt = time
        let cause = isLimited ? "a limit of the skill" : "the worker may be held back"
        ledger.excused.count("a call \(finding): \(cause)")
      }
    }
  }

  private func mayRun(
    _ call: OpenCall, on worker: SimWorker, beside leased: [QueueCall], at now: Now
  ) -> Bool {
    let row = call.row
    // A control call may wait for a control slot beside a free ordinary one.
    if row.control, ledger.releases.contains(where: { $0.controlSlots > 0 }) { return false }
    if row.address != 0, row.address != worker.program.address { return false }
    if row.isParked || row.notBeforeUnixMs * 1_000_000 > now.wall.nanoseconds { return false }
    guard limits.config.admits(row.tenant), isEligible(worker, for: row) else { return false }
    if row.address == 0, let routed = routes[row.affinity], routed !== worker,
      routed.condition == .healthy,
      isEligible(routed, for: row) || mayBeRefused(row)
    {
      return false
    }
    if row.losses > 0, leased.contains(where: { $0.worker == worker.id && $0.losses > 0 }) {
      return false
    }
    return row.place == 0
      || !open.values.contains { $0.row.affinity == row.affinity && $0.number < call.number }
  }
}
