package import Base

/// So many events at once, and so many a second after that.
package struct Allowance {
  private var left: Int
  private let burst: Int
  private let perSecond: Int
  private var second: Int64 = 0
  package init(burst: Int, perSecond: Int) {
    left = burst
    self.burst = burst
    self.perSecond = perSecond
  }
  /// False when the allowance is used up.
  package mutating func take(_ now: Instant) -> Bool {
    let s = now.nanoseconds / 1_000_000_000
    if s != second {
      let passed = second == 0 ? 0 : Int(clamping: min(s - second, 3_600))
      left = min(burst, left + passed * perSecond)
      second = s
    }
    if left == 0 { return false }
    left -= 1
    return true
  }
}
