import Base
import Testing

@testable import Quic

@Suite("Copies of packets") struct RepeatPolicyTests {
  private let start = Instant.zero + .seconds(100)

  @Test("A far path is lossy from a loss until the loss is forgotten") func memory() {
    var policy = RepeatPolicy()
    #expect(!policy.isLossy(at: start))
    policy.receiveLoss(at: start, roundTrip: .milliseconds(40))
    #expect(policy.isLossy(at: start + .seconds(29)))
    #expect(!policy.isLossy(at: start + .seconds(30)))
  }

  @Test("A near path gets no copies") func near() {
    var policy = RepeatPolicy()
    policy.receiveLoss(at: start, roundTrip: .milliseconds(9))
    #expect(!policy.isLossy(at: start))
  }

  @Test("Only sparse data is copied") func sparse() {
    #expect(RepeatPolicy.repeats(flightBefore: 5_000, flightAfter: 6_000, hasBacklog: false))
    #expect(!RepeatPolicy.repeats(flightBefore: 5_000, flightAfter: 6_001, hasBacklog: false))
    #expect(!RepeatPolicy.repeats(flightBefore: 0, flightAfter: 2_400, hasBacklog: true))
    #expect(!RepeatPolicy.repeats(flightBefore: 400, flightAfter: 400, hasBacklog: false))
  }
}
