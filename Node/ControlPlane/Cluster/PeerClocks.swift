package import NodeCore

/// How far the clocks of other nodes are from this one's: each answer to a packet of the membership says when it was given,
/// which was somewhere between asking and hearing. Of the answers of the last while the quickest counts.
package struct PeerClocks: Sendable {
  package struct Reading: Equatable, Sendable {
    /// The other node's clock minus this node's; negative: behind.
    package var ahead: Interval
    /// The most that `ahead` is wrong by: half the round trip.
    package var error: Interval
    var at: Instant
  }
  private var readings: [NodeID: [Reading]] = [:]
  private static let life = Interval.seconds(30)
  private static let most = 16

  /// `theirs`: their wall clock, as they answered a call made at `asked` and heard at `now`.
  mutating func receive(_ theirs: Instant, from peer: NodeID, asked: Instant, at now: Now) {
    let half = Interval(nanoseconds: max(0, (now.monotonic - asked).nanoseconds) / 2)
    let between = Instant(nanoseconds: now.wall.nanoseconds - half.nanoseconds)
    var list = readings[peer] ?? []
    list.removeAll { now.monotonic - $0.at > PeerClocks.life }
    // A reading that this one contradicts is from before a clock was set.
    let ahead = (theirs - between).nanoseconds
    list.removeAll {
      ($0.ahead.nanoseconds &- ahead).magnitude > $0.error.nanoseconds + half.nanoseconds
    }
    if list.count >= PeerClocks.most { list.removeFirst() }
    list.append(Reading(ahead: theirs - between, error: half, at: now.monotonic))
    readings[peer] = list
  }

  /// nil: it did not answer lately.
  package func reading(of peer: NodeID, at now: Instant) -> Reading? {
    readings[peer]?.filter { now - $0.at <= PeerClocks.life }.min { $0.error < $1.error }
  }

  /// The largest difference that is certain, as metrics show it.
  func largest(at now: Instant) -> Interval {
    let sure = readings.keys.compactMap { reading(of: $0, at: now) }.map {
      max(0, abs($0.ahead.nanoseconds) - $0.error.nanoseconds)
    }
    return Interval(nanoseconds: sure.max() ?? 0)
  }

  mutating func forget(_ peer: NodeID) { readings[peer] = nil }
}
