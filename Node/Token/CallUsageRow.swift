public import Base

/// The keys of the rows with usage by skill and caller. The value is a `CallUsage` of admin.proto.
///
///     u, account (8), 0xfe, day (4), digest of the names (16), writer (8)
///
/// The rows lie behind the account's `UsageRow`s, so every version replicates, moves and erases them with those.
/// A row has the total of one writer, so a report that comes twice changes nothing.
public enum CallUsageRow {
  /// Rows are deleted after so many days, which cover any quarter.
  public static let retentionDays: UInt32 = 100
  public static let digestBytes: Int = 16
  public static let writerBytes: Int = 8
  private static let marker: UInt8 = 0xfe

  public static func prefix(of account: TenantID) -> [UInt8] {
    [UsageRow.kind] + bigEndianBytes(account.value) + [marker]
  }

  public static func prefix(of account: TenantID, day: UInt32) -> [UInt8] {
    prefix(of: account) + bigEndianBytes(day)
  }

  public static func isKey(_ key: [UInt8]) -> Bool {
    key.count == 14 + digestBytes + writerBytes && key[0] == UsageRow.kind && key[9] == marker
  }
}
