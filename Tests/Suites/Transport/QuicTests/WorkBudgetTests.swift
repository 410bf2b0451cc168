import Base
import Testing

@testable import Quic

@Suite("A loop's time for handshakes") struct WorkBudgetTests {
  /// Returns the share of ten seconds that endless work gets, beside other work that takes `load` of the time.
  private func share(beside load: Double) -> Double {
    var budget = WorkBudget(leastShare: 0.05)
    let step: Int64 = 500_000
    var steps = 0
    for number in Int64(1)...20_000 {
      let other = Interval(nanoseconds: Int64(Double(number * step) * load))
      budget.advance(to: Instant(nanoseconds: number * step), otherWork: other)
      if budget.pause.nanoseconds > 0 { continue }
      budget.spend(Interval(nanoseconds: step))
      steps += 1
    }
    return Double(steps) / 20_000
  }

  @Test("Other work reduces the share down to the least one") func shares() {
    #expect(share(beside: 0) > 0.99)
    #expect(abs(share(beside: 0.2) - 0.4) < 0.01)
    #expect(abs(share(beside: 0.9) - 0.05) < 0.01)
  }

  @Test("A quiet hour saves time for a few handshakes only") func savings() {
    var budget = WorkBudget(leastShare: 0.05)
    budget.advance(to: Instant.zero + .minutes(60), otherWork: Interval(nanoseconds: 0))
    budget.spend(.milliseconds(1))
    #expect(budget.pause.nanoseconds == 0)
    budget.spend(.milliseconds(5))
    #expect(budget.pause > .milliseconds(20))
  }
}
