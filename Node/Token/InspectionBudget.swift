public import Base

/// Limits each tenant's requests about its queues, as one request may visit every queue of every node.
public struct InspectionBudget: Sendable {
  /// Enough for a person at a terminal, and for a script that polls.
  private static let perSecond = 2
  static let burst = 30
  /// With more tenants, all budgets start anew.
  private static let mostTenants = 10_000

  private var buckets: [TenantID: RateBucket] = [:]

  public init() {}

  /// Returns false if the request must be refused with `rate_limited`.
  public mutating func take(for tenant: TenantID, at now: Instant) -> Bool {
    if buckets.count >= Self.mostTenants { buckets = [:] }
    return buckets[tenant, default: RateBucket()].take(
      at: now, perSecond: Self.perSecond, burst: Self.burst)
  }
}
