import Base
import ChannelMessages

/// Corrects the times in the log after the wall clock has stepped forward.
///
/// A running engine times calls by the monotonic clock, but the next engine has only the log and the wall clock. A step back
/// needs no correction, as it ends no call early.
struct ClockSteps {
  /// Milliseconds by which the two clocks may drift apart before it counts as a step.
  private static let tolerance: Int64 = 1_000
  /// The wall clock's least lead over the monotonic clock since the last step forward.
  private var offset: Int64
  private var outdated: [Call] = []

  init(at now: Now) { offset = now.clockOffset }

  var isAtRest: Bool { outdated.isEmpty }

  /// Returns the next corrected rows, which the engine must write at once.
  mutating func restamp(_ table: CallTable, at now: Now) -> [QueueCall] {
    offset = min(offset, now.clockOffset)
    if now.clockOffset - offset > Self.tolerance {
      offset = now.clockOffset
      outdated = table.calls.values.sorted()
    }
    var rows: [QueueCall] = []
    while rows.count < Limits.queueRestampCalls, let call = outdated.popLast() {
      let step = now.unixMilliseconds - call.time(now)
      guard step > 0, call.row.state != .gone else { continue }
      var row = call.row
      row.createdUnixMs += step
      row.untilUnixMs += step
      if row.notBeforeUnixMs != 0 { row.notBeforeUnixMs += step }
      if row.failedUnixMs != 0 { row.failedUnixMs += step }
      call.clockOffset = now.clockOffset
      rows.append(row)
    }
    return rows
  }
}
