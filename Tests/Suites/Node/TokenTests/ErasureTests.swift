import Base
import Digest
import TestKit
import Testing

@testable import Token

@Suite("Erasing a deleted tenant", .timeLimit(.minutes(10))) struct ErasureTests {
  private var bench = TokenBench()
  private let acme = TenantID(org: "acme")
  private let create = TokenAction.createTenant(org: "acme", withKey: false)
  private let delete = TokenAction.deleteTenant(org: "acme")

  init() throws {
    bench.holdsErasures = true
    let key = try bench.tenant("acme")
    _ = try bench.jwt(key)
    _ = try bench.invite(key, "acme/team/general")
  }

  private var erasure: Erasure? { bench.engine.deleted(acme, at: bench.now)?.erasure }

  @Test("A pass ends nothing while it finds channels, a clock is before the cutoff, or maps differ")
  mutating func inconclusive() throws {
    _ = try bench.admin(delete)
    let pending = erasure
    bench.pass(of: acme) { $0.found = 1 }
    bench.pass(of: acme) { $0.clock = $0.cutoff }
    bench.pass(of: acme) { $0.isComplete = false }
    #expect(erasure == pending)
    bench.pass(of: acme)
    #expect(erasure == .done)
  }

  @Test("The node that decided the deletion moves the cutoff behind late messages")
  mutating func lateMessages() throws {
    _ = try bench.admin(delete)
    let late = bench.now.wall + .seconds(3)
    bench.pass(of: acme) { $0.newest = late }
    #expect(erasure == .pending(cutoff: late + Erasure.margin))
  }

  @Test(
    "A pending row from a backup or another node never moves its cutoff; an operator decides about newer channels",
    arguments: [false, true])
  mutating func laterTenant(travels: Bool) throws {
    _ = try bench.admin(delete)
    if travels {
      bench.engine.forget(slots: bench.engine.slots)
      let rows = (bench.disk[.tokens] ?? [:]).map { Row(key: $0.key, value: $0.value) }
      bench.engine.receiveRows(rows, at: bench.now)
    } else {
      bench.restart()
    }
    bench.pass(of: acme) { $0.newest = $0.cutoff + .seconds(1) }
    #expect(erasure == .retained)
    #expect(try bench.fault(TokenBench.admin, create) == .conflict)
    #expect(try bench.fault(TokenBench.admin, .recreateTenant(org: "acme", withKey: false)) == nil)
  }

  @Test("Nobody gets the channels that are being erased")
  mutating func noAdoption() throws {
    _ = try bench.admin(delete)
    let adopt = TokenAction.recreateTenant(org: "acme", withKey: false)
    #expect(try bench.fault(TokenBench.admin, adopt) == .conflict)
  }

  @Test(
    "The name is refused until the erasure is done, also after a crash; then only the tenant's row is left"
  )
  mutating func resumes() throws {
    _ = try bench.admin(delete)
    bench.restart()
    #expect(bench.engine.pendingErasures == [acme])
    #expect(try bench.fault(TokenBench.admin, create) == .conflict)
    bench.finishErasures()
    bench.restart()
    #expect(bench.engine.pendingErasures.isEmpty)
    #expect(bench.disk[.tokens]?.keys.map { $0[0] } == [RowKind.tenant])
    #expect(try bench.fault(TokenBench.admin, delete) == .notFound)
    guard case .tenantCreated(let view, _, _) = try bench.admin(create) else {
      throw TokenBench.Unexpected()
    }
    #expect(view.today == UsageCount() && view.quota == .unlimited && view.erasure == nil)
  }

  @Test("An erasure whose last write fails stays pending")
  mutating func failedWrite() throws {
    _ = try bench.admin(delete)
    bench.holdsWrites = true
    bench.finishErasures()
    bench.failWrite()
    #expect(bench.engine.pendingErasures.count == 1)
  }

  @Test("A deletion that a restore repeats erases nothing until an operator deletes again")
  mutating func restored() throws {
    _ = try bench.ask(.admin(actor: TokenEngine.restorer), delete)
    #expect(bench.engine.pendingErasures.isEmpty)
    #expect(try bench.fault(TokenBench.admin, create) == .conflict)
    _ = try bench.admin(delete)
    #expect(bench.engine.pendingErasures.count == 1)
  }
}
