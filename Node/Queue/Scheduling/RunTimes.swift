import Base

/// How long a skill's calls run, and so whether a waiting call still has the time to finish.
///
/// Each caller has its own estimate, so that one caller's slow batch does not make another's quick calls look hopeless.
struct RunTimes {
  /// A mean and a mean deviation in nanoseconds, smoothed as TCP's round-trip time is (RFC 6298).
  private struct Estimate {
    private(set) var mean: Int64
    private var deviation: Int64

    init(_ first: Interval) {
      mean = first.nanoseconds
      deviation = first.nanoseconds / 4
    }

    mutating func add(_ sample: Interval) {
      deviation += (abs(sample.nanoseconds - mean) - deviation) / 8
      mean += (sample.nanoseconds - mean) / 8
    }

    /// Nearly all calls take longer than `short`. They finish within `long`, with the way to the worker and back.
    var short: Int64 { mean - 3 * deviation }
    var long: Int64 { mean + mean / 8 + 3 * deviation + 100_000_000 }
  }

  /// Callers with an estimate in one period; further ones use the skill's.
  private static let mostCallers = 256

  private var ofSkill: Estimate?
  /// By caller. A caller whose calls no longer start gets no new samples, so its estimate has to expire.
  private var recent: [UInt64: Estimate] = [:]
  private var earlier: [UInt64: Estimate] = [:]
  private var periodEndsAt = Instant.zero

  var mean: Interval? { ofSkill.map { Interval(nanoseconds: $0.mean) } }

  mutating func add(_ time: Interval, of caller: UInt64, at now: Instant) {
    ofSkill = ofSkill ?? Estimate(time)
    ofSkill?.add(time)
    if now >= periodEndsAt {
      earlier = exchange(&recent, with: [:])
      periodEndsAt = now + max(.seconds(30), Interval(nanoseconds: ofSkill?.long ?? 0))
    }
    let known: Estimate? = recent[caller]
    guard known != nil || recent.count < Self.mostCallers else { return }
    var estimate: Estimate = known ?? earlier[caller] ?? Estimate(time)
    estimate.add(time)
    recent[caller] = estimate
  }

  /// Takes a run that its deadline has ended. That run says nothing unless it was longer than usual.
  mutating func add(cutOff time: Interval, of caller: UInt64, at now: Instant) {
    guard time.nanoseconds > (estimate(of: caller) ?? ofSkill)?.mean ?? 0 else { return }
    add(Interval(nanoseconds: time.nanoseconds / 2 * 3), of: caller, at: now)
  }

  /// Whether a call is unlikely to finish. A caller has chosen `timeout` for its call, so a fresh call is late only if that
  /// caller's own calls have always taken longer.
  func isLate(left: Interval, timeout: Interval, of caller: UInt64) -> Bool {
    guard let own = estimate(of: caller) else {
      return left.nanoseconds < min(ofSkill?.long ?? 0, timeout.nanoseconds / 4 * 3)
    }
    return left.nanoseconds < max(own.short, min(own.long, timeout.nanoseconds / 10 * 9))
  }

  private func estimate(of caller: UInt64) -> Estimate? { recent[caller] ?? earlier[caller] }
}
