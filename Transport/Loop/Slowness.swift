package import Base

/// Judges by the lateness of its timers whether a loop lacks processor time, like the local health multiplier of Lifeguard
/// (Dadgar, Phillips and Currey, 2018). One stall does not count, however long it is.
///
/// The factor multiplies `cluster.failover_after`, the pauses between elections, the wait before promises are reopened, and the
/// deadlines of repeated calls and of requests to etcd. So a node that dies in a starved cluster fails over up to four times
/// later. The timeouts of etcd's own elections do not grow. HTTP/2's keepalive and a link's silence still close the connections
/// of a node that is stopped for 8 s.
package struct Slowness {
  /// A period is late if timers were overdue for a third of it.
  private static let period: Interval = .seconds(1)
  /// Shorter delays are usual on a busy machine.
  private static let leastDelay: Interval = .milliseconds(20)
  /// So many late periods have no effect: a stall, and the work that has gathered in it.
  private static let toleratedScore: Int64 = 3
  private static let highestScore: Int64 = 10
  private static let highestFactor: Int64 = 4

  /// Rises with each late period, and falls with each punctual second.
  private var score: Int64 = 0
  private var periodStart: Instant = .zero
  private var overdueNanoseconds: Int64 = 0

  package init() {}

  /// 1 on a healthy loop, and at most 4.
  package var factor: Int64 { min(1 + max(0, score - Self.toleratedScore), Self.highestFactor) }

  /// Records the first timer of a turn.
  package mutating func record(due: Instant, at now: Instant) {
    if now - due >= Self.leastDelay { overdueNanoseconds += (now - due).nanoseconds }
    let length: Interval = now - periodStart
    if length < Self.period { return }
    let isLate: Bool = overdueNanoseconds >= length.nanoseconds / 3
    score = isLate ? min(score + 1, Self.highestScore) : max(0, score - length.wholeSeconds)
    periodStart = now
    overdueNanoseconds = 0
  }
}
