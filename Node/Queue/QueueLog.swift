import Base

/// The index of a queue's log: which entries are still needed, and the pieces of those that are in memory.
///
/// Entries have consecutive serials. Those below `committed` are durable, and have their sequence in the channel.
struct QueueLog {
  struct Entry {
    var sequence: UInt64 = 0
    var bytes: Int
    /// One as the newest entry on its call or on the configuration, and one for a piece that is needed.
    var uses = 0
    /// Set while `uses` is above zero; nil: the entry is the configuration's.
    var call: Call?
    var piece: (side: Call.Side, index: Int)?
    var data: [UInt8]?
  }

  private var entries = Fifo<Entry>()
  private(set) var first = 0
  private(set) var committed = 0
  /// Bytes of all entries, and of those in use.
  private(set) var bytes = 0
  private(set) var usedBytes = 0
  private var cached = Fifo<(serial: Int, since: Instant)>()
  private var cachedBytes = 0

  var next: Int { first + entries.count }
  var hasCachedPieces: Bool { !cached.isEmpty }

  subscript(serial: Int) -> Entry { entries[serial - first] }

  mutating func append(bytes count: Int) -> Int {
    entries.append(Entry(bytes: count))
    bytes += count
    return next - 1
  }

  mutating func resize(_ serial: Int, to count: Int) {
    invariant(serial >= committed && self[serial].uses > 0, "entry \(serial) cannot change")
    let growth = count - exchange(&entries[serial - first].bytes, with: count)
    bytes += growth
    usedBytes += growth
  }

  mutating func commit(at sequence: UInt64) {
    invariant(committed < next, "sequence \(sequence) commits no entry")
    entries[committed - first].sequence = sequence
    committed += 1
  }

  mutating func retain(_ serial: Int, for call: Call?, piece: (side: Call.Side, index: Int)? = nil)
  {
    let at = serial - first
    if entries[at].uses == 0 { usedBytes += entries[at].bytes }
    entries[at].uses += 1
    entries[at].call = call
    if let piece { entries[at].piece = piece }
  }

  mutating func release(_ serial: Int?, isPiece: Bool = false) {
    guard let serial else { return }
    let at = serial - first
    invariant(entries[at].uses > 0, "entry \(serial) is not in use")
    entries[at].uses -= 1
    if isPiece {
      entries[at].piece = nil
      uncache(serial)
    }
    if entries[at].uses > 0 { return }
    usedBytes -= entries[at].bytes
    entries[at].call = nil
  }

  /// Forgets the oldest entries, as far as they are unused. Returns the sequence behind them; nil: there were none.
  mutating func dropUnused() -> UInt64? {
    var end: UInt64?
    while first < committed, entries[0].uses == 0, let entry = entries.pop() {
      first += 1
      bytes -= entry.bytes
      end = entry.sequence + 1
    }
    return end
  }

  /// Whether the oldest entry should be written again, so that the log can be trimmed: when over half of the log is unused. On a
  /// full disk a ninth is enough for a small entry, and for the configuration in front of a backlog.
  func isOldestWorthMoving(isShortOfSpace: Bool) -> Bool {
    let oldest = self[first]
    // Moving a configuration with a large listing must free more than it writes.
    let limit = max(Limits.queueSlackBytes, oldest.call == nil ? bytes - usedBytes : 0)
    let isUrgent = isShortOfSpace && oldest.bytes <= limit
    return bytes - usedBytes > usedBytes / (isUrgent ? 8 : 1) + Limits.queueSlackBytes
  }

  // MARK: pieces in memory

  /// The committed entry at a sequence.
  func serial(at sequence: UInt64) -> Int? {
    var low = first
    var high = committed
    while low < high {
      let middle = (low + high) / 2
      if self[middle].sequence < sequence { low = middle + 1 } else { high = middle }
    }
    return low < committed && self[low].sequence == sequence ? low : nil
  }

  mutating func cache(_ data: [UInt8], of serial: Int, at now: Instant) {
    guard self[serial].piece != nil, self[serial].data == nil else { return }
    entries[serial - first].data = data
    cachedBytes += data.count
    cached.append((serial, now))
  }

  /// Drops the oldest pieces from memory. One that is not committed stays, as it could not be read again.
  mutating func evict(at now: Instant) {
    while let oldest = cached.first, oldest.serial < committed,
      cachedBytes > Limits.queueCacheBytes
        || now - oldest.since > .seconds(Limits.queueCacheSeconds)
    {
      cached.pop()
      if oldest.serial >= first { uncache(oldest.serial) }
    }
  }

  private mutating func uncache(_ serial: Int) {
    cachedBytes -= entries[serial - first].data.take()?.count ?? 0
  }
}
