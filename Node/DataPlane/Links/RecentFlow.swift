import NodeCore

/// Turns the totals of all connections to a peer into the counts of the last one to two minutes.
package struct RecentFlow: Sendable {
  /// A link that was saturated for less has only seen a burst.
  private static let leastSaturation: Interval = .seconds(3)

  private(set) var total = FlowCounts()
  /// The totals at the start of the last minute, and of the present one.
  private var older = FlowCounts()
  private var newer = FlowCounts()
  private var minuteEnd: Instant = .zero

  package var sentSegments: Int { total.sentSegments - older.sentSegments }
  package var lostSegments: Int { max(0, total.lostSegments - older.lostSegments) }

  /// The rate of a connection while data waited for the link; 0: none has waited for long.
  package var limitedBytesPerSecond: Int {
    let nanoseconds: Int64 = total.saturatedTime.nanoseconds - older.saturatedTime.nanoseconds
    guard nanoseconds >= Self.leastSaturation.nanoseconds else { return 0 }
    return (total.saturatedBytes - older.saturatedBytes) * 1_000 / Int(nanoseconds / 1_000_000)
  }

  mutating func receive(total next: FlowCounts, at now: Instant) {
    if now >= minuteEnd {
      older = exchange(&newer, with: total)
      minuteEnd = now + .minutes(1)
    }
    total = next
  }
}
