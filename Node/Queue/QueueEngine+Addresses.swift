import Base
import CallRules
import ChannelMessages
import Digest

// The end of calls whose worker is missing, and the admission of control calls.
extension QueueEngine {
  /// The addresses that a caller may ask for, with a 0 for each worker that has none.
  var listedAddresses: [UInt64] {
    let workers: [Worker] = scheduler.workers.reachable.filter {
      $0.address == 0 || scheduler.addresses[$0.address] === $0
    }
    return workers.prefix(Limits.queueAddresses).map(\.address)
  }

  func reviewAddress(of worker: Worker, at now: Now) {
    let pool: WorkerPool = scheduler.workers
    check(scheduler.addresses.review(worker, in: pool), for: .address, at: now)
  }

  /// Whether a call waits for its worker in vain. A lane does not wait if the caller can take the request to the main queue.
  func lacksWorker(_ call: Call) -> Bool {
    guard scheduler.addresses.isStranded(call) else { return false }
    return scheduler.addresses.isGone(for: call)
      || isLane && call.row.caller != 0 && !call.row.hasState
        && call.input.cost <= Limits.laneResendableBytes
  }

  /// Follows a change of the call's worker.
  func applyAddress(to call: Call, at now: Now) {
    guard lacksWorker(call) else { return reschedule(call, at: now) }
    if isLane {
      // A dead letter that an operator has retried has no caller to go back to.
      let isDead: Bool = call.row.caller == 0
      let reason: String = "the lane lacks the worker that the call is addressed to"
      return fail(
        call, isDead ? "dead_letter" : LaneIntake.refusal.code, reason, isDead: isDead, at: now)
    }
    let isUnstarted: Bool = call.row.starts == 0
    let past: String = isUnstarted ? "no handler has seen the call" : "its handler may have started"
    fail(
      call, "worker_gone", "the call's worker has stopped, or does not serve the skill; \(past)",
      cause: isUnstarted ? .unstarted : .unspecified, at: now)
  }

  /// The number of calls by which a new call may exceed `max_waiting`. A caller that has used up its quota gets less, so that its
  /// waiting calls leave space for those of others.
  func backlogAllowance(for row: QueueCall, at now: Now) -> Int {
    guard row.control, row.notBeforeUnixMs == 0 else { return 0 }
    let call: Call = Call(number: 0)
    call.row = row
    let track: Track = scheduler.track(of: call, in: table, at: now.monotonic)
    guard track.slot == .control else { return 0 }
    let hasSlot: Bool = scheduler.workers.reachable.contains {
      (track.worker == 0 || track.worker == $0.id) && $0.hasControlSlot(for: row, in: table)
    }
    return (hasSlot ? 2 : 1) * Limits.queueControlBacklog
  }
}

extension QueueCall {
  var controlUser: ControlUser {
    let account: UInt64 = xxh64(utf8: accountName(of: tenant), seed: 1)
    return ControlUser(tenant: account, caller: xxh64(utf8: agent, seed: account ^ share))
  }
}

extension Worker {
  func hasUnusedControlSlot(in table: CallTable) -> Bool {
    (table.controlUse[id]?.slots ?? 0) + controlElsewhere.slots < controlSlots
  }

  func hasControlSlot(for row: QueueCall, in table: CallTable) -> Bool {
    table.controlUse[id, default: ControlUse()]
      .admits(row.controlUser, within: controlSlots, beside: controlElsewhere)
  }
}
