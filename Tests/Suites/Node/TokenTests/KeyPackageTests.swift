import Base
import Digest
import TestKit
import Testing

@testable import Token

@Suite("Directory of key packages", .timeLimit(.minutes(10))) struct KeyPackageTests {
  private let did = "did:web:agent.example.com"
  private static let second: UInt64 = 1_800_000_000

  private func sample(_ number: UInt64, _ did: String? = nil) -> KeyPackageSample {
    let lifetime = (first: Self.second - 3_600, last: Self.second + 84 * 86_400)
    return KeyPackageSample(did ?? self.did, number, lifetime: lifetime)
  }

  private func opened() throws -> (TokenBench, TokenCaller) {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    _ = try bench.ask(acme, .registerAgent(did: did, .init()))
    return (bench, acme)
  }

  /// The number stored, and the faults by their places.
  private func add(
    _ bench: inout TokenBench, _ caller: TokenCaller, _ packages: [[UInt8]],
    lastResort: [UInt8]? = nil
  ) throws -> (stored: Int, refused: [Int?: FaultCode], stock: KeyPackageStock) {
    let action = TokenAction.addKeyPackages(did: did, packages, lastResort: lastResort)
    guard case .keyPackagesAdded(let stored, let refused, let stock) = try bench.ask(caller, action)
    else { throw TokenBench.Unexpected() }
    return (
      stored, Dictionary(uniqueKeysWithValues: refused.map { ($0.index, $0.fault.code) }), stock
    )
  }

  private func take(
    _ bench: inout TokenBench, _ caller: TokenCaller, org: String? = nil
  ) throws -> KeyPackageView {
    guard case .keyPackage(let view) = try bench.ask(caller, .takeKeyPackage(org: org, did: did))
    else { throw TokenBench.Unexpected() }
    return view
  }

  @Test("Ten packages, a hundred takers: ten different ones, then the last resort, over a restart")
  func takers() throws {
    var (bench, acme) = try opened()
    let packages = (1...10).map { sample($0).bytes }
    let last = sample(99).bytes
    let added = try add(&bench, acme, packages, lastResort: last)
    #expect(added.stored == 11 && added.refused.isEmpty)
    #expect(added.stock == KeyPackageStock(available: 10, hasLastResort: true))
    var got: [KeyPackageView] = []
    for taker in 0..<100 {
      if taker == 5 { bench.restart() }
      got.append(try take(&bench, acme))
    }
    #expect(Set(got[..<10].map(\.message)) == Set(packages))
    #expect(got[..<10].allSatisfy { !$0.isLastResort })
    #expect(got[10...].allSatisfy { $0.isLastResort && $0.message == last })
    #expect(got.map { $0.stock?.available } == (0..<100).map { max(0, 9 - $0) })
    bench.restart()
    #expect(try take(&bench, acme).isLastResort)
    // Used ones stay used.
    let again = try add(&bench, acme, packages + [last])
    #expect(again.stored == 0 && again.refused.values.allSatisfy { $0 == .conflict })
  }

  @Test("A package is given out only when that is written; what was not written was not given")
  func written() throws {
    var (bench, acme) = try opened()
    _ = try add(&bench, acme, [sample(1).bytes, sample(2).bytes])
    bench.holdsWrites = true
    let tokens = (0..<3).map { _ in bench.send(acme, .takeKeyPackage(org: nil, did: did)) }
    #expect(bench.replies.keys.allSatisfy { !tokens.contains($0) } && bench.waiting.count == 1)
    bench.failWrite()
    guard case .failure(let fault) = bench.replies[tokens[0]] else { throw TokenBench.Unexpected() }
    #expect(fault.code == .diskFull)
    bench.holdsWrites = false
    bench.finishWrites()
    let got = try tokens[1...].map { token -> [UInt8] in
      guard case .keyPackage(let view) = try #require(bench.replies[token]).get() else {
        throw TokenBench.Unexpected()
      }
      return view.message
    }
    #expect(Set(got).count == 2)
    #expect(try bench.fault(acme, .takeKeyPackage(org: nil, did: did)) == .notFound)
  }

  @Test("Each package of an upload is judged for itself, and a refusal names its place")
  func checks() throws {
    var (bench, acme) = try opened()
    var bad: [KeyPackageSample] = []
    func spoil(_ change: (inout KeyPackageSample) -> Void) {
      var one = sample(UInt64(100 + bad.count))
      change(&one)
      bad.append(one)
    }
    let now = Self.second
    spoil { $0.suite = 0 }
    spoil { $0.suite = 0x1a1a }
    spoil { $0.credential = 2 }
    spoil { $0.identity = Array("eve".utf8) }
    spoil { $0.lifetime = (0, .max) }
    spoil { $0.lifetime = (now - 9, now) }
    spoil { $0.lifetime = (now, now + 60) }
    spoil { $0.lifetime = (now + 901, now + 9_000) }
    spoil { $0.lifetime = (now, now + 366 * 86_400 + 1) }
    spoil { $0.lifetime = (now + 500, now + 400) }
    spoil { $0.signatureBytes = 65_536 }
    let good = sample(1)
    var bare = sample(2)
    bare.isFramed = false
    var twice = good
    twice.signatureBytes = 70
    let list = [good.bytes] + bad.map(\.bytes) + [[], [1, 2, 3], twice.bytes, bare.bytes]
    let added = try add(&bench, acme, list)
    #expect(added.stored == 2 && added.stock.available == 2)
    var wanted = Dictionary(
      uniqueKeysWithValues: (1...13).map { ($0 as Int?, FaultCode.badRequest) })
    wanted[11] = .tooLarge
    wanted[14] = .conflict
    #expect(added.refused == wanted)
    #expect(try add(&bench, acme, [], lastResort: [7]).refused == [nil: .badRequest])
    #expect(
      try bench.fault(acme, .addKeyPackages(did: did, [], lastResort: nil)) == .badRequest)
  }

  @Test("The DID as skytale-sdk writes it into credentials, and no other")
  func cbor() throws {
    var (bench, acme) = try opened()
    func package(_ number: UInt64, _ did: String) -> [UInt8] {
      var made = sample(number)
      made.identity =
        [0x83, 1, 0x78, UInt8(did.utf8.count)] + Array(did.utf8) + [0x98, 32]
        + [UInt8](repeating: 7, count: 32)
      return made.bytes
    }
    let added = try add(&bench, acme, [package(1, did), package(2, String(did.dropLast()) + "x")])
    #expect(added.stored == 1 && added.refused == [1: .badRequest])
  }

  @Test("A last resort is replaced, and the one before is not taken again")
  func lastResort() throws {
    var (bench, acme) = try opened()
    var marked = sample(1)
    marked.isLastResort = true
    #expect(try add(&bench, acme, [marked.bytes]).stock == .init(available: 0, hasLastResort: true))
    let next = sample(2).bytes
    #expect(try add(&bench, acme, [], lastResort: next).stored == 1)
    #expect(try take(&bench, acme).message == next)
    #expect(try add(&bench, acme, [marked.bytes]).refused == [0: .conflict])
    _ = try add(&bench, acme, [sample(3).bytes])
    #expect(try !take(&bench, acme).isLastResort)
    #expect(try take(&bench, acme).isLastResort)
  }

  @Test("A taker names a cipher suite; each has a last resort of its own")
  func suites() throws {
    var (bench, acme) = try opened()
    var packages: [[UInt8]] = []
    for (number, suite) in [1, 2, 0x4d, 0xfafa].enumerated() {
      var one = sample(UInt64(number))
      one.suite = UInt16(suite)
      packages.append(one.bytes)
    }
    _ = try add(&bench, acme, Array(packages[..<2]), lastResort: packages[2])
    _ = try add(&bench, acme, [], lastResort: packages[3])
    bench.restart()
    func taken(_ suite: UInt16?) throws -> KeyPackageView {
      let action = TokenAction.takeKeyPackage(org: nil, did: did, suite: suite)
      guard case .keyPackage(let view) = try bench.ask(acme, action) else {
        throw TokenBench.Unexpected()
      }
      return view
    }
    #expect(try taken(2).message == packages[1])
    #expect(try bench.fault(acme, .takeKeyPackage(org: nil, did: did, suite: 2)) == .notFound)
    for _ in 0..<2 {
      let last = try taken(0xfafa)
      #expect(last.message == packages[3] && last.isLastResort && last.suite == 0xfafa)
    }
    #expect(try taken(nil).message == packages[0])
    #expect(try taken(nil).isLastResort)
    guard case .keyPackages(let none) = try bench.ask(acme, .endKeyPackages(did: did)) else {
      throw TokenBench.Unexpected()
    }
    #expect(!none.hasLastResort)
    #expect(try add(&bench, acme, packages).stored == 0)
  }

  @Test("Expired packages are not given out, and are forgotten")
  func expiry() throws {
    var (bench, acme) = try opened()
    var short = sample(1)
    short.lifetime.last = Self.second + 4_000
    _ = try add(&bench, acme, [short.bytes, sample(2).bytes])
    // The package that ends first is given first.
    #expect(try take(&bench, acme).message == short.bytes)
    var other = short
    other.number = 3
    _ = try add(&bench, acme, [other.bytes])
    bench.pass(.seconds(3_950))
    guard case .keyPackages(let left) = try bench.ask(acme, .countKeyPackages(did: did)) else {
      throw TokenBench.Unexpected()
    }
    #expect(left.available == 1)
    #expect(try take(&bench, acme).message == sample(2).bytes)
    #expect(try bench.fault(acme, .takeKeyPackage(org: nil, did: did)) == .notFound)
    bench.pass(.seconds(4_000))
    bench.live(seconds: 2)
    #expect(bench.disk[.tokens]!.keys.count { $0.first == RowKind.keyPackage } == 1)
    _ = try bench.ask(acme, .endAgent(did: did))
    #expect(bench.disk[.tokens]!.keys.contains { $0.first == RowKind.agent })
    bench.pass(.seconds(85 * 86_400))
    bench.live(seconds: 2)
    #expect(
      !bench.disk[.tokens]!.keys.contains {
        $0.first == RowKind.agent || $0.first == RowKind.keyPackage
      })
  }

  @Test("An agent that registers anew remembers its used packages, and has none left")
  func anew() throws {
    var (bench, acme) = try opened()
    _ = try add(&bench, acme, [sample(1).bytes, sample(2).bytes], lastResort: sample(3).bytes)
    let used = try take(&bench, acme).message
    _ = try bench.ask(acme, .endAgent(did: did))
    bench.restart()
    guard
      case .agent(let back, created: true) = try bench.ask(acme, .registerAgent(did: did, .init()))
    else { throw TokenBench.Unexpected() }
    #expect(back.stock == KeyPackageStock(available: 0, hasLastResort: false))
    #expect(try add(&bench, acme, [used, sample(3).bytes]).stored == 0)
    #expect(try add(&bench, acme, [sample(4).bytes]).stored == 1)
    guard case .keyPackages(let left) = try bench.ask(acme, .endKeyPackages(did: did)) else {
      throw TokenBench.Unexpected()
    }
    #expect(left.available == 0)
    #expect(try bench.fault(acme, .takeKeyPackage(org: nil, did: did)) == .notFound)
  }

  @Test("Other tenants take of public agents only, a few at a time")
  func strangers() throws {
    var (bench, acme) = try opened()
    let bob = try bench.tenant("bob")
    _ = try add(&bench, acme, (1...300).map { sample($0).bytes })
    let taking = TokenAction.takeKeyPackage(org: "acme", did: did)
    #expect(try bench.fault(bob, taking) == .notFound)
    _ = try bench.ask(acme, .changeAgent(did: did, AgentChange(isPublic: true)))
    #expect(try bench.fault(bob, .takeKeyPackage(org: nil, did: did)) == .notFound)
    for _ in 0..<Limits.strangerClaimBurst {
      let view = try take(&bench, bob, org: "acme")
      #expect(view.stock == nil && view.org == "acme")
    }
    #expect(try bench.fault(bob, taking) == .rateLimited)
    bench.pass(.seconds(Limits.strangerTakeSeconds))
    #expect(try bench.fault(bob, taking) == nil)
    #expect(try bench.fault(bob, taking) == .rateLimited)
    for _ in 0..<Limits.keyPackageClaimBurst { _ = try take(&bench, acme) }
    #expect(try bench.fault(acme, .takeKeyPackage(org: nil, did: did)) == .rateLimited)
    let told = bench.effects.compactMap { effect -> String? in
      guard case .audit("key-package.take", let actor, _, _) = effect else { return nil }
      return AuditActor.name(of: actor)
    }
    #expect(told.count == Limits.strangerClaimBurst + 1 + Limits.keyPackageClaimBurst)
    #expect(Set(told).count == 2)
  }

  @Test("An agent has a thousand packages at most, and forgets old used ones with care")
  func bounds() throws {
    var (bench, acme) = try opened()
    var number: UInt64 = 0
    func batch(_ count: Int) -> [[UInt8]] {
      (0..<count).map { _ in
        number += 1
        var one = sample(number)
        // Made one after the other.
        one.lifetime.first += number / 8
        return one.bytes
      }
    }
    let first = batch(1_001)
    #expect(try add(&bench, acme, first).refused == [1_000: .conflict])
    var taken: [[UInt8]] = []
    while taken.count <= Limits.usedKeyPackages + 500 {
      bench.pass(.milliseconds(100))
      let view = try take(&bench, acme)
      taken.append(view.message)
      if view.stock?.available == 0 { _ = try add(&bench, acme, batch(1_000)) }
    }
    #expect(Set(taken).count == taken.count)
    let rows = bench.disk[.tokens]!.filter { $0.key.first == RowKind.keyPackage }
    let used = rows.values.count { $0[1] == KeyPackageRecord.State.used.rawValue }
    #expect(used <= Limits.usedKeyPackages && used >= Limits.usedKeyPackages / 8 * 7)
    // Forgotten packages are refused all the same.
    for message in [taken[0], taken[300], taken.last!] {
      #expect(try add(&bench, acme, [message]).stored == 0)
    }
    bench.restart()
    #expect(try add(&bench, acme, [taken[0]]).stored == 0)
  }

  @Test("Packages move with their tenant, used ones too")
  func moved() throws {
    var (one, acme) = try opened()
    _ = try add(&one, acme, [sample(1).bytes, sample(2).bytes], lastResort: sample(3).bytes)
    let used = try take(&one, acme).message
    let slot = TenantID(org: "acme").slot
    let rows = one.disk[.tokens]!.filter { row in
      TokenRows.ranges(slot).contains {
        !row.key.lexicographicallyPrecedes($0.from) && row.key.lexicographicallyPrecedes($0.to)
      }
    }
    var two = TokenBench()
    two.disk[.tokens] = rows
    two.engine.receiveRows(rows.map { Row(key: $0.key, value: $0.value) }, at: two.now)
    let got = try [take(&two, acme), take(&two, acme)]
    #expect(got.map(\.isLastResort) == [false, true] && got[0].message != used)
    #expect(try add(&two, acme, [used]).refused == [0: .conflict])
  }

  @Test("Packages of a restored backup are not given out, but for the last resort")
  func restored() throws {
    var (bench, acme) = try opened()
    _ = try add(&bench, acme, [sample(1).bytes, sample(2).bytes], lastResort: sample(3).bytes)
    let range = TokenRows.keyPackages
    for (key, value) in bench.disk[.tokens]!
    where !key.lexicographicallyPrecedes(range.from) && key.lexicographicallyPrecedes(range.to) {
      if let row = TokenRows.afterRestore(Row(key: key, value: value)) {
        bench.disk[.tokens]![row.key] = row.value
      }
    }
    bench.restart()
    #expect(try take(&bench, acme).isLastResort)
    #expect(try add(&bench, acme, [sample(1).bytes]).stored == 0)
  }
}
