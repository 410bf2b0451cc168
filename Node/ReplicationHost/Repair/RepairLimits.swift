import NodeCore

/// Bounds of repair and scrub.
enum RepairLimits {
  /// Bytes a second that the scrub reads on average; it rests after each file.
  static let scrubBytesPerSecond = 16 << 20
  /// The first scrub begins so long after the start, or after `cluster.scrub_interval` if that is shorter.
  static let firstScrub = Interval.minutes(10)
  /// Bytes of head rows that are compared in one call, and the rest after each call.
  static let headPageBytes = 64 << 10
  static let headPageRest = Interval.milliseconds(100)
  /// Chains that differ are compared again after this time, and reported after so many comparisons in a row.
  static let recheck = Interval.seconds(30)
  static let comparisons = 3
  /// Differing chains remembered for each node; later scrubs find the others.
  static let differences = 256
  /// Bytes of the rows for one run: a run and the largest record. More are refused.
  static let rowBytes = 6 << 20
  /// Heads in one call. With more channels in a slot, only the checksum can prove rows of the slot's log.
  static let heads = 16_384
  /// A node whose rows have no proof is asked once more after this time.
  static let lag = Interval.milliseconds(30)
  /// Fetched bytes after which they are written to a file.
  static let batchBytes = 16 << 20
  /// The time between two looks for newly damaged files.
  static let poll = Interval.milliseconds(500)
  /// The pause after a failed repair doubles from the first time to the second.
  static let firstRetry = Interval.seconds(1)
  static let lastRetry = Interval.seconds(64)
  /// Reads that wait for repairs; more are refused as `unavailable`.
  static let waitingReads = 4_096
  /// A read is refused as `unavailable` when it has waited so long, or for so many repairs.
  static let readTimeout = Interval.seconds(10)
  static let repairsPerRead = 8
  /// `posthouse check` names so many items of a kind, and tells of a repair for so long.
  static let named = 4
  static let remembered = Interval.minutes(24 * 60)
}
