internal import Base
internal import NodeLog

/// The row of table `meta` that says up to where the log is settled: sequence, segment and sum, u64 each.
enum FlushedPoint {
  static let key = Array("log".utf8)

  static func value(_ point: LogPoint) -> [UInt8] {
    bigEndianBytes(point.sequence) + bigEndianBytes(point.segment) + bigEndianBytes(point.sum)
  }

  static func read(_ database: Database) throws(RocksError) -> LogPoint {
    guard let row = try database.value(.meta, key: key), row.count == 24 else {
      throw RocksError(text: "Corruption: the row of the flushed point is missing or malformed")
    }
    return LogPoint(
      sequence: UInt64(bigEndianBytes: row[..<8]), segment: UInt64(bigEndianBytes: row[8..<16]),
      sum: UInt64(bigEndianBytes: row[16...]))
  }
}
