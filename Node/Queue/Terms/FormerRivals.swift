import Base

/// The digests of terms that have recently run beside newer terms.
///
/// A replica that starts with such terms may be an old one that has only restarted, so its terms count as a rollback.
struct FormerRivals {
  /// Ten minutes are twice the longest time for which Kubernetes delays a container's restart by default.
  private static let memoryTicks = 600_000 / Limits.queueTickMilliseconds
  private static let capacity = 16

  /// The oldest entry is first, and no digest occurs twice.
  private var entries: [(digest: [UInt8], lastTick: Int64)] = []
  private var ticks: Int64 = 0

  var digests: [[UInt8]] { entries.map(\.digest) }

  mutating func remember(_ digest: [UInt8]) {
    entries.removeAll { $0.digest == digest }
    entries.append((digest, ticks + Self.memoryTicks))
    if entries.count > Self.capacity { entries.removeFirst() }
  }

  /// Returns whether a digest has been forgotten.
  mutating func tick() -> Bool {
    ticks += 1
    guard let oldest = entries.first, oldest.lastTick < ticks else { return false }
    entries.removeFirst()
    return true
  }
}
