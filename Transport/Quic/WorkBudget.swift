internal import Base

/// Rations a loop's time for work that strangers can cause. An idle loop gives all of its time. Other work reduces the share
/// by `reserve` times its own share, down to `leastShare`.
struct WorkBudget {
  private static let reserve = 3.0
  /// The time over which the loop's other work is averaged.
  private static let window = Interval.milliseconds(20)
  /// After so long without rationed work the load is unknown, and the loop counts as busy for one window.
  private static let staleness = Interval.milliseconds(500)
  /// Unused time that is saved up, so that a few clients never wait.
  private static let mostCredit = Interval.milliseconds(2)

  private let leastShare: Double
  private var share = 1.0
  private var credit = WorkBudget.mostCredit.nanoseconds
  private var updated = Instant.zero
  private var windowStart = (time: Instant.zero, otherWork: Interval(nanoseconds: 0))

  init(leastShare: Double) { self.leastShare = leastShare }

  /// Adds the credit earned up to `now`. `otherWork`: the loop's working time so far, without rationed work.
  mutating func advance(to now: Instant, otherWork: Interval) {
    let passed = now - windowStart.time
    if passed >= Self.window {
      let worked = otherWork.nanoseconds - windowStart.otherWork.nanoseconds
      let load = passed > Self.staleness ? 1 : Double(max(0, worked)) / Double(passed.nanoseconds)
      share = max(leastShare, 1 - Self.reserve * load)
      windowStart = (now, otherWork)
    }
    let earned = Int64(Double((now - updated).nanoseconds) * share)
    credit = min(Self.mostCredit.nanoseconds, credit + earned)
    updated = now
  }

  mutating func spend(_ time: Interval) { credit -= time.nanoseconds }

  /// The time until work may go on; zero: at once.
  var pause: Interval { Interval(nanoseconds: credit >= 0 ? 0 : Int64(Double(-credit) / share)) }
}
