import Base

/// The bounds of a caller's use of lanes.
enum CallerLimits {
  /// Bytes of a request that stay in memory while a lane has the call. A larger request cannot move, and waits for its lane.
  static let retainedBytes = 8 << 20
  /// Submissions of one call to lanes; the next goes to the main queue.
  static let lanesOfCall = 4
  /// Lanes of one skill that a caller uses at a time; calls for another one go to the main queue.
  static let lanes = 64
  /// New calls wait so long for a silent lane, and then use the main queue.
  static let silence = Interval.seconds(3)
  /// An answer or a use counts as recent for so long. It is less than `silence`, so a queue that replaces a silent lane has
  /// answered after that lane fell silent.
  static let recent = Interval.seconds(2)
  /// The pause between two renewals of the caller's lease.
  static let renewal = Interval.seconds(1)
  /// A lane that has refused the caller is left alone for so long.
  static let refusalPause = Interval.seconds(5)
  /// A stream without calls is closed after so long.
  static let unusedStream = Interval.minutes(1)
  /// A lane honours a fence for so long, or for the long lease of a large transfer. It is part of the protocol.
  static let fenceMilliseconds: UInt64 = 6_000
  /// Once the last repeated fence is so old, a new one is repeated at once.
  static let staleFence = Interval.seconds(2)
  /// The most calls that a renewal names as waiting for a skill's first worker. Later ones wait unseen.
  static let unsentCalls = 16
}
