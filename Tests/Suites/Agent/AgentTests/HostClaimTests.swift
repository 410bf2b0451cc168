import Base
import Testing

@testable import CallClient

@Suite("Claims in a host's table", .timeLimit(.minutes(1)))
struct HostClaimTests {
  @Test(
    "A claim that the host has not reported yet counts as begun", arguments: [true, false],
    [true, false])
  func unreported(isClaimed: Bool, isLost: Bool) {
    let host = ScriptedHost()
    let claim = LeaseClaim(1, in: QueueName("acme/a")!, deadline: .distantFuture, on: host)
    defer { claim.close() }
    if isClaimed { host.claimed.insert(claim.handle) }
    if isLost { claim.lose() }
    #expect(claim.withdraw() == !isClaimed)
    #expect((claim.begunAt != nil) == isClaimed)
    #expect(!claim.begin())
  }
}
