import Base

/// Measures the rate of a link while parcels wait for it. An outage or a short burst gives no rate.
struct LinkRate: Sendable {
  /// A measurement lasts this long, and ends without a result at a `gap` between answers.
  private static let duration: Interval = .seconds(3)
  private static let gap: Interval = .milliseconds(1_500)
  private static let memory: Interval = .seconds(60)

  private var current: (start: Instant, last: Instant, bytes: Int)?
  private var result: (at: Instant, bytesPerSecond: Int)?

  func bytesPerSecond(at now: Instant) -> Int? {
    result.flatMap { now - $0.at < Self.memory ? $0.bytesPerSecond : nil }
  }

  /// `isFull`: further bytes wait for the window.
  mutating func receiveAnswer(bytes: Int, isFull: Bool, at now: Instant) {
    guard isFull else { return current = nil }
    guard let (start, last, before) = current, now - last < Self.gap else {
      return current = (now, now, 0)
    }
    current = (start, now, before + bytes)
    guard now - start >= Self.duration else { return }
    result = (now, (before + bytes) * 1_000 / Int((now - start).nanoseconds / 1_000_000))
    current = (now, now, 0)
  }
}
