import Base
import Digest
import TestKit
import Testing

@testable import Token

@Suite("Accounts in private slots", .timeLimit(.minutes(10))) struct AccountHomeTests {
  private let name = "acme/team/general"
  private let tenant = TenantID(org: "acme")
  private let slot: UInt16 = 4_100

  private var relocated: AccountHomes {
    var homes = AccountHomes()
    homes.relocated[tenant] = slot
    return homes
  }

  private func rows(of bench: TokenBench) -> [Row] {
    (bench.disk[.tokens] ?? [:]).map { Row(key: $0.key, value: $0.value) }
  }

  private func copy(from bench: TokenBench) -> [Row] {
    rows(of: bench).filter { TokenRows.tenant(ofKey: $0.key) == tenant }
      .map { Row(key: TokenRows.key($0.key, in: slot), value: $0.value) }
  }

  @Test("One node serves an account at a time, with its grants and revocations")
  func move() throws {
    var source = TokenBench()
    var target = TokenBench()
    let acme = try source.tenant("acme")
    let bob = try source.tenant("bob")
    _ = try source.joined(bob, name, try source.invite(acme, name))
    let entries = Set(source.engine.revocationEntries(wall: source.now.wall))
    target.engine.receiveRows(copy(from: source), at: target.now)
    #expect(!target.engine.knows(tenant) && target.engine.slots == [slot])
    source.engine.receive(relocated, at: source.now)
    target.engine.receive(relocated, at: target.now)
    #expect(try source.fault(acme, .account(org: nil)) == .unauthorized)
    #expect(try source.fault(bob, .account(org: nil)) == nil)
    #expect(try target.fault(acme, .account(org: nil)) == nil)
    #expect(Set(target.engine.revocationEntries(wall: target.now.wall)) == entries)
    target.engine.forget(slots: [tenant.slot])
    #expect(target.engine.knows(tenant))
    target.engine.forget(slots: [slot])
    #expect(target.engine.slots.isEmpty)
  }

  @Test("A copy that has left with its slot is not served")
  func departedCopy() throws {
    var source = TokenBench()
    var target = TokenBench()
    _ = try source.tenant("acme")
    target.engine.receiveCopy(copy(from: source), in: slot)
    target.engine.forget(slots: [slot])
    target.engine.receive(relocated, at: target.now)
    #expect(!target.engine.knows(tenant))
  }

  @Test("Changes go to the private slot, and a start ignores the rows that wait to be erased")
  func staleRows() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    _ = try bench.invite(acme, name)
    let stale = rows(of: bench)
    let copied = copy(from: bench)
    for row in copied { bench.disk[.tokens]![row.key] = row.value }
    bench.engine.receiveCopy(copied, in: slot)
    bench.engine.receive(relocated, at: bench.now)
    _ = try bench.admin(.deleteTenant(org: "acme"))
    let left = rows(of: bench).filter { TokenRows.slot(ofKey: $0.key) == slot }
    #expect(left.map { $0.key[0] } == [RowKind.tenant])
    #expect(rows(of: bench).count == stale.count + 1)
    bench.engine = TokenEngine(
      rows: rows(of: bench), homes: relocated, settings: bench.settings, keys: TokenBench.keys,
      at: bench.now)
    #expect(try bench.fault(acme, .account(org: nil)) != nil)
    #expect(bench.engine.isDeleted(tenant) && bench.engine.damagedRows == 0)
  }

  @Test("A frozen account takes no change, not even as the side effect of another tenant's")
  func frozen() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    let bob = try bench.tenant("bob")
    _ = try bench.joined(bob, name, try bench.invite(acme, name))
    var homes = AccountHomes()
    homes.frozen = [tenant]
    bench.engine.receive(homes, at: bench.now)
    let before = bench.disk
    #expect(try bench.fault(TokenBench.admin, .suspendTenant(org: "acme")) == .unavailable)
    #expect(try bench.fault(TokenBench.admin, .deleteTenant(org: "bob")) == .unavailable)
    #expect(bench.disk == before && bench.engine.isIdle)
    #expect(try bench.fault(TokenBench.admin, .suspendTenant(org: "bob")) == nil)
    bench.engine.receive(AccountHomes(), at: bench.now)
    #expect(try bench.fault(TokenBench.admin, .deleteTenant(org: "bob")) == nil)
  }
}
