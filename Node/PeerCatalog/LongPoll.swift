public import Base

/// Decides when a request for one peer's feed waits for a change, and for how long. `HeldPolls` is the peer's side.
///
/// A *plain poll* fetches the peer's card and then its feed, and does not wait. It comes first, and again after anything unusual,
/// so a long poll that fails says nothing about the peer. Times are monotonic.
///
/// A change usually reaches the peer at once, and within 5 s if a connection has died. If a poll dies in silence while the peer
/// cannot reach this cluster, the change, which may be a revocation, takes up to 35 s.
public struct LongPoll: Sendable {
  /// Proxies commonly close a connection that is idle for 30 or 60 s, and the peer may answer a second late.
  public static let longestSeconds: Int = 25
  /// A shortened wait is doubled again after this time, as its cause may have been a restart.
  static let regrowth: Interval = .minutes(10)
  /// Requests are limited to one in each period, the rate of plain polls, with bursts for the answers to one command.
  static let period: Interval = .seconds(1)
  static let burst: Int64 = 4

  public struct Request: Equatable, Sendable {
    /// When to send it. No two requests have the same.
    public let start: Instant
    public let seconds: Int
  }

  /// The request whose answer counts; nil: plain polls are due.
  public private(set) var current: Request?
  private var seconds: Int = longestSeconds
  /// When `seconds` last changed.
  private var adjustedAt: Instant = .zero
  /// When a whole burst is allowed again (GCRA's theoretical arrival time).
  private var fullAt: Instant = .zero
  private var lastStart: Instant = .zero

  public init() {}

  /// Abandons the current request.
  public mutating func beginPlainPoll() { current = nil }

  /// Follows an answer by which the peer offers to hold the next request. Its cursors fetch whatever has changed since.
  public mutating func begin(at now: Instant) -> Request? {
    if seconds < Self.longestSeconds, now - adjustedAt >= Self.regrowth {
      seconds = min(2 * seconds + 1, Self.longestSeconds)
      adjustedAt = now
    }
    let allowed: Instant =
      fullAt + Interval(nanoseconds: (1 - Self.burst) * Self.period.nanoseconds)
    lastStart = max(now, allowed, lastStart + Interval(nanoseconds: 1))
    fullAt = max(fullAt, now) + Self.period
    current = Request(start: lastStart, seconds: seconds)
    return current
  }

  /// Returns false for an abandoned request. `isCut`: neither an answer nor a refusal of the peer has come.
  public mutating func end(_ request: Request, isCut: Bool, at now: Instant) -> Bool {
    guard request == current else { return false }
    current = nil
    // A request that fails at once has not met a proxy's idle timeout.
    if isCut, now - request.start >= Self.period {
      seconds = max(seconds / 2, 1)
      adjustedAt = now
    }
    return true
  }
}
