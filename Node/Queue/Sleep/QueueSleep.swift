public import Base

/// The events, other than an input, that end a queue's sleep.
public struct QueueSleep {
  /// A change in the heartbeats of an idle worker's session.
  enum Alarm: Hashable {
    /// No heartbeat has come for so long.
    case silence(Interval)
    case nextHeartbeat
  }

  /// nil: nothing is due.
  public private(set) var until: Instant?
  var alarms: [(session: UInt64, alarm: Alarm)] = []

  public init() {}

  /// Ends the sleep at this time, unless it ends earlier.
  public mutating func end(by time: Instant?) {
    if let time, time < until ?? .distantFuture { until = time }
  }
}
