public import Base

/// Bounds of the console.
public enum ConsoleLimits {
  /// Rows in a ranking of channels, readers or tenants; smaller entries are left out.
  public static let rows = 20
  /// Events that a node remembers; the oldest are dropped.
  public static let events = 100
  /// Slots that change owner within this time after a like change add to its event.
  public static let eventMerge = Interval.seconds(30)
  /// Answers are reused for this long, so that many open pages cost as much as one a second.
  public static let reuse = Interval.seconds(1)
  /// Longest wait for other nodes; a later answer goes into the next overview.
  public static let patience = Interval.milliseconds(400)
  /// Measurements older than this are discarded: no page was open meanwhile.
  public static let stale = Interval.seconds(10)
  /// Channels surveyed in one turn of a loop; the rest wait for the next turn.
  public static let channelsPerTurn = 2_048
  /// Requests that wait for one overview; further ones are refused with `unavailable`.
  public static let waiting = 256

  /// Queues in a node's report, and on the page.
  public static let queues = 200
}
