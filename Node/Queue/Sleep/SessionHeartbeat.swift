import Base

/// The latest heartbeat of one agent's session. All queues of a loop share it, so a heartbeat costs the same for any number of
/// skills.
public final class SessionHeartbeat {
  /// A longer delay of a tick is a stall of the node, during which heartbeats lie unread.
  static let longestTick: Interval = .milliseconds(3 * Limits.queueTickMilliseconds)

  let session: UInt64
  /// The newest time of the agent's clock.
  private(set) var stamp: UInt64 = 0
  private(set) var heardAt: Instant = .zero
  /// The time from `heardAt` to the last tick, without the node's own stalls.
  private(set) var silence: Interval = .seconds(0)
  private var countedUntil: Instant = .zero

  init(session: UInt64) { self.session = session }

  var silentTicks: Int64 { silence.nanoseconds / (Limits.queueTickMilliseconds * 1_000_000) }

  func receive(stamp: UInt64, at now: Instant) {
    self.stamp = max(self.stamp, stamp)
    heardAt = now
    countedUntil = now
    silence = .seconds(0)
  }

  /// `restedUntil`: no tick was planned before this time.
  func tick(at now: Instant, restedUntil: Instant) {
    let start: Instant = exchange(&countedUntil, with: now)
    let end: Instant = min(now, max(start, restedUntil) + Self.longestTick)
    silence.nanoseconds += (end - start).nanoseconds
  }
}
