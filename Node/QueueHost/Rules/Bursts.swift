import Base

/// Tells the tenants that send a loop many requests at once from those that send a few.
struct Bursts {
  /// The requests of one tenant in one turn that are no burst.
  static let directRequests: Int = 16
  /// The time for which a tenant counts as bursting afterwards.
  private static let memory: Interval = .milliseconds(500)

  private var requests: [TenantID: Int] = [:]
  private var burstingUntil: [TenantID: Instant] = [:]

  func isBursting(_ tenant: TenantID) -> Bool { burstingUntil[tenant] != nil }

  /// Returns whether the request is part of a burst.
  mutating func count(requestOf tenant: TenantID, at now: Instant) -> Bool {
    let count: Int = requests[tenant, default: 0] + 1
    requests[tenant] = count
    if count == Self.directRequests + 1 { burstingUntil[tenant] = now + Self.memory }
    return count > Self.directRequests
  }

  mutating func endTurn(at now: Instant) {
    if !requests.isEmpty { requests.removeAll(keepingCapacity: true) }
    for (tenant, end) in burstingUntil where end <= now { burstingUntil[tenant] = nil }
  }
}
