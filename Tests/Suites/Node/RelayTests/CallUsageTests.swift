import Activity
import AdminMessages
import Base
import Digest
import Queue
import Store
import Testing
import Token

@testable import Accounts
@testable import DataPlane

@Suite("Usage by skill and caller", .timeLimit(.minutes(5))) struct CallUsageTests {
  private let today: UInt32 = 20_000

  private func call(_ tenant: String, _ agent: String, skill: String = "quote", daysAgo: UInt32 = 0)
    -> CallTally.Entry
  {
    var sum: CallTally.Sum = CallTally.Sum()
    sum.outcomes[.succeeded] = 1
    let key: CallTally.Key = CallTally.Key(
      day: today - daysAgo, host: "acme", skill: skill, callerTenant: tenant,
      callerAgent: ExactText(agent))
    return (key, sum)
  }

  /// Each of two nodes counts the entries twice.
  private func withStore(_ entries: [CallTally.Entry], _ body: (Store) throws -> Void) throws {
    let folder: TestFolder = try TestFolder()
    var options: StoreOptions = StoreOptions()
    options.createIfMissing = true
    let store: Store = try Store(path: folder.path + "/data", options: options)
    defer { withExtendedLifetime(folder) { try? store.close() } }
    var set: WriteSet = WriteSet()
    for node: UInt64 in [1, 2] {
      var ledger: CallLedger = CallLedger(firstWriter: node << 32)
      for row in ledger.add(entries, today: today) + ledger.add(entries, today: today) {
        set.put(.tokens, key: row.key, value: row.value)
      }
    }
    try store.write(set, synced: false)
    try body(store)
  }

  private func rows(of account: String, in store: Store) throws -> [AdminCallUsage] {
    var query: AdminCallUsageQuery = AdminCallUsageQuery(account: account, days: 366)
    var rows: [AdminCallUsage] = []
    repeat {
      let page: AdminCallUsagePage = try CallUsageScan.page(of: query, in: store, today: today)
      rows += page.rows
      query.after = page.next
    } while !query.after.isEmpty
    return rows
  }

  @Test("A flood of names is bounded, loses no call, and blurs no other partner")
  func flood() throws {
    let flood: [CallTally.Entry] = (0..<2_100).map {
      call("t\($0)@b.example", "a", skill: "s\($0)")
    }
    try withStore(flood + [call("globex", "caf\u{e9}"), call("globex", "cafe\u{301}")]) { store in
      let hosted: [AdminCallUsage] = try rows(of: "acme", in: store)
      #expect(hosted.count == 2_003 && hosted.reduce(0) { $0 + $1.calls } == 4 * 2_102)
      #expect(hosted.first { $0.skill == "acme/*" }?.callerTenant == "*@b.example")
      #expect(try rows(of: "globex", in: store).map(\.calls) == [4, 4])
    }
  }

  @Test("Old days expire, and a tenant's erasure leaves its partner's rows")
  func deletion() throws {
    try withStore([101, 100, 0].map { call("globex", "bob", daysAgo: $0) }) { store in
      try store.write(CallUsageScan.expiry(in: store, today: today), synced: false)
      #expect(try rows(of: "globex", in: store).count == 2)
      var set: WriteSet = WriteSet()
      TokenRows.deleteUsage(of: TenantID(org: "globex"), into: &set)
      try store.write(set, synced: false)
      #expect(try rows(of: "globex", in: store).isEmpty)
      #expect(try rows(of: "acme", in: store).map { today - $0.day } == [100, 0])
    }
  }
}
