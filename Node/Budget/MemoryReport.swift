public import Base

/// The state of a `MemoryBudget`, for operators.
public struct MemoryReport: Sendable {
  public struct Tenant: Sendable {
    public let name: String
    public let bytes: Int
    public let shareBytes: Int
    public let level: MemoryLevel
  }

  public let limitBytes: Int
  public let budgetBytes: Int
  /// The sum of the tenants' bytes, and of `uses`.
  public let usedBytes: Int
  public let processBytes: Int
  public let uses: [MemoryUse: Int]
  /// The largest first.
  public let tenants: [Tenant]

  /// The tenants whose new calls are refused, the largest first.
  public var exhausted: [String] { tenants.filter { $0.level == .exhausted }.map(\.name) }
}
