import Base
import Testing

@testable import Token

@Suite("Sign-ins that wait for no quorum") struct SignInLeaseTests {
  private let start = Instant.zero + .seconds(100)

  @Test("A lease counts from the start of the confirmed write, and only in its slot")
  func term() {
    var leases = SignInLeases()
    #expect(!leases.hold(in: [7], at: start))
    leases.receiveQuorum(in: [7], at: 10, began: start)
    #expect(leases.hold(in: [7], at: start + .milliseconds(2_999)))
    #expect(!leases.hold(in: [7], at: start + .seconds(3)))
    for slots: [UInt16] in [[8], [7, 8], []] { #expect(!leases.hold(in: slots, at: start)) }
  }

  @Test("A change ends the lease, and only a quorum that has the change renews it")
  func change() {
    var leases = SignInLeases()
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
