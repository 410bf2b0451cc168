import NodeCore
import Testing

@Suite("The lease that outlasts a failover") struct FailoverTimesTests {
  private func lease(
    _ profile: NodeSettings.Profile = .wan, after milliseconds: Int64 = 4_000,
    in regions: [String] = ["eu", "us", "ap"]
  ) -> UInt32 {
    let nodes = regions.enumerated().map {
      RingNode(id: NodeID(UInt64($0 + 1)), name: "n\($0)", region: $1)
    }
    return FailoverTimes(profile: profile, failoverAfter: .milliseconds(milliseconds))
      .leaseMilliseconds(among: nodes)
  }

  @Test("follows the profile and cluster.failover_after, up to the longest lease")
  func length() {
    #expect(lease() == 20_000)
    #expect(lease(after: 10_000) == 27_000)
    #expect(lease(.lan, after: 1_500) == 10_000)
    #expect(lease(after: 86_400_000) == 600_000)
  }

  @Test("does not apply in one region, or without failovers")
  func noRegionFailover() {
    #expect(lease(in: ["eu", "eu", "eu"]) == 0)
    #expect(lease(in: ["eu", "", ""]) == 0)
    #expect(lease(after: 0) == 0)
  }
}
