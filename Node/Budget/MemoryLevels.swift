public import Base

/// The level of each tenant, by name.
public struct MemoryLevels: Equatable, Sendable {
  /// No value is `enough`.
  private var raised: [String: MemoryLevel] = [:]

  public init() {}

  /// All tenants have enough.
  public var isEmpty: Bool { raised.isEmpty }

  public internal(set) subscript(tenant: String) -> MemoryLevel {
    get { raised[tenant] ?? .enough }
    set { raised[tenant] = newValue == .enough ? nil : newValue }
  }

  /// The tenants whose levels differ, in order.
  public func changed(since old: MemoryLevels) -> [String] {
    Set(raised.keys).union(old.raised.keys).filter { self[$0] != old[$0] }.sorted()
  }
}
