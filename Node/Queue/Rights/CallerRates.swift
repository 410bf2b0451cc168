import Base
import Rights

/// A token bucket for each rule with a rate. A bucket holds the calls of one second, and at least one.
///
/// A stored submission takes one token, and a repeated one takes none. Without a token, the call ends with `overloaded` and
/// the time until the next one. The buckets are not stored, so a new owner begins with full ones.
struct CallerRates {
  private struct Bucket {
    let rate: Double
    /// The tokens that were missing at `takenAt`.
    let taken: Double
    let takenAt: Instant

    func missing(at now: Instant) -> Double {
      max(taken - Double((now - takenAt).nanoseconds) / 1e9 * rate, 0)
    }
  }

  private var buckets: [AgentPattern: Bucket] = [:]

  var isEmpty: Bool { buckets.isEmpty }

  /// Returns the time until the rule admits another call; nil: it admits one now.
  func delay(under rule: PolicyTerms.Caller, at now: Instant) -> Interval? {
    guard let rate = rule.rate else { return nil }
    let excess: Double = missing(under: rule, at: now) + 1 - max(rate, 1)
    return excess > 1e-9 ? Interval(nanoseconds: max(Int64(excess / rate * 1e9), 1)) : nil
  }

  mutating func charge(_ rule: PolicyTerms.Caller, at now: Instant) {
    guard let rate = rule.rate else { return }
    buckets[rule.who] = Bucket(rate: rate, taken: missing(under: rule, at: now) + 1, takenAt: now)
  }

  mutating func dropFullBuckets(at now: Instant) {
    if !buckets.isEmpty { buckets = buckets.filter { $0.value.missing(at: now) > 0 } }
  }

  /// A new rate begins with a full bucket.
  private func missing(under rule: PolicyTerms.Caller, at now: Instant) -> Double {
    guard let bucket = buckets[rule.who], bucket.rate == rule.rate else { return 0 }
    return bucket.missing(at: now)
  }
}
