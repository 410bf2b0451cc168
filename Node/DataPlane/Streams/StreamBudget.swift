package import NodeCore

/// Stream opens per key on one loop: a token bucket each. Only opens are limited; a stream that is open
/// is never broken by policy.
package struct StreamBudget {
  /// Streams to queues have a budget of their own, so many times as large: each skill has a stream, and after a restart or a
  /// failover all must return within a lease.
  static let queueFactor = 32

  private struct Bucket {
    var left: Double
    var at: Instant
  }
  /// So many opens cost one token. A worker has a stream to each lane of a skill, beside the one to its main queue.
  var scale = 1
  private let perSecond: Double
  private let burst: Double
  private var buckets: [RecordID: Bucket] = [:]

  init(perSecond: Int, burst: Int) {
    self.perSecond = Double(perSecond)
    self.burst = Double(burst)
  }

  /// False when this key has opened too many streams lately. Costs one look-up.
  package mutating func take(_ key: RecordID, at now: Instant) -> Bool {
    if buckets.count >= NodeLimits.streamBuckets { forgetIdle(now) }
    var bucket = buckets[key] ?? Bucket(left: burst, at: now)
    let seconds = Double((now - bucket.at).nanoseconds) / 1e9
    bucket.left = min(burst, bucket.left + max(0, seconds) * perSecond)
    bucket.at = now
    let cost = 1 / Double(scale)
    let granted = bucket.left >= cost
    if granted { bucket.left -= cost }
    buckets[key] = bucket
    return granted
  }

  /// Forgets full buckets: a key without a bucket gets a full one.
  private mutating func forgetIdle(_ now: Instant) {
    buckets = buckets.filter { _, bucket in
      bucket.left + Double((now - bucket.at).nanoseconds) / 1e9 * perSecond < burst
    }
    if buckets.count >= NodeLimits.streamBuckets { buckets.removeAll() }
  }
}
