public import Base

/// Rewrites one channel's records, oldest first, for another id. A record's checksum covers the id, and the next record names
/// its hash.
public struct RecordCopy: Sendable {
  public let source: ChannelID
  public let target: ChannelID
  /// The first sequence of the last record that was copied; 0: there is none.
  public private(set) var position: UInt64 = 0
  /// The hashes of that record, and of its copy.
  private var sourceHash = RecordHash()
  private var targetHash = RecordHash()

  public init(from source: ChannelID, to target: ChannelID) {
    self.source = source
    self.target = target
  }

  /// Whether this value is the last record that was copied. By the chain, all records before it are then the same too.
  public func ends(with value: [UInt8]) -> Bool {
    RecordReader.hash(Row(key: [], value: value)) == sourceHash
  }

  /// Returns the copy of the next record. Damage is copied as it is, and so is a break in the chain.
  public mutating func next(_ row: Row, ownership: UInt64, slotIndex: UInt64) -> Row {
    guard let key = RecordKey.parse(row.key), key.channel == source, key.first > position else {
      invariantFailure("a record is copied out of order")
    }
    var copy = Row(key: RecordKey.key(target, key.first), value: row.value)
    if var header = try? RecordReader.header(row, channel: source) {
      header.ownership = ownership
      header.slotIndex = slotIndex
      header.previous = translated(header.previous)
      copy.value.removeAll(keepingCapacity: true)
      let writer = RecordWriter(header, into: &copy.value)
      copy.value += row.value.dropFirst(RecordHeader.size).dropLast(MemoryLayout<UInt32>.size)
      _ = writer.finish(target, in: &copy.value)
    }
    position = key.first
    sourceHash = RecordReader.hash(row)
    targetHash = RecordReader.hash(copy)
    return copy
  }

  /// Returns the copy of one of the channel's rows in table `state`, once its records are copied.
  public func state(_ row: Row) -> Row {
    let kind = row.key[0]
    var copy = Row(key: StateKind.prefix(kind, target) + row.key.dropFirst(17), value: row.value)
    if kind == StateKind.head, var head = try? HeadRow(decoding: row.value) {
      head.hash = translated(head.hash)
      copy.value = head.encoded
    }
    return copy
  }

  private func translated(_ hash: RecordHash) -> RecordHash {
    hash == sourceHash ? targetHash : hash
  }
}
