import Base

/// Bounds the bytes that changes of terms add to the log. Each entry repeats the listing that holds, so a small request of
/// one worker can cost the large listing of another. Beyond the budget, a change of terms waits for about a second, and a
/// worker that brings a new key gets `unavailable`.
struct TermsBudget {
  /// A token bucket: a dozen of the largest entries at once, and then about one a second.
  private static let burstBytes = 4 << 20
  private static let bytesPerTick = (320 << 10) * Int(Limits.queueTickMilliseconds) / 1_000

  private var bytes = burstBytes

  var isSpent: Bool { bytes <= 0 }
  var isFull: Bool { bytes == Self.burstBytes }

  mutating func spend(bytes count: Int) { bytes -= count }

  mutating func tick() { bytes = min(bytes + Self.bytesPerTick, Self.burstBytes) }
}
