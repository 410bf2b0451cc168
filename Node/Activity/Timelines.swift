public import AdminMessages

extension [AdminCallRecord] {
  /// Returns one record for each call, the newest first. A call has several if it has moved between queues, has been revived, or
  /// has been submitted again with its idempotency key.
  public var mergedByCall: [AdminCallRecord] {
    let calls = Dictionary(grouping: self) { $0.id + $0.queue }.values.map { parts in
      let parts = parts.sorted { $0.order < $1.order }
      return parts.dropFirst().reduce(parts[0]) { $0.continued(by: $1) }
    }
    return calls.sorted { ($0.submittedUnixNs, $0.id) > ($1.submittedUnixNs, $1.id) }
  }
}

extension AdminCallRecord {
  /// Events in a merged timeline; beyond, the oldest but the first are omitted.
  private static let eventLimit = 64

  /// A part that has moved is never the last, whatever the nodes' clocks say.
  fileprivate var order: (Int, Int64, Int64) {
    (
      state == CallState.moved.rawValue ? 0 : 1, submittedUnixNs,
      finishedUnixNs == 0 ? .max : finishedUnixNs
    )
  }

  fileprivate func continued(by later: Self) -> Self {
    var whole = later
    whole.submittedUnixNs = submittedUnixNs
    whole.waitedNs &+= waitedNs
    whole.ranNs &+= ranNs
    if whole.worker.isEmpty { whole.worker = worker }
    whole.events = events + later.events
    let excess = max(whole.events.count - Self.eventLimit, 0)
    if excess > 0 { whole.events.removeSubrange(1...excess) }
    whole.omittedEvents &+= omittedEvents &+ UInt32(excess)
    return whole
  }
}

extension AdminCallEvent {
  /// The event in words. It may contain a worker's name, which is a user's text.
  public var summary: String {
    let queue = lane.isEmpty ? "the main queue" : "the lane of region \(lane)"
    let reason = detail.isEmpty ? "" : ": \(detail)"
    return switch CallEventKind(rawValue: kind) {
    case .unsent: "waiting in its caller for the skill's first worker"
    case .submitted: lane.isEmpty ? "submitted" : "submitted to \(queue)"
    case .moved: "moved to \(queue)\(reason)"
    case .reloaded: "reloaded from the queue's log, without its earlier events"
    case .leased: "leased to \(worker), attempt \(attempt)"
    case .released: "released by \(worker)\(reason)"
    case .leaseLost: "lease lost by \(worker)\(reason)"
    case .retried: "given back for a retry by \(worker)\(reason)"
    case .asked: "parked with a question by \(worker)"
    case .answered: "answered by its caller"
    case .revived: "retried by an operator"
    case .finished where detail == CallState.moved.rawValue: "handed back by \(queue)"
    case .finished, nil: kind + reason
    }
  }
}
