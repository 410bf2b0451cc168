/// The values of `AdminCallRecord.state`.
public enum CallState: String, CaseIterable, Sendable {
  case unsent, waiting, delayed, running, asking
  case succeeded, errored, refused, unknown, expired, cancelled, dead, aborted
  case moved, unserved

  /// The states in which a failed job keeps its request.
  public static let retryable: [Self] = [.dead, .errored, .refused, .expired, .aborted]
  /// The states that a retry or a purge can select.
  public static let selectable = retryable + [.waiting, .asking]

  public var isOpen: Bool {
    switch self {
    case .unsent, .waiting, .delayed, .running, .asking: true
    default: false
    }
  }

  /// Whether the call is known to have ended without a result.
  public var isFailure: Bool {
    switch self {
    case .errored, .refused, .expired, .cancelled, .dead, .aborted, .unserved: true
    default: false
    }
  }
}

/// The values of `AdminQueueWorker.state`, in the order in which workers are listed.
public enum WorkerState: String, CaseIterable, Sendable {
  case setAside = "set_aside"
  case silent, sick, joining, healthy, draining, gone
}

/// The values of `AdminCallEvent.kind`.
public enum CallEventKind: String, Sendable {
  case unsent, submitted, moved, reloaded, leased, released, retried, asked, answered, finished,
    revived
  case leaseLost = "lease_lost"
}
