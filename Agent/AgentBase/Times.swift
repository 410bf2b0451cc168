package import Base

extension Duration {
  package var wholeMilliseconds: Int64 { Int64(min(max(self / .milliseconds(1), 0), 1e15)) }
  /// At most 34 years, so that it can be added to any time.
  package var boundedInterval: Interval { .milliseconds(min(wholeMilliseconds, 1 << 40)) }
}

extension Now {
  /// The wall clock as certificates, queue keys and calls state it.
  package var wallSeconds: Int64 { max(0, (wall - .zero).wholeSeconds) }
  package var unixSeconds: UInt64 { UInt64(wallSeconds) }
}

extension Interval {
  package func scaled(by factor: Double) -> Interval {
    Interval(nanoseconds: Int64(Double(nanoseconds) * factor))
  }
}
