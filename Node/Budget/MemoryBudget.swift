public import Base

/// The purposes for which a tenant takes memory.
public enum MemoryUse: CaseIterable, Sendable {
  case queues
  /// Records, schemas and the search index.
  case catalogue
}

/// How near the process's measured memory is to its limit.
public enum MemoryPressure: Comparable, Sendable {
  case none
  /// From 75 %: caches shrink.
  case high
  /// From 88 %: the largest tenants are refused, whatever their estimates say.
  case critical

  public init(processBytes: Int, limitBytes: Int) {
    let percent: Int = processBytes / max(limitBytes / 100, 1)
    self = percent >= 88 ? .critical : percent >= 75 ? .high : .none
  }
}

/// Shares the memory for queues and the catalogue among tenants (docs/operating/sizing.md).
///
/// The rule is a switch's dynamic threshold (Choudhury and Hahne): a tenant may fill three quarters of what the others leave.
/// So a lone tenant gets most of the budget, and some of it is always free for the next one.
public struct MemoryBudget: Sendable {
  /// A tenant below this many bytes is always served.
  static let newcomerBytes: Int = 256 << 10

  public let limitBytes: Int
  public let budgetBytes: Int
  public private(set) var levels = MemoryLevels()
  public private(set) var pressure: MemoryPressure = .none
  /// No value is 0.
  private var tenants: [String: Int] = [:]
  /// The share of each of the `tenants`.
  private var shares: [String: Int] = [:]
  private var uses: [MemoryUse: Int] = [:]
  public private(set) var usedBytes: Int = 0
  /// The most bytes that a tenant has had since the last `review`.
  private var largestBytes: Int = 0

  /// A node of a cluster keeps a quarter of the budget back for the queues of a failed node.
  public init(limitBytes: Int, isInCluster: Bool) {
    self.limitBytes = limitBytes
    budgetBytes = limitBytes / 32 * (isInCluster ? 9 : 12)
  }

  /// Counts a change, in constant time. The levels of other tenants follow at the next `review`.
  public mutating func add(_ bytes: Int, to use: MemoryUse, of tenant: String) {
    let sum: Int = (tenants[tenant] ?? 0) + bytes
    largestBytes = max(largestBytes, sum)
    tenants[tenant] = sum == 0 ? nil : sum
    uses[use, default: 0] += bytes
    usedBytes += bytes
    decide(tenant, bytes: sum)
  }

  /// Takes the process's anonymous memory.
  public mutating func receive(processBytes: Int) {
    let next = MemoryPressure(processBytes: processBytes, limitBytes: limitBytes)
    if exchange(&pressure, with: next) != next { review() }
  }

  /// Decides the levels of all tenants.
  public mutating func review() {
    largestBytes = tenants.values.max() ?? 0
    for (tenant, bytes) in tenants { decide(tenant, bytes: bytes) }
  }

  /// New skills leave an eighth of a share free, so that the tenant can still call those that it has.
  public func admitsSkill(of tenant: String) -> Bool {
    let bytes: Int = tenants[tenant] ?? 0
    return bytes <= share(at: bytes) / 8 * 7
  }

  public func report(processBytes: Int) -> MemoryReport {
    let rows: [MemoryReport.Tenant] = tenants.map { name, bytes in
      MemoryReport.Tenant(
        name: name, bytes: bytes, shareBytes: shares[name] ?? 0, level: levels[name])
    }
    return MemoryReport(
      limitBytes: limitBytes, budgetBytes: budgetBytes, usedBytes: usedBytes,
      processBytes: processBytes, uses: uses,
      tenants: rows.sorted { ($1.bytes, $0.name) < ($0.bytes, $1.name) })
  }

  /// The share of a tenant that has so many bytes, regardless of its earlier share.
  private func share(at bytes: Int) -> Int {
    // A tenant that a failover has taken beyond any share must not push out the smaller ones.
    let excess: Int = bytes < largestBytes / 2 ? max(largestBytes - budgetBytes / 4 * 3, 0) : 0
    let leftByOthers: Int = budgetBytes - max(usedBytes - bytes - excess, 0)
    // Several large tenants together may leave nothing.
    let guaranteed: Int = budgetBytes / max(64, 8 * tenants.count)
    var share: Int = max(leftByOthers / 4 * 3, guaranteed)
    if pressure == .critical { share = min(share, largestBytes / 2) }
    return max(share, Self.newcomerBytes)
  }

  /// A level is left below the bytes at which it is entered, so that it does not flap.
  private mutating func decide(_ tenant: String, bytes: Int) {
    let before: MemoryLevel = levels[tenant]
    // Skills and stored results do not drain, so the growth of others leaves a tenant an eighth more than it has to work with.
    let retained: Int = pressure == .critical ? 0 : min(shares[tenant] ?? 0, bytes + bytes / 8)
    let share: Int = max(share(at: bytes), retained)
    shares[tenant] = bytes == 0 ? nil : share
    let sixteenth: Int = share / 16
    var level: MemoryLevel = .enough
    if bytes > sixteenth * (before == .exhausted ? 15 : 16) {
      level = .exhausted
    } else if bytes > sixteenth * (before == .enough ? 8 : 6) {
      level = .short
    } else if pressure != .none, bytes > Self.newcomerBytes {
      level = .short
    }
    if level != before { levels[tenant] = level }
  }
}

extension Fault {
  public static func overMemoryShare(_ tenant: String) -> Fault {
    Fault(
      .quotaExceeded, "tenant \(tenant) has used up its share of the node's memory: try again later"
    )
  }
}
