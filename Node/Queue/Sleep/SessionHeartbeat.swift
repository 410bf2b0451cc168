import Base

/// The latest heartbeat of one agent's session. All queues of a loop share it, so a heartbeat costs the same for any number of
/// skills.
public final class SessionHeartbeat {
  /// A longer gap between two ticks is a stall of the node, during which heartbeats lie unread.
  private static let longestTick: Interval = .milliseconds(3 * Limits.queueTickMilliseconds)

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

  func tick(at now: Instant) {
    let passed: Interval = now - exchange(&countedUntil, with: now)
    silence.nanoseconds += min(passed, Self.longestTick).nanoseconds
  }
}
