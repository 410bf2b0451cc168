import Base

/// Shares one loop's part of `queues.history` among its queues. Half is divided equally, so that busy skills cannot erase a
/// quiet one's calls. The rest goes to the queues that were used last.
public struct HistoryBudget: Sendable {
  public struct Usage: Sendable {
    public let calls: Int
    let usedAt: Instant
  }

  public let calls: Int

  public init(callsOfNode: Int, loops: Int) { calls = (callsOfNode + loops - 1) / loops }

  /// Returns the size to which each of some histories must shrink. An eighth of the budget is freed, so that this is rare.
  public func cuts<Name>(among histories: [(name: Name, usage: Usage)]) -> [(
    name: Name, calls: Int
  )] {
    let used = histories.filter { $0.usage.calls > 0 }
    let total = used.reduce(0) { $0 + $1.usage.calls }
    guard total > calls else { return [] }
    let share = calls / (2 * used.count)
    var excess = total - (calls - calls / 8)
    var cuts: [(name: Name, calls: Int)] = []
    for (name, usage) in used.sorted(by: { $0.usage.usedAt < $1.usage.usedAt })
    where excess > 0 && usage.calls > share {
      let size = max(usage.calls - excess, share)
      excess -= usage.calls - size
      cuts.append((name, size))
    }
    return cuts
  }
}
