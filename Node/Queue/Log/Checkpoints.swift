import Base

/// Decides when a queue writes a checkpoint, and how far the newest one lets the log be trimmed.
///
/// The *floor* is the oldest entry that a checkpoint refers to, and the log is trimmed no further. A short log needs no
/// checkpoint (`PagingSizes.tailBytes`).
struct Checkpoints {
  /// A load from the checkpoint replays the entries from `start` on, and refers to those from `floor` on.
  struct Span {
    let floor: LogPlace
    let start: LogPlace
  }

  /// The time to replay an entry and to read a page, as the number of bytes that take as long to read.
  private static let entryCost = 384
  private static let pageCost = 16 << 10

  /// nil: a load replays the whole log.
  var newest: Span?
  /// The pages that were read since `newest`. A replay may have to read them again.
  var pageReads = 0

  /// Returns whether to write a checkpoint: to shorten the next load, or because the newest one holds back much of the log.
  /// `scrubbed`: the entries before this sequence have to leave the log.
  mutating func review(_ table: CallTable, _ sizes: PagingSizes, scrubbed: UInt64) -> Bool {
    let size = table.checkpointBytes
    let longest = max(sizes.tailBytes, sizes.checkpointRatio * size)
    if newest == nil, cost(from: table.log.start, in: table.log) < longest { return false }
    guard let floor = table.floor else { return false }
    if cost(from: floor, in: table.log) < sizes.tailBytes {
      newest = nil
      pageReads = 0
      return false
    }
    guard let newest else { return cost(from: floor, in: table.log) >= longest }
    if newest.floor.sequence < scrubbed, floor.sequence >= scrubbed { return true }
    let heldBack = floor.offset - newest.floor.offset
    return cost(from: newest.start, in: table.log) >= longest
      || heldBack > Limits.queueSlackBytes + 2 * sizes.checkpointRatio * size
  }

  private func cost(from start: LogPlace, in log: QueueLog) -> Int {
    // A lost disk leaves a gap of very many sequences.
    let entries = Int(min(log.next - start.sequence, UInt64(UInt32.max)))
    return log.end.offset - start.offset + entries * Self.entryCost
      + min(pageReads, entries) * Self.pageCost
  }
}
