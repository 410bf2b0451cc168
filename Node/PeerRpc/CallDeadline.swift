import NodeCore

/// The deadline of a call between nodes, which is deferred for as long as the call's bytes move.
///
/// Only the second half of the timeout counts, because a socket takes the first bytes for a node that is down, too.
struct CallDeadline {
  /// The time after which even a moving call ends: 8 MiB at 30 kB/s.
  static let longest: Interval = .minutes(5)
  /// Fewer bytes between two checks are no transfer.
  private static let leastBytes: Int = 8 << 10

  /// The time between two checks.
  let pause: Interval
  private var lastCount: Int?

  init(timeout: Interval) { pause = Interval(nanoseconds: timeout.nanoseconds / 2) }

  /// Takes the count of moved bytes after each `pause`.
  mutating func hasPassed(movedBytes count: Int) -> Bool {
    guard let before = exchange(&lastCount, with: count) else { return false }
    return count - before < Self.leastBytes
  }
}
