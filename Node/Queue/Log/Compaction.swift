import Base

/// Decides which old entries are written again, so that the log can be trimmed past them. A round begins once a second.
struct Compaction {
  /// Bytes that a round writes while the disk has space.
  private static let roundBytes = 32 << 20
  /// Bytes of checkpoints and keys that the move of a paged call leaves behind. They must not cause the next move.
  private static let supplementBytes = 256

  var calls = RewrittenCalls()
  var scrub: Scrub = Scrub()
  /// The round concerns the entries before this sequence; nil: the round is over.
  private(set) var horizon: UInt64?
  var movedBytes = 0
  /// The end of the log after a round that has found nothing to do.
  var restingEnd: UInt64?

  mutating func beginRound(before sequence: UInt64) {
    horizon = sequence
    movedBytes = 0
    restingEnd = nil
  }

  mutating func endRound(_ log: QueueLog) {
    horizon = nil
    if movedBytes == 0 { restingEnd = log.committed }
  }

  func isRoundSpent(_ space: DiskSpace) -> Bool {
    movedBytes >= (space == .enough ? Self.roundBytes : Limits.queueCallWindow)
  }

  /// The first of the oldest calls, as far as they should move.
  func worthMoving(among oldest: [Call], in table: CallTable, _ space: DiskSpace) -> [Call] {
    var planned = self
    return oldest.prefix { call in
      defer { planned.movedBytes += call.entryBytes }
      return planned.isWorthMoving(call.entryBytes, from: call.floor, in: table, space)
    }
  }

  /// Whether the oldest entries in use should move: when over half of the log behind them is unused. On a full disk a ninth is
  /// enough for a small entry, and for the configuration in front of a backlog.
  func isWorthMoving(
    _ bytes: Int, from floor: LogPlace, in table: CallTable, _ space: DiskSpace,
    isConfig: Bool = false
  ) -> Bool {
    guard floor.sequence < horizon ?? 0 else { return false }
    if floor.sequence < scrub.horizon, space == .enough { return true }
    let used = table.usedBytes
    let unused = table.log.end.offset - floor.offset - used
    // Moving a configuration with a large listing must free more than it writes.
    let isUrgent =
      space != .enough && movedBytes < DiskSpace.urgentMoveBytes
      && bytes <= max(Limits.queueSlackBytes, isConfig ? unused : 0)
    let urgentLimit = used / 8 + (isConfig ? 0 : table.pages.callCount * Self.supplementBytes)
    return unused > (isUrgent ? min(urgentLimit, used) : used) + Limits.queueSlackBytes
  }
}
