package import Base

/// The host's clocks, as read at the start of the turn.
package enum TurnClock {
  /// A host's monotonic clock may start at zero, which the core uses for "long ago". So the core's clock is a day ahead.
  private static let leadMilliseconds: Double = 86_400_000
  /// The year 2200, which leaves `Instant` room for any timeout.
  private static let latestMilliseconds: Double = 7.258e12

  /// SAFETY: one thread at a time enters the module.
  package private(set) nonisolated(unsafe) static var now = Now(monotonic: .zero, wall: .zero)

  /// Both times are in milliseconds. The monotonic clock never goes back.
  package static func set(monotonic: Double, wall: Double) {
    now.monotonic = max(now.monotonic, instant(monotonic + leadMilliseconds))
    now.wall = instant(wall)
  }

  /// Returns a reading of the host's monotonic clock at which this time has passed, in spite of rounding.
  package static func hostTime(after time: Instant) -> Double {
    Double(time.nanoseconds) / 1e6 - leadMilliseconds + 0.01
  }

  private static func instant(_ milliseconds: Double) -> Instant {
    Instant(nanoseconds: Int64(min(max(0, milliseconds), latestMilliseconds) * 1e6))
  }
}
