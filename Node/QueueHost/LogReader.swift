import Engine
import NodeCore
import Queue

/// Reads the entries of a queue's log from the store. Never on a loop.
struct LogReader: Sendable {
  typealias Entries = [(sequence: UInt64, bytes: [UInt8])]

  /// Bytes of records for one end of a range, and the bytes that a read of single entries returns and scans.
  private static let rangeBytes: Int = 256 << 10
  private static let returnedBytes: Int = 1 << 20
  private static let scannedBytes: Int = 8 << 20
  /// A seek costs more than passing so many entries, unless they have more than so many bytes.
  private static let passedEntries: UInt64 = 32
  private static let passedBytes: Int = 64 << 10

  let channel: ChannelRef
  let store: Store

  /// Returns the entries in the log's order. Throws `damaged`.
  func read(_ read: LogRead) throws(Fault) -> Entries {
    switch read {
    case .start(let sequences): try start(of: sequences)
    case .end(let sequences): try end(of: sequences)
    case .entries(let sequences): try entries(at: sequences[...])
    }
  }

  private func start(of sequences: Range<UInt64>) throws(Fault) -> Entries {
    var found: Entries = []
    var bytes: Int = 0
    try scan(from: sequences.lowerBound, to: sequences.upperBound) { row throws(Fault) in
      try open(row, where: { sequences.contains($0) && bytes < Self.rangeBytes }) { entry in
        found.append(entry)
        bytes += entry.bytes.count + RecordHeader.messageHead
      }
      return bytes < Self.rangeBytes
    }
    return found
  }

  private func end(of sequences: Range<UInt64>) throws(Fault) -> Entries {
    // A record's key has its first sequence, which may lie before the range.
    var rows: [Row] = []
    try unsafe store.scan(
      .records, from: key(0), to: key(sequences.upperBound), limitBytes: Self.rangeBytes,
      reverse: true
    ) { key, value in
      let row: Row = unsafe Row(key: [UInt8](key), value: [UInt8](value))
      rows.append(row)
      return Self.firstSequence(of: row) > sequences.lowerBound
    }
    var found: Entries = []
    for row in rows.reversed() { try open(row, where: sequences.contains) { found.append($0) } }
    var bytes: Int = 0
    let count: Int = found.reversed().prefix { entry in
      defer { bytes += entry.bytes.count + RecordHeader.messageHead }
      return bytes < Self.rangeBytes
    }.count
    return found.suffix(count)
  }

  private func entries(at sequences: ArraySlice<UInt64>) throws(Fault) -> Entries {
    var wanted: ArraySlice<UInt64> = sequences
    var found: Entries = []
    var returned: Int = 0
    var scanned: Int = 0
    var hasSpace: Bool { returned < Self.returnedBytes && scanned < Self.scannedBytes }
    func isWanted(_ sequence: UInt64) -> Bool {
      wanted = wanted.drop { $0 < sequence }
      return hasSpace && wanted.first == sequence
    }
    while hasSpace, let first = wanted.first, let last = wanted.last {
      try scan(from: first, to: last + 1) { row throws(Fault) in
        let header: RecordHeader = try open(row, where: isWanted) { entry in
          found.append(entry)
          returned += entry.bytes.count
        }
        scanned += row.value.count
        wanted = wanted.drop { $0 <= header.last }
        guard hasSpace, let next = wanted.first else { return false }
        return next - header.last <= (row.value.count < Self.passedBytes ? Self.passedEntries : 1)
      }
      wanted = wanted.drop { $0 <= first }
    }
    return found
  }

  /// Visits the record that may hold `first`, and the later ones that begin before `end`, while `visit` returns true.
  private func scan(from first: UInt64, to end: UInt64, _ visit: (Row) throws(Fault) -> Bool)
    throws(Fault)
  {
    if let holder = try store.lastRow(.records, atOrBefore: key(first), prefix: 16) {
      guard try visit(holder) else { return }
    }
    guard first + 1 < end else { return }
    var failure: Fault?
    try unsafe store.scan(.records, from: key(first + 1), to: key(end)) { key, value in
      do throws(Fault) {
        return try unsafe visit(Row(key: [UInt8](key), value: [UInt8](value)))
      } catch {
        failure = error
        return false
      }
    }
    if let failure { throw failure }
  }

  @discardableResult
  private func open(_ row: Row, where isWanted: (UInt64) -> Bool, _ take: (Entries.Element) -> Void)
    throws(Fault) -> RecordHeader
  {
    do throws(RecordError) {
      return try RecordReader.read(row, channel: channel.id, where: isWanted) { sequence, message in
        take((sequence, message.frame.array(RecordHeader.framePrefix..<message.frame.count)))
      }
    } catch {
      let first: UInt64 = Self.firstSequence(of: row)
      throw Fault(
        .damaged, "the record of \(channel.name) at sequence \(first) is damaged: \(error)")
    }
  }

  private func key(_ sequence: UInt64) -> [UInt8] { RecordKey.key(channel.id, sequence) }

  private static func firstSequence(of row: Row) -> UInt64 {
    UInt64(bigEndianBytes: row.key.suffix(8))
  }
}
