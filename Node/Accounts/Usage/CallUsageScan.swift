import Activity
import AdminMessages
import Digest
import NodeCore
import Token

/// Reads the `CallUsageRow`s of a store. Each function blocks on the disk.
enum CallUsageScan {
  static let pageRows: Int = 1_000
  /// After so many stored rows, a page ends with its day.
  private static let visitedRows: Int = 20_000
  private static let dayBytes: Int = 4

  /// Adds up the writers' rows. A page's cursor is the day and the digest of the next row that matches, or only a day.
  static func page(
    of query: AdminCallUsageQuery, homes: AccountHomes = AccountHomes(), in store: Store,
    today: UInt32
  ) throws(Fault)
    -> AdminCallUsagePage
  {
    let days: ClosedRange<UInt32> = try query.validDays(today: today)
    guard let cursor = Text.hexDecode(query.after),
      [0, dayBytes, dayBytes + CallUsageRow.digestBytes].contains(cursor.count)
    else { throw Fault(.badRequest, "`after` is the `next` of an earlier page") }
    let plain: [UInt8] = CallUsageRow.prefix(of: TenantID(org: query.account))
    let prefix: [UInt8] = homes.storedKey(plain)
    let first: [UInt8] = bigEndianBytes(days.lowerBound)
    let from: [UInt8] = prefix + (cursor.lexicographicallyPrecedes(first) ? first : cursor)
    let end: [UInt8] = prefix + bigEndianBytes(min(days.upperBound, .max - 1) + 1)
    var page: AdminCallUsagePage = AdminCallUsagePage()
    guard from.lexicographicallyPrecedes(end) else { return page }
    var previous: [UInt8] = []
    var visited: Int = 0
    try unsafe store.scan(.tokens, from: from, to: end, bulk: true) { rawKey, value in
      let key: [UInt8] = TokenRows.plainKey(unsafe [UInt8](rawKey))
      guard CallUsageRow.isKey(key), let row = try? unsafe AdminCallUsage(decoding: value) else {
        return true
      }
      let place: [UInt8] = Array(key.dropFirst(plain.count).dropLast(CallUsageRow.writerBytes))
      defer { previous = place }
      visited += 1
      if visited > visitedRows, place.prefix(dayBytes) != previous.prefix(dayBytes) {
        page.next = Text.hex(Array(place.prefix(dayBytes)))
      } else if !query.includes(row) {
        return true
      } else if place == previous, !page.rows.isEmpty {
        page.rows[page.rows.count - 1].add(row)
      } else if page.rows.count < pageRows {
        page.rows.append(row)
      } else {
        page.next = Text.hex(place)
      }
      return page.next.isEmpty
    }
    return page
  }

  /// Returns the deletion of the days beyond the retention. It reads two rows of each account.
  static func expiry(in store: Store, today: UInt32) throws(Fault) -> WriteSet {
    let oldest: UInt32 = today - min(today, CallUsageRow.retentionDays)
    var set: WriteSet = WriteSet()
    var next: [UInt8] = [UsageRow.kind]
    while let row = try store.rows(.tokens, from: next, to: [UsageRow.kind + 1], limitBytes: 1)
      .first,
      let account = TokenRows.tenant(ofKey: TokenRows.plainKey(row.key))
    {
      let slot: UInt16 = TokenRows.slot(ofKey: row.key)
      func stored(_ plain: [UInt8]) -> [UInt8] {
        SlotSpace.isPrivate(slot) ? TokenRows.key(plain, in: slot) : plain
      }
      let first: [UInt8] = stored(CallUsageRow.prefix(of: account))
      let end: [UInt8] = stored(CallUsageRow.prefix(of: account, day: oldest))
      if try !store.rows(.tokens, from: first, to: end, limitBytes: 1).isEmpty {
        set.deleteRange(.tokens, from: first, to: end)
      }
      if account.value == .max { break }
      next = stored([UsageRow.kind] + bigEndianBytes(account.value + 1))
    }
    return set
  }
}
