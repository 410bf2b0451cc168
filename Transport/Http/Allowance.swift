internal import Base

/// So many events at once, and so many a second after that.
struct Allowance {
  private var left: Int
  private let burst: Int
  private let perSecond: Int
  private var second: Int64 = 0
  init(burst: Int, perSecond: Int) {
    left = burst
    self.burst = burst
    self.perSecond = perSecond
  }
  /// False when the allowance is used up.
  mutating func take(_ now: Instant) -> Bool {
    let s = now.nanoseconds / 1_000_000_000
    if s != second {
      let passed = second == 0 ? 0 : Int(min(s - second, 3_600))
      left = min(burst, left + passed * perSecond)
      second = s
    }
    left -= 1
    return left >= 0
  }
}
