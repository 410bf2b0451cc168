/// Spreads a congestion window over a round trip (RFC 9002 section 7.7): a token bucket for the loop's timers, whose resolution
/// is a millisecond. Times are nanoseconds.
///
/// The rate follows the shortest round trip. ngtcp2's own pacing takes the smoothed one, which includes the time that a busy peer
/// needs, and then holds packets back long after that peer is idle.
struct Pacer {
  /// The longest time whose bytes leave at once.
  private static let step: UInt64 = 2_000_000
  /// The bytes of one full system call.
  private static let leastBurst = 64_000.0

  private var credit = Pacer.leastBurst
  private var bytesPerNanosecond = 0.0
  private var refilledAt: UInt64 = 0

  var hasCredit: Bool { credit > 0 }
  /// The time at which there is credit again; `.max` while there is some.
  var due: UInt64 { hasCredit ? .max : refilledAt + UInt64(-credit / bytesPerNanosecond) + 1 }

  /// `roundTrip`: `.max` before the first sample. Such a path is not paced, nor one that is too short for the timers.
  mutating func refill(window: UInt64, roundTrip: UInt64, at now: UInt64) {
    defer { refilledAt = now }
    guard roundTrip >= Self.step, roundTrip != .max else { return credit = .infinity }
    bytesPerNanosecond = 1.25 * Double(window) / Double(roundTrip)
    let most = max(Self.leastBurst, bytesPerNanosecond * Double(Self.step))
    credit = min(most, credit + bytesPerNanosecond * Double(now - refilledAt))
  }

  mutating func spend(_ bytes: Int) { credit -= Double(bytes) }
}
