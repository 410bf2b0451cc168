/// Keeps the last part of a filling disk for the tenants that have not filled it.
public enum DiskShares {
  /// The most bytes above `disk.min_free` that a tenant must leave to the others.
  public static let reserveBytes: Int = 1 << 30

  /// Returns the tenants that may store nothing new: each has more than an equal share, and eight times the spare bytes. A lone
  /// tenant never has more than that share.
  /// - Parameters:
  ///   - stored: the bytes of each tenant on this node.
  ///   - tenantCount: also counts the tenants that store nothing here.
  ///   - spareBytes: the free bytes above `disk.min_free`. Without any, that setting refuses all tenants.
  public static func exceeding<Tenant>(
    stored: [Tenant: UInt64], tenantCount: Int, spareBytes: Int
  ) -> Set<Tenant> {
    guard (1..<reserveBytes).contains(spareBytes), !stored.isEmpty else { return [] }
    let spare = UInt64(spareBytes)
    let equalShare: UInt64 = stored.values.reduce(spare, +) / UInt64(max(tenantCount, stored.count))
    return Set(stored.filter { $0.value > max(equalShare, 8 * spare) }.keys)
  }
}
