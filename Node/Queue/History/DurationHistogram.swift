import Activity
import AdminMessages

/// Counts durations in fixed buckets, without allocating.
public struct DurationHistogram: Sendable, Equatable {
  /// The inclusive upper bounds of all buckets but the last.
  public static let boundsMilliseconds: [Int64] = AdminDurations.boundsMilliseconds

  private var buckets = SIMD16<Int>()
  public private(set) var sumMicroseconds: Int64 = 0

  public init() {}

  /// One more than there are bounds; not cumulative.
  public var counts: [Int] { buckets.indices.map { buckets[$0] } }
  public var count: Int { buckets.wrappedSum() }

  public mutating func add(microseconds: Int64) {
    let bounds = Self.boundsMilliseconds
    buckets[bounds.firstIndex { microseconds <= $0 * 1_000 } ?? bounds.count] += 1
    sumMicroseconds &+= microseconds
  }

  public static func += (sum: inout Self, more: Self) {
    sum.buckets &+= more.buckets
    sum.sumMicroseconds &+= more.sumMicroseconds
  }

  static func -= (rest: inout Self, part: Self) {
    rest.buckets &-= part.buckets
    rest.sumMicroseconds &-= part.sumMicroseconds
  }

  var message: AdminDurations {
    AdminDurations(
      counts: count == 0 ? [] : counts.map { UInt64($0) }, sumUs: UInt64(clamping: sumMicroseconds))
  }
}
