import Base
import Testing
import Token

@testable import Accounts

@Suite("The history of revocations") struct RevokedRowsTests {
  private func times(_ range: Range<Int64>) -> [Instant] { range.map { Instant(nanoseconds: $0) } }

  private func group(tenant: UInt64, key: UInt64) -> [UInt8] {
    RevokedRows.group(of: RevokedRows.key(.key(RecordID(key), TenantID(tenant)))!)
  }

  @Test("An account with many new rows loses its own, and not another's older ones")
  func flood() {
    let (quiet, busy) = (group(tenant: 1, key: 1), group(tenant: 2, key: 1))
    #expect(quiet != busy && busy == group(tenant: 2, key: 2))
    let rows = [quiet: times(1..<11), busy: times(100..<300)]
    let cutoffs = RevokedRows.cutoffs(rows, keepingSince: .zero, atMost: 100)
    #expect(cutoffs == [busy: Instant(nanoseconds: 220)])
  }

  @Test("Within the limit, only rows that are too old go")
  func age() {
    let rows: [[UInt8]: [Instant]] = [[1]: times(1..<11), [2]: times(100..<190)]
    let since = Instant(nanoseconds: 5)
    #expect(RevokedRows.cutoffs(rows, keepingSince: since, atMost: 100) == [[1]: since])
  }
}
