public import Base

/// Limits each tenant's requests about its queues, as one request may visit every queue of every node.
public struct InspectionBudget: Sendable {
  /// Enough for a person at a terminal, and for a script that polls.
  private static let perSecond = 2
  static let burst = 30
  /// With more tenants, all budgets start anew.
  private static let mostTenants = 10_000
  /// The time between two continuations of a tenant, and the longest wait of one.
  private static let spacing: Interval = .milliseconds(25)
  private static let longestDelay: Interval = .seconds(2)

  private var buckets: [TenantID: RateBucket] = [:]
  private var nextContinuations: [TenantID: Instant] = [:]

  public init() {}

  /// Returns false if the request must be refused with `rate_limited`.
  public mutating func take(for tenant: TenantID, at now: Instant) -> Bool {
    if buckets.count >= Self.mostTenants { buckets = [:] }
    return buckets[tenant, default: RateBucket()].take(
      at: now, perSecond: Self.perSecond, burst: Self.burst)
  }

  /// Paces the further pages of a list and the requests that follow a change, of which one command may need hundreds.
  /// Returns the time that the request must wait; nil: it must be refused with `rate_limited`.
  public mutating func delayContinuation(for tenant: TenantID, at now: Instant) -> Interval? {
    if nextContinuations.count >= Self.mostTenants { nextContinuations = [:] }
    let start: Instant = max(nextContinuations[tenant] ?? now, now)
    guard start - now <= Self.longestDelay else { return nil }
    nextContinuations[tenant] = start + Self.spacing
    return start - now
  }
}
