import Activity
import Base

/// The latest calls of a queue that have ended. Failed, slow and ordinary calls each have a ring buffer, so that a flood of one
/// kind does not push out the others.
struct EndedCalls {
  /// Grows on demand, so a quiet queue pays only for the calls that it has had.
  private struct RingBuffer {
    private(set) var records: [CallRecord] = []
    /// The index of the oldest record; 0 until the buffer is full.
    private var oldest = 0

    mutating func add(_ record: consuming CallRecord, capacity: Int) {
      if records.count < capacity { return records.append(record) }
      records[oldest] = record
      oldest = oldest + 1 == capacity ? 0 : oldest + 1
    }

    mutating func remove(where isMeant: (CallRecord) -> Bool) {
      guard records.contains(where: isMeant) else { return }
      records = (records[oldest...] + records[..<oldest]).filter { !isMeant($0) }
      oldest = 0
    }

    /// Keeps the newest records, and frees the memory of the others.
    mutating func shrink(to count: Int) {
      guard count < records.count else { return }
      records = (records.count - count..<records.count).map {
        records[(oldest + $0) % records.count]
      }
      oldest = 0
    }
  }

  private var failed = RingBuffer()
  private var slow = RingBuffer()
  private var ordinary = RingBuffer()
  /// An exponentially weighted mean of about the last 64 answered calls' times.
  private var usualNanoseconds: Int64 = 0
  private(set) var lastAddedAt = Instant.zero

  var count: Int { failed.records.count + slow.records.count + ordinary.records.count }

  mutating func add(_ record: consuming CallRecord, at now: Instant) {
    lastAddedAt = now
    if record.state.isFailure { return failed.add(record, capacity: HistoryLimits.failedCalls) }
    let time = record.trace.totalTime(at: now)
    // Where every call takes seconds, only those that stand out are worth the place.
    let isSlow = time.nanoseconds >= 2 * usualNanoseconds && time >= CallSelection.slow
    usualNanoseconds += (time.nanoseconds - usualNanoseconds) / 64
    if isSlow || record.trace.isEventful {
      slow.add(record, capacity: HistoryLimits.slowCalls)
    } else {
      ordinary.add(record, capacity: HistoryLimits.ordinaryCalls)
    }
  }

  /// Ordinary calls go first, then slow ones. Each of these kinds may keep a quarter.
  mutating func shrink(to limit: Int) {
    ordinary.shrink(to: max(limit - failed.records.count - slow.records.count, limit / 4))
    slow.shrink(to: max(limit - failed.records.count - ordinary.records.count, limit / 4))
    failed.shrink(to: limit - slow.records.count - ordinary.records.count)
  }

  mutating func remove(where isMeant: (CallRecord) -> Bool) {
    failed.remove(where: isMeant)
    slow.remove(where: isMeant)
    ordinary.remove(where: isMeant)
  }

  func records(where isMeant: (CallRecord) -> Bool) -> [CallRecord] {
    failed.records.filter(isMeant) + slow.records.filter(isMeant) + ordinary.records.filter(isMeant)
  }
}
