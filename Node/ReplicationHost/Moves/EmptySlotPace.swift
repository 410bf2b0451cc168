import NodeCore

/// Decides when empty slots begin to move. No publish waits for them, but a thousand hand-overs at once keep every thread busy
/// that a publish needs. So they take only the time that is left: more of them begin while ticks are on time, fewer when late.
struct EmptySlotPace {
  private var perTick = Limits.moveEmptySlotsATick.lowerBound
  private var begun = 0
  /// The usual ticks that one tick stands for. Rarer ticks make larger batches, and do not lower the rate.
  var tickLength: Int = 1
  private var restUntil = Instant.zero

  func allowsOne(at now: Instant) -> Bool { begun < perTick * tickLength && now >= restUntil }

  mutating func noteBegun() { begun += 1 }

  /// Keeps empty slots back for a moment, as publishes wait for a slot in use.
  mutating func rest(at now: Instant) {
    restUntil = max(restUntil, now + .milliseconds(Limits.moveRestMilliseconds))
  }

  mutating func receiveTick(lateBy delay: Interval) {
    let bounds = Limits.moveEmptySlotsATick
    if delay > .milliseconds(Limits.moveLateMilliseconds) {
      perTick = max(perTick / 2, bounds.lowerBound)
    } else if begun >= perTick {
      perTick = min(perTick + 1, bounds.upperBound)
    }
    begun = 0
  }
}
