import Base

/// A read of a queue's log. The host answers with entries in the log's order.
public enum LogRead: Hashable, Sendable {
  /// The first entries of a range, about 256 KiB of them; none only if the range has none.
  case start(of: Range<UInt64>)
  /// The same for its last entries.
  case end(of: Range<UInt64>)
  /// These entries, in ascending order. The host may stop early, but not before the first one.
  case entries([UInt64])

  /// The sequence that the read is for. Any further entries are read ahead.
  var first: UInt64 {
    switch self {
    case .start(let range), .end(let range): range.lowerBound
    case .entries(let sequences): sequences[0]
    }
  }
}

/// The reads that a queue waits for. Only a few are under way, so that their answers fit into the caches.
struct LogReads {
  /// The most entries that one read names.
  static let mostEntries = 1_024
  private static let mostUnderWay = 4

  /// The reads for single clients wait behind those that the whole queue needs.
  private var forQueue = Fifo<LogRead>()
  private var forClients = Fifo<LogRead>()
  /// By the first sequence of each unanswered read: the calls whose readers wait for it.
  private var waiting: [UInt64: Set<Call>] = [:]
  /// The sequences in `waiting` whose entries must be pages. The other entries must have pieces.
  private var pages: Set<UInt64> = []
  private var underWay = 0

  var isEmpty: Bool { waiting.isEmpty }

  /// Asks for an entry, unless a read for it is unanswered. `reader`: the call whose cursors need it.
  mutating func ask(for sequence: UInt64, reader: Call? = nil, _ read: () -> LogRead) {
    if waiting[sequence] == nil {
      waiting[sequence] = []
      if reader == nil { forQueue.append(read()) } else { forClients.append(read()) }
    }
    if let reader { waiting[sequence]?.insert(reader) }
  }

  mutating func ask(forPage sequence: UInt64) {
    pages.insert(sequence)
    ask(for: sequence) { .entries([sequence]) }
  }

  func isForPage(_ read: LogRead) -> Bool { pages.contains(read.first) }

  /// Returns a read that may begin.
  mutating func next() -> LogRead? {
    guard underWay < Self.mostUnderWay, let read = forQueue.pop() ?? forClients.pop() else {
      return nil
    }
    underWay += 1
    return read
  }

  /// Returns the calls that have waited for the read.
  mutating func finish(_ read: LogRead) -> [Call] {
    invariant(underWay > 0, "a read is answered that was not asked for")
    underWay -= 1
    pages.remove(read.first)
    return waiting.removeValue(forKey: read.first)?.sorted() ?? []
  }
}
