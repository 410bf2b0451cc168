import Budget
import Testing

/// With other tests, this suite proves the following. One tenant's payloads cannot take a node past its memory limit.
@Suite("Tenants' shares of the payloads in flight")
struct PayloadBudgetTests {
  /// A lone tenant's allowance is 10 MiB, and the budget 50 MiB.
  private func share(_ own: PayloadBytes, beside other: PayloadBytes = PayloadBytes())
    -> PayloadShare
  {
    var budget = PayloadBudget(limitBytes: 200 * mib)
    budget.replace(PayloadBytes(), with: own, of: "acme")
    budget.replace(PayloadBytes(), with: other, of: "globex")
    return budget.share(of: "acme")
  }

  @Test("No stage waits for an earlier one")
  func stages() {
    let full = share(PayloadBytes(arriving: 10 * mib, forwarded: 10 * mib))
    #expect(!full.admitsArrivals && !full.admitsRequest(mayForward: true))
    #expect(full.admitsRequest(mayForward: false) && full.admitsRead && !full.stopsReading)
  }

  @Test("Unread responses stop reads first, and requests later")
  func leaving() {
    let shares = [9, 10, 20].map { share(PayloadBytes(leaving: $0 * mib)) }
    #expect(shares.map(\.admitsRead) == [true, false, false])
    #expect(shares.map(\.admitsLightRead) == [true, true, false])
    #expect(shares.map { $0.admitsRequest(mayForward: false) } == [true, true, false])
    #expect(shares.map { $0.isHeldUp(by: PayloadBytes(leaving: 1)) } == [false, true, true])
    #expect(!shares[2].isHeldUp(by: PayloadBytes(arriving: 1)))
  }

  @Test(
    "Uncommitted entries slow their tenant, then pause it, and pause no other tenant but its callers"
  )
  func writing() {
    let loads = [10, 20, 26].map { PayloadBytes(writing: $0 * mib) }
    #expect(!share(loads[0]).admitsRequest(mayForward: false))
    #expect(loads.map { share($0).stopsReading } == [false, true, true])
    #expect(loads.map { share(PayloadBytes(), beside: $0).stopsReading } == [false, false, false])
    var budget = PayloadBudget(limitBytes: 200 * mib)
    budget.replace(PayloadBytes(), with: loads[0], of: "globex")
    #expect(budget.share(of: "acme", calling: "globex").stopsReading)
  }

  @Test("Beyond the budget the largest tenant loses streams, and another goes on")
  func overflow() {
    let large = PayloadBytes(arriving: 30 * mib, leaving: 30 * mib)
    let small = PayloadBytes(arriving: 100 << 10)
    #expect(share(large, beside: small).isOverflowing)
    let other = share(small, beside: large)
    #expect(
      !other.isOverflowing && other.admitsArrivals && other.admitsRead
        && other.admitsRequest(mayForward: true))
  }
}
