import Base
import Digest
import Testing
import Trust
import TrustMessages

@testable import Token

@Suite("The exports to one peer", .timeLimit(.minutes(10)))
struct ExportsTests {
  private var exports = Exports()

  private func time(_ nanoseconds: Int64) -> Now {
    Now(monotonic: .zero, wall: Instant(nanoseconds: nanoseconds))
  }

  @discardableResult
  private mutating func put(_ skill: String, id: Int, created: Int64 = 0, expires: Int64? = nil)
    -> KeyRecord
  {
    let export = TrustExport(skill: skill, keyID: "maker")
    var record = KeyRecord(RecordID(UInt64(id)), .export(export), at: time(created))
    record.expires = expires.map { Instant(nanoseconds: $0) }
    exports.put(record)
    return record
  }

  @Test("Lists have the active exports by age, and then by id")
  mutating func order() {
    put("acme/c", id: 1, created: 2)
    put("globex/b", id: 3, created: 1)
    put("acme/a", id: 2, created: 1)
    put("acme/expired", id: 4, expires: 5)
    let now = time(5)
    #expect(exports.all(at: now).map(\.skill) == ["acme/a", "globex/b", "acme/c"])
    #expect(exports.all(at: now) { $0.tenant == "acme" }.map(\.skill) == ["acme/a", "acme/c"])
    #expect(exports.count(at: now) == 3)
    let early = exports.records(of: TenantID(org: "acme"), before: time(2).wall, at: now)
    #expect(early.map(\.id) == [RecordID(2)])
    #expect(exports.catalogEntry(of: "acme/a", at: now) == TrustExport(skill: "acme/a"))
    #expect(exports.catalogEntry(of: "acme/expired", at: now) == nil)
  }

  @Test("Replaced, revoked and expired exports do not count against a tenant's limit")
  mutating func tenantLimit() {
    let replaced = put("acme/s1", id: 9_000)
    for id in 1..<TrustLimits.exportsOfTenant { put("acme/s\(id)", id: id) }
    exports.drop(replaced)
    #expect(exports.hasSpace(for: "acme", at: time(0)))
    var last = put("acme/last", id: 0, expires: 5)
    put("globex/expired", id: 9_001, expires: 1)
    #expect(exports.hasSpace(for: "acme", at: time(5)))
    #expect(!exports.hasSpace(for: "acme", at: time(4)))
    #expect(exports.hasSpace(for: "globex", at: time(4)))
    last.revoked = .zero
    exports.put(last)
    #expect(exports.hasSpace(for: "acme", at: time(4)))
    exports.drop(last)
    put("acme/another", id: 9_002)
    #expect(!exports.hasSpace(for: "acme", at: time(4)))
  }

  @Test("A peer is filled to its limit without a pass over its exports for each one")
  mutating func peerLimit() throws {
    let start = ContinuousClock.now
    for id in 0..<TrustLimits.exports {
      let tenant = "t\(id / TrustLimits.exportsOfTenant)"
      try #require(exports.hasSpace(for: tenant, at: time(0)))
      put("\(tenant)/s\(id)", id: id, expires: id == 0 ? 5 : nil)
      try #require(exports.catalogEntry(of: "\(tenant)/s\(id)", at: time(0)) != nil)
    }
    // Milliseconds on an idle machine.
    #expect(ContinuousClock.now - start < .seconds(10))
    #expect(!exports.hasSpace(for: "other", at: time(4)))
    #expect(exports.hasSpace(for: "other", at: time(5)))
  }
}
