public import Base

/// The bounds and times of a node's catalogue. Only tests change them.
public struct CatalogueSettings: Sendable {
  /// Bugs that tests plant.
  public enum Plant: Sendable {
    /// An owner leaves another node's record of its skill in force.
    case staleRecordRetained
    /// A new owner does not look for items whose queues are gone.
    case orphansRetained
    /// An owner replaces records whatever their terms.
    case termsIgnored
    /// The items of a node that restarts vanish until it issues them again.
    case noGracePeriod
  }

  /// The bytes of one tenant's or peer's items. Further skills are listed by name alone, in a quarter more.
  public var shareBytes = 16 << 20
  /// The same bound for all items. Sixteen tenants are required to reach it.
  public var totalBytes = 256 << 20
  /// How long an item is shown after its record was dropped without a tombstone, or after a restarted node has loaded.
  public var gracePeriod = Interval.seconds(3)
  /// How long such an item is shown at most while a node is loading.
  public var loadPeriod = Interval.seconds(60)
  /// A node that is cut off for longer pulls everything anew.
  public var tombstoneLife = Interval.seconds(Int64(Limits.tombstoneSeconds))
  /// The oldest tombstones beyond are forgotten early.
  public var tombstones = 100_000
  public var plant: Plant?

  public init() {}
}
