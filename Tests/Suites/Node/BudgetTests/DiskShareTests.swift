import Budget
import Testing

@Suite("Tenants' shares of a filling disk")
struct DiskShareTests {
  private func refused(_ stored: [Int], of count: Int = 0, spare: Int) -> [Int] {
    let bytes = Dictionary(uniqueKeysWithValues: stored.enumerated().map { ($0, UInt64($1 * mib)) })
    return DiskShares.exceeding(stored: bytes, tenantCount: count, spareBytes: spare * mib).sorted()
  }

  @Test("A lone tenant, and equal ones, fill the disk down to disk.min_free")
  func unchanged() {
    #expect(refused([900], spare: 1).isEmpty)
    #expect(refused([300, 300, 300], spare: 1).isEmpty)
    #expect(refused([], spare: 1).isEmpty)
  }

  @Test("Large tenants leave the last part to the others, also to one that stores nothing yet")
  func reserve() {
    #expect(refused([800, 5], spare: 101).isEmpty)
    #expect(refused([800, 5], spare: 99) == [0])
    #expect(refused([800], of: 2, spare: 99) == [0])
    #expect(refused([800, 700, 90], spare: 10) == [0, 1])
  }

  @Test("Shares apply only in the last GiB above disk.min_free", arguments: [-1, 0, 1_024])
  func outside(spare: Int) { #expect(refused([1_000_000, 5], spare: spare).isEmpty) }
}
