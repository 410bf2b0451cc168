import Base
import Loop
import Testing

@testable import DataPlane
@testable import PeerRpc

@Suite("Deadlines and figures of a slow link") struct SlowLinkTests {
  @Test(
    "A call ends after its timeout, or at the first later check without progress",
    arguments: [[0, 0], [500_000, 500_100], [10_000, 20_000, 30_000, 30_000]])
  func deadline(counts: [Int]) {
    var deadline = CallDeadline(timeout: .seconds(2))
    let verdicts = counts.map { deadline.hasPassed(movedBytes: $0) }
    #expect(verdicts.firstIndex(of: true) == counts.count - 1 && deadline.pause == .seconds(1))
  }

  @Test("A link's rate is forgotten within two minutes") func recent() {
    var total = FlowCounts()
    total.saturatedTime = .seconds(4)
    total.saturatedBytes = 1_200_000
    var flow = RecentFlow()
    let rates = (Int64(0)...2).map {
      flow.receive(total: total, at: Instant.zero + .minutes($0))
      return flow.limitedBytesPerSecond
    }
    #expect(rates == [300_000, 300_000, 0])
  }
}
