import Base
import Digest
import TestKit
import Testing

@testable import Token

/// With other tests, this suite proves the following. The limit of skills holds across nodes; a long purge outlasts Ctrl-C
/// and explains a failover.
@Suite("Limits of a tenant", .timeLimit(.minutes(10))) struct TenantLimitTests {
  private var bench = TokenBench()

  private static func change(_ edit: (inout LimitsChange) -> Void) -> TokenAction {
    var change = LimitsChange()
    edit(&change)
    return .changeLimits(org: "acme", change)
  }

  private mutating func limits() throws -> TenantLimits {
    guard case .limits(let limits) = try bench.admin(.limits(org: "acme")) else {
      throw TokenBench.Unexpected()
    }
    return limits
  }

  @Test("Limits change one by one, outlive a restart, and end with their tenant")
  mutating func persisted() throws {
    let key = try bench.tenant("acme")
    #expect(try bench.fault(key, Self.change { $0.storedBytes = 1 }) == .forbidden)
    _ = try bench.admin(
      Self.change {
        $0.storedBytes = 100
        $0.ageSeconds = 60
      })
    _ = try bench.admin(
      Self.change {
        $0.channel = "acme/a/b"
        $0.messages = 5
      })
    bench.restart()
    let found = try limits()
    #expect(found.storedBytes == 100 && found.retention.ageSeconds == 60)
    #expect(found.channels["acme/a/b"]?.messages == 5 && bench.engine.damagedRows == 0)
    _ = try bench.admin(
      Self.change {
        $0.channel = "acme/a/b"
        $0.messages = 0
      })
    #expect(try limits().channels.isEmpty)
    // An older node leaves the row behind.
    let rows = (bench.disk[.tokens] ?? [:]).filter {
      $0.key[0] == RowKind.tenant && $0.key.count > 9
    }
    _ = try bench.admin(.deleteTenant(org: "acme"))
    #expect(bench.engine.limitedTenants.isEmpty)
    bench.pass(.seconds(1))
    _ = try bench.tenant("acme")
    bench.disk[.tokens]?.merge(rows) { $1 }
    bench.restart()
    let later = try limits()
    #expect(rows.count == 1 && later == .unlimited)
  }

  @Test("The limit of skills changes no released row, outlives a restart, and ends with its tenant")
  mutating func skills() throws {
    let key = try bench.tenant("acme")
    #expect(try bench.fault(key, .setSkillLimit(org: "acme", 9)) == .forbidden)
    _ = try bench.admin(Self.change { $0.storedBytes = 100 })
    let before = bench.disk[.tokens] ?? [:]
    _ = try bench.admin(.setSkillLimit(org: "acme", 5))
    let written = (bench.disk[.tokens] ?? [:]).filter { before[$0.key] != $0.value }
    #expect(written.keys.map(\.last) == [RowKind.skillLimitSuffix])
    _ = try bench.admin(Self.change { $0.storedBytes = 0 })
    bench.restart()
    #expect(bench.engine.limitedTenants.map(\.skills) == [5] && bench.engine.damagedRows == 0)
    _ = try bench.admin(.deleteTenant(org: "acme"))
    #expect(written.keys.allSatisfy { bench.disk[.tokens]?[$0] == nil })
    bench.pass(.seconds(1))
    _ = try bench.tenant("acme")
    // An older node leaves the row behind.
    bench.disk[.tokens]?.merge(written) { $1 }
    bench.restart()
    #expect(bench.engine.limitedTenants.isEmpty)
  }

  @Test("A failed node's skills are not counted twice")
  func skillsOfNodes() {
    let other = NodeID(2)
    var board = LimitBoard(own: NodeID(1), run: 1)
    board.setOwn(skills: [7: 40])
    board.receive(
      limits: [.init(key: 7, revision: 1, value: .init(.none, .unlimited, skills: 99))], stored: [],
      skills: [.init(key: 7, revision: 1, value: 60)], run: 2, from: other, slots: 9, at: .zero)
    #expect(board.skillsElsewhere == [7: 60])
    #expect(board.decide(at: .zero) { _ in other }.skillLimits == [7: 99])
    board.receive(slots: [other: 1], at: .zero + .minutes(1))
    #expect(board.skillsElsewhere.isEmpty)
  }

  @Test("A tenant's further pages are spaced out, and only a flood of them is refused")
  func continuations() {
    var budget = InspectionBudget()
    let delays = (0..<100).compactMap { _ in budget.delayContinuation(for: TenantID(1), at: .zero) }
    #expect(delays == (0...80).map { Interval.milliseconds(25 * $0) })
    #expect(budget.delayContinuation(for: TenantID(2), at: .zero) == .seconds(0))
    #expect(budget.delayContinuation(for: TenantID(1), at: .zero + .seconds(3)) == .seconds(0))
  }

  @Test("Two spellings of a channel's name have a retention each")
  mutating func spellings() throws {
    _ = try bench.tenant("acme")
    for (channel, messages) in [("acme/a/\u{e9}", UInt64(5)), ("acme/a/e\u{301}", 7)] {
      _ = try bench.admin(
        Self.change {
          $0.channel = channel
          $0.messages = messages
        })
    }
    bench.restart()
    let rules = try limits().channels
    #expect(rules["acme/a/\u{e9}"]?.messages == 5 && rules["acme/a/e\u{301}"]?.messages == 7)
  }

  @Test("A restore pauses retention until it is resumed by name")
  mutating func paused() throws {
    _ = try bench.tenant("acme")
    _ = try bench.admin(Self.change { $0.ageSeconds = 60 })
    for (key, value) in bench.disk[.tokens] ?? [:] {
      bench.disk[.tokens]?[key] =
        TokenRows.afterRestore(Row(key: key, value: value))?.value ?? value
    }
    bench.restart()
    _ = try bench.admin(Self.change { $0.messages = 9 })
    var board = LimitBoard(own: .none, run: 1)
    board.setOwn(limits: [7: LimitBoard.Limited(.none, try limits())])
    #expect(board.decide(at: .zero) { _ in .none }.retaining.isEmpty)
    _ = try bench.admin(Self.change { $0.resumesRetention = true })
    board.setOwn(limits: [7: LimitBoard.Limited(.none, try limits())])
    #expect(board.decide(at: .zero) { _ in .none }.retaining[7]?.retention.ageSeconds == 60)
  }

  @Test("Limits out of bounds are refused")
  mutating func bounds() throws {
    _ = try bench.tenant("acme")
    for action in [
      Self.change { $0.callsPerSecond = 1_000_001 }, Self.change { $0.ageSeconds = .max },
      Self.change { $0.bytes = .max },
    ] {
      #expect(try bench.fault(TokenBench.admin, action) == .badRequest)
    }
    var full = TenantLimits()
    for number in 0..<TenantLimits.mostChannels {
      full.channels[ExactText("\(number)")] = RetentionRule()
    }
    var more = LimitsChange()
    more.channel = "acme/a/b"
    more.bytes = 1
    #expect(throws: Fault.self) { try full.applying(more) }
  }

  @Test("All keys share the tenant's calls; stream opens and other tenants have their own")
  mutating func calls() throws {
    var keys = [try bench.tenant("acme")]
    let other = try bench.tenant("globex")
    guard case .principal(let principal, _) = try bench.ask(keys[0], .authenticate),
      case .keyCreated(_, let second) = try bench.admin(
        .createKey(org: "acme", label: "", scopes: [], ttlSeconds: nil))
    else { throw TokenBench.Unexpected() }
    keys.append(bench.bearer(second))
    _ = try bench.admin(Self.change { $0.callsPerSecond = 2 })
    var requests = 0
    var streams = 0
    for number in 0..<20 {
      if try bench.fault(keys[number % 2], .account(org: nil)) == nil { requests += 1 }
      if try bench.fault(TokenBench.admin, .checkPrincipal(principal)) == nil { streams += 1 }
    }
    #expect(requests == 8 && streams == 8)
    #expect(try bench.fault(keys[0], .account(org: nil)) == .rateLimited)
    #expect(try bench.fault(other, .account(org: nil)) == nil)
    #expect(bench.engine.limitUses(at: bench.now) { _ in 0 }.map(\.limit) == [.calls])
    bench.pass(.minutes(1))
    #expect(try bench.fault(keys[1], .account(org: nil)) == nil)
    #expect(bench.engine.limitUses(at: bench.now) { _ in 0 }.isEmpty)
  }

  @Test("A tenant is near a limit from 80% on")
  mutating func near() throws {
    _ = try bench.tenant("acme")
    _ = try bench.admin(Self.change { $0.storedBytes = 100 })
    let found = ([79, 80, 100] as [UInt64]).map { stored in
      bench.engine.limitUses(at: bench.now) { _ in stored }.map(\.isReached)
    }
    #expect(found == [[], [false], [true]])
  }

  @Test("A node sums all owners' bytes, and goes by the limits of the tenant's owner alone")
  func board() {
    let a = NodeID(1)
    let b = NodeID(2)
    let tenant = TenantID(org: "acme")
    var here = LimitBoard(own: a, run: 1)
    var there = LimitBoard(own: b, run: 2)
    let start = Instant(nanoseconds: 1)
    func read() {
      let known = here.tables(of: b)
      let tables = there.tables(of: b)
      here.receive(
        limits: tables.limits.changes(after: known.limits.revision),
        stored: tables.stored.changes(after: known.stored.revision), run: 2, from: b, slots: 9,
        at: start)
    }
    var limits = TenantLimits()
    limits.storedBytes = 100
    limits.retention.messages = 5
    there.setOwn(limits: [7: LimitBoard.Limited(tenant, limits)])
    there.setOwn(stored: [7: 60])
    here.setOwn(stored: [7: 40])
    read()
    let now = here.decide(at: start) { _ in b }
    #expect(now.full == [7] && now.retaining == [7: limits])
    let silent = here.decide(at: start + LimitBoard.retentionLife) { _ in b }
    #expect(silent.full == [7] && silent.retaining.isEmpty)
    let moved = here.decide(at: start) { _ in a }
    #expect(moved.full.isEmpty && moved.retaining.isEmpty)
    there.setOwn(stored: [:])
    read()
    #expect(here.stored(7) == 40)
    there.setOwn(stored: [7: 1])
    read()
    here.receive(slots: [a: 9, b: 9], at: start + .minutes(1))
    #expect(here.stored(7) == 41)
    here.receive(slots: [a: 17, b: 1], at: start + .minutes(1))
    #expect(here.stored(7) == 40)
    read()
    here.receive(slots: [a: 18], at: start)
    #expect(here.stored(7) == 40)
  }
}
