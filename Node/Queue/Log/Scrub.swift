import Base

/// Decides when compaction moves all entries in use, so that the log can be trimmed past those of erased calls.
///
/// One pass serves all erasures before it. The pause between passes grows with the queue, so that a caller that erases all the
/// time costs about 1 MiB of writes a second.
///
/// A pass writes at most 32 MiB a second. The pause is a second for each MiB in the queue, at least 5 s and at most an hour,
/// and a pass waits while the disk is short of space or the tenant is suspended. The store frees the bytes only when it reuses
/// a segment or rewrites a file, for which there is no time limit.
struct Scrub {
  private static let pauseSeconds: ClosedRange<Int> = 5...3_600

  /// An erasure waits for the next pass.
  private var isRequested: Bool = false
  /// The next pass begins when the log is committed up to this sequence.
  private var awaitedCommit: UInt64?
  /// The pass under way removes the entries before this sequence; 0: there is no pass.
  private(set) var horizon: UInt64 = 0
  private var pausesUntil: Instant = .zero

  var isPending: Bool { isRequested || awaitedCommit != nil || horizon != 0 }

  mutating func request() { isRequested = true }

  /// Takes the flag of a stored configuration. A new owner begins an unfinished pass again.
  mutating func replay(isPending: Bool) { isRequested = isPending }

  mutating func review(_ table: CallTable, at now: Instant) {
    if horizon != 0 {
      guard table.log.start.sequence >= horizon else { return }
      horizon = 0
      let seconds: Int = max(table.usedBytes >> 20, Self.pauseSeconds.lowerBound)
      pausesUntil = now + .seconds(Int64(min(seconds, Self.pauseSeconds.upperBound)))
    }
    // A checkpoint under way may yet write an erased call's former row.
    if isRequested, awaitedCommit == nil, now >= pausesUntil, table.checkpoint == nil {
      isRequested = false
      awaitedCommit = table.log.next
    }
    guard let end = awaitedCommit, table.log.committed >= end else { return }
    awaitedCommit = nil
    // The host trims whole records, and a commit ends with a record.
    horizon = table.log.committed
  }
}
