import Base
import ChannelMessages

/// Keeps a queue's calls on time when the wall clock steps.
///
/// A running engine times calls by the monotonic clock, but the next engine has only the log and the wall clock. So after a
/// step forward, the stored times are moved forward too. They are never moved back, as the new clock may be the wrong one.
///
/// The calls that an earlier run has stored are different: the clock may have been wrong when they were loaded, and the step may
/// correct it. They follow a step back, and a step forward if the old clock was behind their creation.
struct ClockSteps {
  /// The first load of the queue in this run of the node. It outlasts the queue's unloading.
  struct FirstLoad {
    /// The entries before this sequence are from earlier runs.
    var end: UInt64 = 0
    let monotonicMilliseconds: Int64
    /// The clock's offset at the load, or after the step that has corrected it.
    var offset: Int64
    /// The latest creation of a call that the load has read.
    var newestUnixMs = Int64.min
  }

  /// Milliseconds by which the two clocks may drift apart before it counts as a step.
  private static let tolerance: Int64 = 1_000
  /// The wall clock's lead over the monotonic clock after the last step.
  private(set) var offset: Int64
  var first: FirstLoad

  init(at now: Now) {
    offset = now.clockOffset
    first = FirstLoad(monotonicMilliseconds: now.monotonicMilliseconds, offset: offset)
  }

  mutating func noteStored(_ row: QueueCall) {
    first.newestUnixMs = max(first.newestUnixMs, row.createdUnixMs)
  }

  /// Whether the clock of the load says that a stored call has yet to be created.
  func isBehindStoredCalls(at now: Now) -> Bool {
    now.monotonicMilliseconds + first.offset + 2 * Self.tolerance < first.newestUnixMs
  }

  /// Returns true once for each step.
  mutating func hasStepped(at now: Now) -> Bool {
    guard abs(now.clockOffset - offset) > Self.tolerance else { return false }
    offset = now.clockOffset
    if isBehindStoredCalls(at: now) { first.offset = offset }
    return true
  }

  /// Returns the right `clockOffset` of a call that this run has not written; nil: it has.
  func offset(of call: Call, at now: Now) -> Int64? {
    guard call.entry.sequence < first.end else { return nil }
    // Whichever clock is wrong, the call was created before the load.
    let least = call.row.createdUnixMs &- first.monotonicMilliseconds
    return max(min(first.offset, now.clockOffset), least)
  }
}

extension Call {
  /// Returns the corrected row, which the engine must write at once.
  func restamp(at now: Now) -> QueueCall {
    let step = now.unixMilliseconds - time(now)
    var next = row
    next.createdUnixMs += step
    next.untilUnixMs += step
    if row.notBeforeUnixMs != 0 { next.notBeforeUnixMs += step }
    if row.failedUnixMs != 0 { next.failedUnixMs += step }
    for index in next.receipts.indices { next.receipts[index].untilUnixMs += step }
    clockOffset = now.clockOffset
    return next
  }
}

extension QueueEngine {
  func followClock(_ call: Call, at now: Now) {
    if let offset = clock.offset(of: call, at: now), offset != call.clockOffset {
      call.clockOffset = offset
      reschedule(call, at: now)
    }
    guard call.time(now) + Self.pageClockTolerance < now.unixMilliseconds else { return }
    write(QueueEntry(call: call.restamp(at: now)), at: now)
    lines.update(call)
  }
}
