import Base
import CallRules
import ChannelMessages

/// Finds the nested calls that can never run, because the handlers that wait for them hold all the slots, or their group.
///
/// Nested calls go first within their tenant, as their parents hold slots. If that is not enough, the calls of the youngest
/// blocked handler fail.
struct SlotDeadlocks {
  static let reason =
    "the skill calls itself, and handlers that wait for such calls use all its concurrency, or hold the call's group"

  private var searchAt = Instant.zero
  /// What the last search has found. A handler may go on without its nested call, so one finding is not enough.
  private var found: Set<Call> = []

  var isAtRest: Bool { found.isEmpty }

  /// Whether a parent is a lease of another of the skill's queues. No lease's own number has the top bit.
  static func isElsewhere(_ parent: UInt64) -> Bool { parent >> 63 == 1 }

  /// Returns the calls to fail: those of one handler, whose slot then lets the others go on.
  mutating func victims(in table: CallTable, _ scheduler: Scheduler, at now: Instant) -> [Call] {
    guard now >= searchAt, !scheduler.workers.expectsWorker else { return [] }
    // A search takes linear time, so a wide fan-out makes searches rarer.
    searchAt =
      now + .milliseconds(Limits.queueDeadlockMilliseconds + Int64(table.nested.count / 20))
    let before = exchange(&found, with: Self.stuck(in: table, scheduler, at: now))
    let lasting = found.intersection(before)
    let youngest = lasting.map(\.row.parent).max()
    // Each of the calls behind their own parents is a deadlock by itself.
    return lasting.filter {
      $0.row.parent == youngest || scheduler.groups.obstacle(of: $0)?.row.lease == $0.row.parent
    }.sorted()
  }

  /// Reduces the wait-for graph: a handler is blocked only while one of its nested calls waits for blocked handlers alone.
  private static func stuck(in table: CallTable, _ scheduler: Scheduler, at now: Instant) -> Set<
    Call
  > {
    guard table.nested.contains(where: { $0.row.state == .waiting }) else { return [] }
    let workers = scheduler.workers.order.filter { $0.isHealthyForAddressedCalls(at: now) }
    let leases = Set(table.leases.values.flatMap(\.keys))
    let ordinary: Set<UInt64> = Set(
      table.leases.values.joined().filter { !$0.value.row.hasControlSlot }.map(\.key))
    var calls = table.nested.filter { leases.contains($0.row.parent) || isElsewhere($0.row.parent) }
    while true {
      let blocked = Set(calls.map(\.row.parent))
      let holders: Set<UInt64> = blocked.intersection(ordinary)
      let jammed = Set(
        workers.filter { worker in
          let held = table.leases[worker.id]?.keys.count(where: holders.contains) ?? 0
          return held >= worker.slots + worker.lingering
        }.map(\.id))
      let isAtLimit = holders.count >= scheduler.limits.maxRunning ?? .max
      let rest = calls.filter { nested in
        let call = scheduler.groups.obstacle(of: nested) ?? nested
        if call.row.state == .leased { return blocked.contains(call.row.lease) }
        guard call.ticket != nil, !jammed.isEmpty || isAtLimit else { return false }
        let track: Track = scheduler.track(of: call, in: table, at: now)
        if track.slot == .control { return false }
        if isAtLimit { return true }
        if track.worker != 0 || track.isAddressed { return jammed.contains(track.worker) }
        let summary = scheduler.summary(of: call, in: table)
        // The next probe of a failing worker may be a minute away.
        func isOfUse(_ worker: Worker) -> Bool {
          if jammed.contains(worker.id) { return false }
          let hasOtherWork = table.leases[worker.id]?.keys.contains { !blocked.contains($0) }
          return hasOtherWork == true
            || !scheduler.isHeldBack(worker, from: call, in: table, at: now)
        }
        return scheduler.workers.hasWorker(for: summary) { jammed.contains($0.id) }
          && !scheduler.workers.hasWorker(for: summary, where: isOfUse)
      }
      if rest.count == calls.count { return rest.filter { $0.row.state == .waiting } }
      calls = rest
    }
  }
}
