public import Base

/// What tenants that are over their quota may still publish through one node: a token bucket of bytes for each, shared by all
/// its streams. A message of any size passes while the bucket is not empty, and the tenant then waits until it is paid for.
///
/// Each stream of such a tenant also publishes at most four messages a second. A throttled stream waits, and closes with
/// `draining` if its node stops meanwhile. A publish request above `burstBytes` is refused with `quota_exceeded`, and its
/// stream closes. The tenant's requests for new tokens, keys, channels, invitations, joins and agents get that error too.
public struct QuotaThrottle: Sendable {
  /// Enough for short messages and for changes of a group; 338 MiB a day.
  public static let bytesPerSecond = 4 << 10
  /// The size of the bucket.
  public static let burstBytes = 64 << 10

  /// When each bucket is full again, monotonic.
  private var fullAt: [TenantID: Instant] = [:]

  public init() {}

  /// Whether the tenant's next message would pass.
  public func isOpen(_ tenant: TenantID, at now: Instant) -> Bool {
    (fullAt[tenant] ?? now) - now < Self.price(Self.burstBytes)
  }

  /// Charges a message; false: it must wait, and costs nothing.
  public mutating func take(_ bytes: Int, _ tenant: TenantID, at now: Instant) -> Bool {
    guard isOpen(tenant, at: now) else { return false }
    fullAt[tenant] = max(fullAt[tenant] ?? now, now) + Self.price(bytes)
    return true
  }

  /// Forgets all other tenants: they are within their quota again.
  public mutating func keep(_ tenants: Set<TenantID>) {
    fullAt = fullAt.filter { tenants.contains($0.key) }
  }

  private static func price(_ bytes: Int) -> Interval {
    Interval(nanoseconds: Int64(bytes) * 1_000_000_000 / Int64(bytesPerSecond))
  }
}
