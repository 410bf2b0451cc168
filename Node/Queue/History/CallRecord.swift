import Activity
import AdminMessages
import Base
import ChannelMessages

/// A call as operators see it. It shares its id and its texts with the call's row, and becomes a message only when asked for.
struct CallRecord {
  let id: [UInt8]
  let tenant: String
  let agent: String
  let code: String
  var reason: String
  var trace: CallTrace
  let attempts: UInt32
  var state: CallState

  init(_ row: QueueCall, _ state: CallState, _ trace: CallTrace) {
    id = row.id
    tenant = row.tenant
    agent = row.agent
    code = row.state == .done ? "" : row.code
    // The row of a result still has the reason for its last retry.
    reason = row.state == .done ? "" : row.reason
    attempts = row.attemptNumber
    self.state = state
    self.trace = trace
  }

  func message(in queue: QueueName, hasEvents: Bool, at now: Now) -> AdminCallRecord {
    let times = trace.times(at: now.monotonic)
    var record = AdminCallRecord(
      id: Text.hex(id), queue: queue.main.description, lane: queue.region ?? "", tenant: tenant,
      agent: agent.displayable(bytes: Limits.queueReasonBytes), state: state.rawValue, code: code,
      reason: explanation, attempts: attempts, worker: trace.worker?.label ?? "",
      submittedUnixNs: now.unixNanoseconds(of: trace.startedAt),
      finishedUnixNs: trace.finishedAt.map(now.unixNanoseconds) ?? 0, waitedNs: times.waited,
      ranNs: times.ran)
    guard hasEvents else { return record }
    var events = trace.events
    if let end = trace.finishedAt {
      events.append(.init(kind: .finished, time: end, attempt: attempts, detail: state.rawValue))
    }
    record.omittedEvents = trace.omitted
    record.events = events.map {
      AdminCallEvent(
        unixNs: now.unixNanoseconds(of: $0.time), kind: $0.kind.rawValue, attempt: $0.attempt,
        worker: $0.worker?.label ?? "", workerID: $0.worker?.hexID ?? "", lane: queue.region ?? "",
        detail: $0.detail.displayable(bytes: Limits.queueReasonBytes))
    }
    return record
  }

  private var explanation: String {
    switch state {
    case .errored: "the handler has failed"
    case .refused: "the worker has refused the call"
    case .unknown where trace.finishedAt == nil: "the answer was stored before the queue was loaded"
    case .unknown: "a worker of version 0.2.0 does not say whether its handler has failed"
    case .unsent, .unserved: "no worker has ever served the skill"
    default: reason.displayable(bytes: 2 * Limits.queueReasonBytes)
    }
  }
}

extension CallSelection {
  func includes(_ record: CallRecord, at now: Instant) -> Bool {
    (id == nil || id == record.id) && states.contains(record.state)
      && record.trace.totalTime(at: now) >= minimumTime
  }
}

extension Now {
  func unixNanoseconds(of instant: Instant) -> Int64 { (wall + (instant - monotonic)).nanoseconds }
}
