internal import Base

/// The facts of a record by which retention decides.
struct RecordSummary {
  let first: UInt64
  let slotIndex: UInt64
  let size: OldestRecord
  /// Each run of a producer's messages, with its first producer sequence.
  var producers: [(producer: UInt64, first: UInt64)] = []

  init(_ header: RecordHeader, payloadBytes: UInt64) {
    first = header.first
    slotIndex = header.slotIndex
    size = OldestRecord(count: UInt64(header.count), bytes: payloadBytes, wall: header.wall)
  }

  var last: UInt64 { first + size.count - 1 }
}

/// The newest records of a queue's log, so that a trim need not read their payloads back from the store.
struct RecentRecords {
  /// A log may have one summary for so many stored bytes, so small logs take no memory here.
  private static let bytesPerSummary: UInt64 = 2 << 10
  /// A busy queue writes fewer records between two trims. Older records are read from the store.
  private static let mostSummaries: UInt64 = 1_024

  /// The oldest record is first. The last ones may belong to writes under way.
  private(set) var all: [RecordSummary] = []

  mutating func append(_ record: RecordSummary, logBytes: UInt64) {
    let limit: Int = Int(min(logBytes / Self.bytesPerSummary, Self.mostSummaries))
    all.append(record)
    if all.count > limit { all = Array(all.suffix(limit / 2)) }
  }

  mutating func drop(before sequence: UInt64) { all = all.filter { $0.first >= sequence } }
}
