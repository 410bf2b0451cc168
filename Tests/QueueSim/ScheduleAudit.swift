import Base
import CallSim
import ChannelMessages
import Codec

/// Checks whom a healthy relay gives which call, and when. It sees the entries that the engine writes and the true state of the
/// workers, but nothing of the engine's scheduler.
final class ScheduleAudit {
  private final class OpenCall {
    let number: Int
    var row = QueueCall()
    /// Since when it could have run.
    var neglectedAt: Instant?
    /// The other tenants that got a slot since its tenant did, and the same for the callers of its tenant.
    var tenantsAhead: Set<String> = []
    var callersAhead: Set<UInt64> = []

    init(number: Int) { self.number = number }

    var fitsAnyWorker: Bool {
      row.state == .waiting && row.affinity == 0 && row.losses == 0 && row.notBeforeUnixMs == 0
    }
  }

  /// Every process that has run.
  var workers: [UInt64: SimWorker] = [:]
  private(set) var violation: String?
  private var open: [[UInt8]: OpenCall] = [:]
  private var lastNumber = 0
  private var holders: [[UInt8]: [SimWorker]] = [:]
  private var routes: [UInt64: SimWorker] = [:]
  /// The longer lease of the two releases.
  private let lease: Interval

  init(lease: Interval) { self.lease = lease }

  /// The worker of each lease that the call has had.
  func holders(of call: SimCall) -> [SimWorker] { holders[call.id] ?? [] }

  /// Takes the entries of one turn. Its leases were granted at its end and in the order of their numbers, also those that stand
  /// in the entry of their request.
  func receive(_ entries: [[UInt8]], at now: Now) {
    var grants: [QueueCall] = []
    for var row in entries.compactMap({ (try? QueueEntry(decoding: $0))?.call }) {
      if row.state == .leased, row.lease != open[row.id]?.row.lease {
        grants.append(row)
        if open[row.id] != nil { continue }
        row.state = .waiting
        row.lease = 0
      }
      receive(row, at: now)
    }
    for row in grants.sorted(by: { $0.lease < $1.lease }) { receive(row, at: now) }
  }

  private func receive(_ row: QueueCall, at now: Now) {
    guard [.uploading, .waiting, .leased].contains(row.state) else { return open[row.id] = nil }
    lastNumber += 1
    let call = open[row.id] ?? OpenCall(number: lastNumber)
    open[row.id] = call
    guard exchange(&call.row, with: row).lease != row.lease, let worker = workers[row.worker] else {
      return
    }
    holders[row.id, default: []].append(worker)
    call.neglectedAt = nil
    if worker.condition != .healthy, now.monotonic - worker.since > worker.program.release.lease {
      violation = "a worker that has been \(worker.condition) for a whole lease gets a call"
    }
    if row.affinity != 0, let last = routes.updateValue(worker, forKey: row.affinity),
      last !== worker, last.wasAlwaysHealthy
    {
      violation = "an affinity key leaves a healthy worker"
    }
    checkTurns(after: row)
  }

  /// An attempt is a start of a handler, unless its worker has vanished.
  func checkAttempts(at worker: SimWorker) {
    for call in worker.program.runningCalls
    where call.attempt > call.starts.count + holders(of: call).count(where: \.hasVanished) {
      violation = "start \(call.starts.count) of \(call) is attempt \(call.attempt)"
    }
  }

  /// While a call waits that any worker could take, no other tenant, and no other caller of its tenant, has two turns. A nested
  /// call goes ahead of the others.
  private func checkTurns(after granted: QueueCall) {
    for call in open.values {
      let isSameTenant = call.row.tenant == granted.tenant
      if isSameTenant { call.tenantsAhead = [] }
      if isSameTenant, call.row.share == granted.share {
        call.callersAhead = []
      } else if call.fitsAnyWorker, granted.parent == 0 {
        let isFirstTurn =
          isSameTenant
          ? call.callersAhead.insert(granted.share).inserted
          : call.tenantsAhead.insert(granted.tenant).inserted
        if !isFirstTurn { violation = "a tenant or a caller gets two slots while another waits" }
      }
    }
  }

  /// While one healthy worker has a free slot, no call that may run there waits longer than one lease.
  func checkLiveness(at now: Now) {
    let leased = open.values.map(\.row).filter { $0.state == .leased }
    let free = workers.values.filter { worker in
      worker.condition == .healthy
        && leased.count { $0.worker == worker.id } + worker.program.lingeringCount
          < worker.program.release.slots
    }
    for call in open.values where call.row.state == .waiting {
      guard free.contains(where: { mayRun(call, on: $0, beside: leased, at: now) }) else {
        call.neglectedAt = nil
        continue
      }
      call.neglectedAt = call.neglectedAt ?? now.monotonic
      if now.monotonic - call.neglectedAt! > lease {
        violation = "a call waits for a whole lease beside a free slot"
      }
    }
  }

  private func mayRun(
    _ call: OpenCall, on worker: SimWorker, beside leased: [QueueCall], at now: Now
  ) -> Bool {
    let row = call.row
    if row.notBeforeUnixMs * 1_000_000 > now.wall.nanoseconds { return false }
    if let routed = routes[row.affinity], routed !== worker, routed.condition == .healthy {
      return false
    }
    if row.losses > 0, leased.contains(where: { $0.worker == worker.id && $0.losses > 0 }) {
      return false
    }
    return row.place == 0
      || !open.values.contains { $0.row.affinity == row.affinity && $0.number < call.number }
  }
}
