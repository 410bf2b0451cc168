import Base
import Testing

@testable import Token

@Suite("Sign-ins that wait for no quorum") struct SignInLeaseTests {
  private let start = Now(monotonic: .zero + .seconds(100), wall: .zero + .seconds(9_000))

  private func later(by milliseconds: Int64) -> Now {
    let interval = Interval.milliseconds(milliseconds)
    return Now(monotonic: start.monotonic + interval, wall: start.wall + interval)
  }

  @Test(
    "A lease ends before a follower can vote for a failover, and holds only in its slot",
    arguments: [(1_500, 1_000), (60_000, 3_000)] as [(Int64, Int64)])
  func term(failoverAfter: Int64, term: Int64) {
    var leases = SignInLeases(failoverAfter: .milliseconds(failoverAfter))
    #expect(!leases.hold(in: [7], at: start))
    leases.receiveQuorum(in: [7], at: 10, began: start)
    #expect(leases.hold(in: [7], at: later(by: term - 1)))
    #expect(!leases.hold(in: [7], at: later(by: term)))
    let afterSuspension = Now(monotonic: start.monotonic, wall: later(by: term).wall)
    #expect(!leases.hold(in: [7], at: afterSuspension))
    for slots: [UInt16] in [[8], [7, 8], []] { #expect(!leases.hold(in: slots, at: start)) }
  }

  @Test("A change ends the lease, and only a quorum that has the change renews it")
  func change() {
    var leases = SignInLeases(failoverAfter: .seconds(4))
    leases.receiveQuorum(in: [7], at: 10, began: start)
    leases.receiveChange(in: [7], at: 12)
    #expect(!leases.hold(in: [7], at: start))
    leases.receiveQuorum(in: [7], at: 11, began: start)
    #expect(!leases.hold(in: [7], at: start))
    leases.receiveQuorum(in: [7], at: 13, began: start)
    #expect(leases.hold(in: [7], at: start))
  }

  @Test("A key's first sign-in and a suspension are more than counts")
  func counts() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    func onlyCounts(_ caller: TokenCaller, _ action: TokenAction) throws -> Bool {
      bench.holdsWrites = true
      bench.send(caller, action)
      defer { bench.finishWrites() }
      return bench.engine.onlyCountsToken(try #require(bench.waiting.first).ticket)
    }
    let signIn = TokenAction.issueToken(ttlSeconds: nil, scope: nil)
    #expect(try !onlyCounts(acme, signIn))
    #expect(try onlyCounts(acme, signIn))
    #expect(try !onlyCounts(.admin(actor: "test"), .suspendTenant(org: "acme")))
  }
}
