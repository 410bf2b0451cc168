import Base

/// The contents of the entries that were written or read last, by sequence.
struct EntryCache<Value> {
  /// The bytes that an entry takes beside its contents.
  private static var overhead: Int { 96 }

  private var values: [UInt64: (value: Value, bytes: Int)] = [:]
  /// The oldest first. A removed entry stays here until its time is over.
  private var order = Fifo<(sequence: UInt64, since: Instant)>()
  private(set) var bytes = 0

  var isEmpty: Bool { order.isEmpty }

  subscript(sequence: UInt64) -> Value? { values[sequence]?.value }

  mutating func add(_ value: Value, bytes size: Int, of sequence: UInt64, at now: Instant) {
    guard values.updateValue((value, size), forKey: sequence) == nil else { return }
    bytes += size + Self.overhead
    order.append((sequence, now))
  }

  mutating func remove(_ sequence: UInt64) {
    if let old = values.removeValue(forKey: sequence) { bytes -= old.bytes + Self.overhead }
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
