import NodeCore

/// Tells a disk that hangs from a slow one: a single commit lasts as long as publishes are held. Counts looks and not time, so
/// a process that was paused has no hung disk.
struct HangWatch {
  private var commit: UInt64?
  private var looks = 0

  var isHung: Bool { looks >= Limits.publishHoldSeconds }

  /// Takes the number of the commit under way, once a second.
  mutating func receive(commit next: UInt64?) {
    looks = next != nil && next == commit ? looks + 1 : 0
    commit = next
  }
}
