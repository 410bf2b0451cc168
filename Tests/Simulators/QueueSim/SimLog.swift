import Queue

/// The committed entries of a queue's log.
final class SimLog {
  typealias Entry = (sequence: UInt64, bytes: [UInt8])

  private(set) var entries: [Entry]
  private(set) var last: UInt64

  init(_ entries: [Entry] = []) {
    self.entries = entries
    last = entries.last?.sequence ?? 0
  }

  var bytes: Int { entries.reduce(0) { $0 + $1.bytes.count } }
  /// For `QueueEngine.load`.
  var sequences: Range<UInt64> { (entries.first?.sequence ?? last + 1)..<last + 1 }

  func append(_ bytes: [UInt8]) -> UInt64 {
    last += 1
    entries.append((last, bytes))
    return last
  }

  func copy() -> SimLog {
    let copy = SimLog(entries)
    copy.last = last
    return copy
  }

  /// Leaves the gap of a lost disk.
  func skipSequences() { last += 1 << 20 }

  func trim(before floor: UInt64) { entries.removeFirst(position(of: floor)) }

  func answer(_ read: LogRead, atMost count: Int = .max) -> [Entry] {
    switch read {
    case .start(let range): Array(entries(in: range).prefix(count))
    case .end(let range): Array(entries(in: range).suffix(count))
    case .entries(let sequences): sequences.prefix(count).compactMap(entry)
    }
  }

  func entry(at sequence: UInt64) -> Entry? {
    entries[position(of: sequence)...].first.flatMap { $0.sequence == sequence ? $0 : nil }
  }

  private func entries(in range: Range<UInt64>) -> ArraySlice<Entry> {
    entries[position(of: range.lowerBound)..<position(of: range.upperBound)]
  }

  /// The number of entries before a sequence.
  private func position(of sequence: UInt64) -> Int {
    var low = 0
    var high = entries.count
    while low < high {
      let middle = (low + high) / 2
      if entries[middle].sequence < sequence { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
