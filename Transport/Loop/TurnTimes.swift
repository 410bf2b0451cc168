public import Base

/// The longest turns of one loop. Reading resets nothing, so any number of readers see the same spike.
public struct TurnTimes: Sendable {
  /// A turn that lasts longer counts as long.
  public static let longTurn: Interval = .milliseconds(50)
  /// Six whole periods and the current one cover Prometheus's default interval between scrapes.
  private static let period: Interval = .seconds(10)
  private static let memory: Interval = .seconds(60)

  /// The long turns since the loop started.
  public private(set) var longTurns: Int = 0
  /// At most seven, the newest last.
  private var periods: [(end: Instant, longest: Interval)] = []

  /// Returns the longest turn that has ended in the last 60 to 70 s.
  public func longest(at now: Instant) -> Interval {
    periods.filter { now < $0.end + Self.memory }.map { $0.longest }.max() ?? .seconds(0)
  }

  /// Records a turn that ends now. Returns the turns that would change nothing, which the loop need not record.
  mutating func record(_ turn: Interval, at now: Instant) -> (upTo: Interval, before: Instant) {
    if turn > Self.longTurn { longTurns += 1 }
    if periods.last.map({ now >= $0.end }) ?? true {
      periods.removeAll { now >= $0.end + Self.memory }
      periods.append((now + Self.period, turn))
    }
    let last: Int = periods.count - 1
    periods[last].longest = max(periods[last].longest, turn)
    return (min(periods[last].longest, Self.longTurn), periods[last].end)
  }
}
