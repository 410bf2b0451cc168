import Base

/// The ends of a queue's log. The engine is the log's only writer, so it knows an entry's sequence before the commit.
///
/// Every entry on a call repeats the call's row, which is 142 of the 229 bytes that a lone streamed part of 8 bytes takes in
/// the node's log. Version 0.3.0 takes a call's whole state from its newest entry, so a shorter row would fail running streams
/// in a rollback.
struct QueueLog {
  /// The engine has given up the entries before this place.
  var start = LogPlace(sequence: 1, offset: 0)
  /// The place of the next entry.
  private(set) var end = LogPlace(sequence: 1, offset: 0)
  /// The entries before this sequence are durable.
  private(set) var committed: UInt64 = 1
  private(set) var isEmpty = true
  private var uncommittedSizes = Fifo<Int>()
  private(set) var uncommittedBytes = 0

  init() {}

  init(stored sequences: Range<UInt64>) {
    start.sequence = sequences.lowerBound
    end.sequence = sequences.upperBound
    committed = sequences.upperBound
  }

  var next: UInt64 { end.sequence }
  var bytes: Int { end.offset - start.offset }

  /// Whether background work has to wait for commits. The bounds let it go on at speed while a far quorum answers.
  var isCongested: Bool {
    uncommittedSizes.count >= 4_096 || uncommittedBytes >= Limits.queueCallWindow
  }

  /// Continues the offsets of a checkpoint.
  mutating func resume(floor: LogPlace, tail: LogPlace) {
    start.offset = floor.offset
    end.offset = tail.offset
  }

  /// Counts an entry that is already stored.
  mutating func replay(bytes: Int, at sequence: UInt64) -> LogPlace {
    defer { end.offset += bytes }
    isEmpty = false
    return LogPlace(sequence: sequence, offset: end.offset, bytes: bytes)
  }

  mutating func append(bytes: Int) -> LogPlace {
    defer { end.sequence += 1 }
    uncommittedSizes.append(bytes)
    uncommittedBytes += bytes
    return replay(bytes: bytes, at: next)
  }

  /// Changes the size of an entry that has not left the engine. The offsets behind it stay a little too low.
  mutating func resize(_ sequence: UInt64, to bytes: Int) {
    invariant(sequence >= committed, "entry \(sequence) cannot change")
    let growth = bytes - exchange(&uncommittedSizes[Int(sequence - committed)], with: bytes)
    uncommittedBytes += growth
    end.offset += growth
  }

  /// Returns false if the entry has got another sequence than it was written for.
  mutating func commit(at sequence: UInt64) -> Bool {
    guard sequence == committed, let bytes = uncommittedSizes.pop() else { return false }
    uncommittedBytes -= bytes
    committed += 1
    return true
  }
}
