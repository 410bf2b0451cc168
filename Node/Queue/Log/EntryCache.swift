import Base

/// The contents of the entries that were written or read last, by sequence.
struct EntryCache<Value> {
  /// The bytes that an entry takes beside its contents.
  private static var overhead: Int { 96 }
  /// A smaller entry is not worth a second read.
  private static var leastSpareBytes: Int { 2 << 10 }

  private var values: [UInt64: (value: Value, bytes: Int)] = [:]
  /// The oldest first. A removed entry stays here until its time is over.
  private var order = Fifo<(sequence: UInt64, since: Instant)>()
  /// The large entries among `values` that nobody waits for.
  private var spare: Set<UInt64> = []
  private(set) var bytes = 0

  var isEmpty: Bool { order.isEmpty }

  subscript(sequence: UInt64) -> Value? { values[sequence]?.value }

  mutating func add(_ value: Value, bytes size: Int, of sequence: UInt64, at now: Instant) {
    guard values.updateValue((value, size), forKey: sequence) == nil else { return }
    bytes += size + Self.overhead
    order.append((sequence, now))
  }

  mutating func remove(_ sequence: UInt64) {
    guard let old = values.removeValue(forKey: sequence) else { return }
    bytes -= old.bytes + Self.overhead
    if old.bytes >= Self.leastSpareBytes { spare.remove(sequence) }
  }

  /// Notes that an entry of this size was written or sent. One that was only read must stay, or it would be read for ever.
  mutating func markSpare(_ sequence: UInt64, bytes size: Int) {
    if size >= Self.leastSpareBytes { spare.insert(sequence) }
  }

  mutating func evictSpare(committed: UInt64) {
    for sequence in spare where sequence < committed { remove(sequence) }
  }

  /// Drops the oldest entries. One that is not committed stays, as it could not be read again.
  mutating func evict(downTo limit: Int, committed: UInt64, at now: Instant) {
    while let oldest = order.first, oldest.sequence < committed,
      bytes > limit || now - oldest.since > .seconds(Limits.queueCacheSeconds)
    {
      order.pop()
      remove(oldest.sequence)
      if order.isEmpty { self = Self() }
    }
  }
}
