import Base

/// Measures how many bytes may be on their way to a follower before they delay a small write behind them.
///
/// An answer shows the link's rate: the bytes that were in flight, divided by the time that they took. The window is what
/// that rate carries in a round trip and the tolerated delay. It spans the whole path, with the buffers of routers and proxies.
struct LinkWindow: Sendable {
  /// The upper bound is twice what the ordered stream can have in flight.
  static let bounds: ClosedRange<Int> = (64 << 10)...(16 << 20)
  /// The tolerated delay, unless the round trip is longer.
  private static let delay: Interval = .milliseconds(200)
  /// A busy disk or processor rarely delays an answer for this long.
  private static let overdue: Interval = .seconds(1)
  private static let nearRoundTrip: Interval = .milliseconds(10)
  /// The time for which a far link's rate is trusted.
  private static let period: Interval = .seconds(5)
  /// The periods in a row under the least window after which a longer round trip is taken for that of a new route.
  private static let routePeriods: Int = 12

  var isInOtherRegion: Bool = false
  private(set) var bytes: Int = Self.bounds.lowerBound
  /// The shortest answer time. It does not rise with the delay that the window itself causes.
  private(set) var roundTrip = Interval(nanoseconds: 0)
  private var periodEnd: Instant = .zero
  private var periodRoundTrip: Interval?
  /// The largest window that an answer of this period supports; nil: the link was idle.
  private var provenBytes: Int?
  private var narrowPeriods: Int = 0

  var isNear: Bool { !isInOtherRegion && roundTrip < Self.nearRoundTrip }
  /// Whether the link is so fast that no write needs to pass another.
  var isAmple: Bool { isNear && bytes >= Self.bounds.upperBound / 2 }

  /// `load`: the bytes of the request, and of those in flight before it. `isOfDisk`: the time includes the follower's write.
  mutating func receiveAnswer(after time: Interval, load: Int, isOfDisk: Bool, at now: Instant) {
    if now >= periodEnd { beginPeriod(with: time, at: now) }
    periodRoundTrip = min(periodRoundTrip ?? time, time)
    roundTrip = min(roundTrip, time)
    // The time of a few bytes says nothing about the rate.
    guard load >= Self.bounds.lowerBound / 2 else { return }
    let rate: Int = load * 1_000_000 / max(Int(time.nanoseconds / 1_000), 100)
    let tolerated: Int64 = roundTrip.nanoseconds + max(roundTrip, Self.delay).nanoseconds
    // A token bucket lets a burst pass faster than the link's rate, so a far link proves its window step by step.
    let carried: Int = min(rate / 1_000 * Int(tolerated / 1_000_000), isNear ? .max : 4 * load)
    let target: Int = min(max(carried, Self.bounds.lowerBound), Self.bounds.upperBound)
    provenBytes = max(provenBytes ?? 0, target)
    if time.nanoseconds <= tolerated {
      bytes = max(bytes, target)
    } else if !isNear || !isOfDisk || time > Self.overdue {
      bytes = min(bytes, target)
    }
  }

  private mutating func beginPeriod(with time: Interval, at now: Instant) {
    periodEnd = now + Self.period
    narrowPeriods = provenBytes == Self.bounds.lowerBound ? narrowPeriods + 1 : 0
    if provenBytes == nil || narrowPeriods >= Self.routePeriods {
      roundTrip = min(periodRoundTrip ?? time, time)
    }
    if !isNear { bytes = min(bytes, provenBytes ?? Self.bounds.lowerBound) }
    periodRoundTrip = nil
    provenBytes = nil
  }

  /// Takes note of a request that is still arriving after this time.
  mutating func receiveProgress(after time: Interval) {
    if time.nanoseconds > Self.overdue.nanoseconds + 2 * roundTrip.nanoseconds {
      bytes = Self.bounds.lowerBound
    }
  }
}
