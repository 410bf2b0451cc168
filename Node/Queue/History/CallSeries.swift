import Activity
import AdminMessages
import Base

/// A queue's events by period. Periods follow the wall clock, so that those of several nodes can be added. An empty one takes
/// no memory.
struct CallSeries {
  /// The compact form of an `AdminQueuePoint`.
  struct Point {
    fileprivate let period: Int32
    var submitted: UInt32 = 0
    var finished: UInt32 = 0
    var errors: UInt32 = 0
    var unanswered: UInt32 = 0
    var retries: UInt32 = 0
    var lostLeases: UInt32 = 0
    var waits = Times()
    var runs = Times()
  }

  struct Times {
    fileprivate var sum: UInt64 = 0
    fileprivate var longest: UInt64 = 0
    fileprivate var count: UInt32 = 0

    mutating func add(microseconds: Int64) {
      count &+= 1
      sum &+= UInt64(microseconds)
      longest = max(longest, UInt64(microseconds))
    }
  }

  private static var periodNanoseconds: Int64 { AdminQueuePoint.seconds * 1_000_000_000 }

  /// Their periods rise.
  private var points: [Point] = []

  var isEmpty: Bool { points.isEmpty }

  mutating func count(at now: Now, _ change: (inout Point) -> Void) {
    let period = Self.period(at: now)
    if points.last?.period != period {
      // This also drops the periods that a step of the clock has put into the future.
      let shown = Self.periods(AdminQueuePoint.seriesLength, at: now)
      points.removeAll { !shown.contains($0.period) }
      if points.last?.period != period { points.append(Point(period: period)) }
    }
    change(&points[points.count - 1])
  }

  /// Frees the memory of a queue that has been idle for the whole series.
  mutating func expire(at now: Now) {
    guard let newest = points.last?.period else { return }
    if newest < Self.periods(AdminQueuePoint.seriesLength, at: now).lowerBound { points = [] }
  }

  /// When `expire` frees the memory, on the monotonic clock.
  func expiry(at now: Now) -> Instant? {
    guard let newest = points.last?.period else { return nil }
    let end: Int64 = (Int64(newest) + Int64(AdminQueuePoint.seriesLength)) * Self.periodNanoseconds
    return now.monotonic + (Instant(nanoseconds: end) - now.wall)
  }

  func messages(last length: Int = AdminQueuePoint.seriesLength, at now: Now) -> [AdminQueuePoint] {
    let shown = Self.periods(length, at: now)
    return points.filter { shown.contains($0.period) }.map(Self.message)
  }

  func recent(at now: Now) -> AdminQueuePoint {
    let length = AdminQueuePoint.recentLength
    let start = Self.message(of: Point(period: Self.periods(length, at: now).lowerBound))
    return messages(last: length, at: now).reduce(start) { $0.adding($1) }
  }

  private static func period(at now: Now) -> Int32 {
    Int32(now.wall.nanoseconds / periodNanoseconds)
  }

  private static func periods(_ length: Int, at now: Now) -> ClosedRange<Int32> {
    period(at: now) - Int32(length - 1)...period(at: now)
  }

  private static func message(of point: Point) -> AdminQueuePoint {
    AdminQueuePoint(
      startUnixNs: Int64(point.period) * periodNanoseconds, submitted: UInt64(point.submitted),
      finished: UInt64(point.finished), errors: UInt64(point.errors),
      unanswered: UInt64(point.unanswered), retries: UInt64(point.retries),
      lostLeases: UInt64(point.lostLeases), waits: UInt64(point.waits.count),
      waitSumUs: point.waits.sum, waitMaxUs: point.waits.longest, runs: UInt64(point.runs.count),
      runSumUs: point.runs.sum, runMaxUs: point.runs.longest)
  }
}
