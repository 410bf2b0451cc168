import Base
import Testing
import Token

@testable import Accounts

@Suite("Requests about tenants of other nodes") struct TokenWaitTests {
  @Test("Asks as many nodes as it takes, and waits for none of them after ten seconds")
  func bounded() {
    var now = Instant(nanoseconds: 5)
    let wait = TokenWait(from: now)
    var asked = 0
    // The asked nodes never answer.
    while let timeout = wait.timeout(.account(org: "acme"), at: now) {
      asked += 1
      now = now + timeout
    }
    #expect(asked == 2 && now == Instant(nanoseconds: 5) + .seconds(10))
    #expect(wait.timeout(.account(org: "acme"), at: now + .seconds(1)) == nil)
  }

  @Test("What is left is all that the last one gets")
  func rest() {
    let now = Instant(nanoseconds: 5)
    let wait = TokenWait(from: now)
    #expect(
      wait.timeout(.account(org: "acme"), at: now + .milliseconds(9_300)) == .milliseconds(700))
  }
}
