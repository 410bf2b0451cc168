public import Base

/// Bounds of the console.
public enum ConsoleLimits {
  /// Rows in a ranking of channels, readers or tenants, whose smaller entries are left out; also in a page of the catalogue.
  public static let rows = 20
  /// Events that a node remembers; the oldest are dropped.
  public static let events = 100
  /// Slots that change owner within this time after a like change add to its event.
  public static let eventMerge = Interval.seconds(30)
  /// Answers are reused for this long, so that many open pages cost as much as one a second.
  public static let reuse = Interval.seconds(1)
  /// Longest wait for other nodes; a later answer goes into the next overview.
  public static let timeout = Interval.milliseconds(400)
  /// Measurements older than this are discarded: no page was open meanwhile.
  public static let stale = Interval.seconds(10)
  /// Channels surveyed in one turn of a loop; the rest wait for the next turn.
  public static let channelsPerTurn = 2_048
  /// Requests that wait for one overview; further ones are refused with `unavailable`.
  public static let waiting = 256

  /// Queues in a node's report, and on the page.
  public static let queues = 200
  /// The places in the list of queues that are reserved for each of the seven kinds of problem.
  static let queuesOfProblem = 25
  /// Calls on a skill's page; older ones are found by a filter or by their id.
  public static let calls = 50
  /// Longest wait for the figures of a search's results; a row is shown without later ones.
  public static let searchTimeout = Interval.seconds(1)
  /// Code points of a description in a search's result; the skill's page has the rest.
  static let excerptLength = 200
  /// A schema that indentation would make larger than this is shown as it was written.
  static let schemaBytes = 512 << 10
}
