import NodeCore

/// Requests for the replay of groups that this node does not own yet: another node may hear of a new owner before that owner has
/// opened the slot. A value.
struct SlimEarlyRequests<Request> {
  /// In the order of their expiry.
  private var requests: [(request: Request, expiry: Instant)] = []

  var count: Int { requests.count }

  /// Keeps a request, unless the most are kept already.
  mutating func add(_ request: Request, at now: Instant) {
    // Expired requests go in batches, as each removal moves the others.
    if let first = requests.first, now - first.expiry > NodeLimits.replayRequestPause {
      dropExpired(at: now)
    }
    guard requests.count < NodeLimits.replayRequests else { return }
    requests.append((request, now + NodeLimits.earlyRequestLife))
  }

  /// Removes and returns the requests that this node can answer.
  mutating func take(at now: Instant, where isOwn: (Request) -> Bool) -> [Request] {
    dropExpired(at: now)
    var due: [Request] = []
    requests.removeAll { early in
      guard isOwn(early.request) else { return false }
      due.append(early.request)
      return true
    }
    return due
  }

  private mutating func dropExpired(at now: Instant) {
    requests.removeFirst(requests.firstIndex { now < $0.expiry } ?? requests.count)
  }
}
