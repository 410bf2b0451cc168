internal import AgentBase
internal import Base

/// The wait for a heartbeat's answer. An alarm costs every node a handshake, so the wait grows while alarms keep coming: their
/// cause is then a slow node, which further handshakes would slow even more.
struct HeartbeatGrace: Sendable {
  private var recentAlarms = 0
  private var lastAlarm: Instant = .zero

  func length(at now: Instant) -> Interval {
    let doublings: Int = max(alarms(at: now) - AccessLimits.freeAlarms, 0)
    return AccessLimits.heartbeatGrace.scaled(by: Double(1 << doublings))
  }

  mutating func noteAlarm(at now: Instant) {
    recentAlarms = min(alarms(at: now) + 1, AccessLimits.freeAlarms + AccessLimits.graceDoublings)
    lastAlarm = now
  }

  private func alarms(at now: Instant) -> Int {
    let forgiven: Int64 = (now - lastAlarm).nanoseconds / AccessLimits.alarmPeriod.nanoseconds
    return max(recentAlarms - Int(clamping: forgiven), 0)
  }
}
