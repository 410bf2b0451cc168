public import Base
internal import Digest
internal import DiskFiles
internal import Glibc
internal import Report

/// A place in the log between two entries.
public struct LogPoint: Sendable, Hashable {
  /// Operations before it, ever.
  public var sequence: UInt64
  /// The segment that ends there, and the sum of its last entry.
  public var segment: UInt64
  public var sum: UInt64

  public init(sequence: UInt64 = 0, segment: UInt64 = 0, sum: UInt64 = 0) {
    self.sequence = sequence
    self.segment = segment
    self.sum = sum
  }
}

/// A segment of the log: entries in memory as they stand in its file, and the last operation on each key.
///
/// Big-endian. The head: magic u32, version u32, number u64, sequence u64 and sum u64 of the point where it begins, sum u64
/// over that. An entry: sum u64 over the rest, sum u64 of the entry before, sequence u64 before it, bytes u32, operations u32,
/// then the operations of its write sets. Sums are the low half of XXH3-128.
public final class LogSegment: @unchecked Sendable {
  static let headBytes = 40
  static let entryHeadBytes = 32
  private static let magic: UInt32 = 0x5048_4c47  // PHLG
  private static let version: UInt32 = 1

  /// The result of reading a key.
  public enum Finding: Equatable {
    case value([UInt8])
    case deleted
    /// No operation here is about the key.
    case nothing
  }

  private struct Rows: ~Copyable {
    var index: RowIndex
    var deleted = KeyRanges()
  }

  public let number: UInt64
  /// The bytes in use, the place of the next entry. The thread that appends changes them, and all below.
  private(set) var used = LogSegment.headBytes
  /// Where the next segment begins, once this one does not grow any more.
  public private(set) var end: LogPoint
  /// How many ranges of deleted keys are noted: their lists take memory beside the segment's.
  private(set) var rangeCount = 0
  let file: SegmentFile
  private let memory: SegmentMemory
  private let tables: [TableRows]

  /// The rows of one table; a class, as a lock holds no noncopyable value.
  private final class TableRows: @unchecked Sendable {
    private let guarding = Lock(())
    private var rows: Rows
    init(over memory: UnsafeRawPointer) { rows = Rows(index: RowIndex(over: memory)) }
    func change(_ body: (inout Rows) -> Void) { guarding.withLock { _ in body(&rows) } }
    /// It only borrows the rows, because `forEachRow` may be reading them.
    func read<R>(_ body: (borrowing Rows) -> R) -> R { guarding.withLock { _ in body(rows) } }
    /// Without the lock: only once the segment does not grow any more.
    func forEachRow(_ body: (LogOperation) throws(Fault) -> Void) throws(Fault) {
      var node = rows.index.next(0)
      while node != 0 {
        try body(rows.index.operation(node))
        node = rows.index.next(node)
      }
    }
  }

  init(_ file: SegmentFile, after begin: LogPoint, _ memory: SegmentMemory) {
    number = begin.segment + 1
    end = LogPoint(sequence: begin.sequence, segment: number, sum: begin.sum)
    self.file = file
    self.memory = memory
    tables = Table.allCases.map { _ in TableRows(over: memory.base) }
    writeHead(begin)
  }

  public var isEmpty: Bool { used == LogSegment.headBytes }
  public var bytesUsed: Int { used }

  func hasFreeSpace(for bytes: Int) -> Bool {
    used + LogSegment.entryHeadBytes + bytes <= memory.capacity
  }

  func allocateSpace(_ bytes: Int) throws(Fault) {
    try file.grow(to: min(used + bytes, memory.capacity))
  }

  // MARK: the head

  private func writeHead(_ begin: LogPoint) {
    put(LogSegment.magic, 0)
    put(LogSegment.version, 4)
    put(number, 8)
    put(begin.sequence, 16)
    put(begin.sum, 24)
    put(LogSegment.sum(memory.base, 32), 32)
  }

  /// The number of a segment and the point before it, from the first bytes of a file; nil: there is no whole head.
  static func head(_ bytes: [UInt8]) -> LogPoint? {
    guard bytes.count >= headBytes else { return nil }
    return bytes.withUnsafeBytes { all in
      func word(_ at: Int) -> UInt64 {
        UInt64(bigEndian: all.loadUnaligned(fromByteOffset: at, as: UInt64.self))
      }
      guard word(0) == UInt64(magic) << 32 | UInt64(version),
        word(32) == sum(all.baseAddress!, 32), word(8) > 0
      else { return nil }
      return LogPoint(sequence: word(16), segment: word(8) - 1, sum: word(24))
    }
  }

  private func put<T: FixedWidthInteger>(_ value: T, _ at: Int) {
    memory.base.storeBytes(of: value.bigEndian, toByteOffset: at, as: T.self)
  }

  private func word<T: FixedWidthInteger>(_ at: Int) -> T {
    T(bigEndian: memory.base.loadUnaligned(fromByteOffset: at, as: T.self))
  }

  private static func sum(_ start: UnsafeRawPointer, _ count: Int) -> UInt64 {
    xxh3_128(UnsafeRawBufferPointer(start: start, count: count)).low
  }

  // MARK: writing

  /// Writes the operations of some sets as one entry to the file. What the file did not take leaves no trace.
  /// - Returns: the place of the entry, for `show`.
  func append(_ sets: some Sequence<WriteSet>, bytes: Int, operations: Int) throws(Fault) -> Int {
    let entry = used
    var at = entry + LogSegment.entryHeadBytes
    for set in sets {
      set.bytes.withUnsafeBytes { from in
        if let start = from.baseAddress {
          memory.base.advanced(by: at).copyMemory(from: start, byteCount: from.count)
        }
        at += from.count
      }
    }
    invariant(
      at == entry + LogSegment.entryHeadBytes + bytes, "an entry of other bytes than announced")
    put(end.sum, entry + 8)
    put(end.sequence, entry + 16)
    put(UInt32(bytes), entry + 24)
    put(UInt32(operations), entry + 28)
    let sum = LogSegment.sum(memory.base + entry + 8, at - entry - 8)
    put(sum, entry)
    // The first entry takes the head along.
    let from = isEmpty ? 0 : entry
    try file.write(memory.base + from, at - from, at: from)
    used = at
    end.sum = sum
    end.sequence += UInt64(operations)
    return entry
  }

  /// Makes the operations of an entry visible to readers.
  func show(entry: Int) {
    var at = entry + LogSegment.entryHeadBytes
    let end = at + Int(word(entry + 24) as UInt32)
    // Operations on one table mostly stand together: its lock is taken once for them.
    while at < end {
      let table = LogOperation(memory.base + at).table
      tables[Int(table.rawValue)].change { rows in
        while at < end {
          let operation = LogOperation(memory.base + at)
          guard operation.table == table else { break }
          if operation.kind == .deleteRange {
            rows.index.remove(from: operation.key, to: operation.value)
            rangeCount -= rows.deleted.all.count
            rows.deleted.add(from: operation.key, to: operation.value)
            rangeCount += rows.deleted.all.count
          } else {
            rows.index.set(UInt32(at))
          }
          at += operation.bytes
        }
      }
    }
  }

  // MARK: replay

  /// Reads the file and takes its entries as far as they are whole and follow each other. Older entries behind them are written
  /// over, and never read.
  func replay() throws(Fault) {
    var loaded = 0
    func load(_ end: Int) throws(Fault) -> Bool {
      if end > loaded {
        loaded = try file.read(into: memory.base, from: loaded, to: end, most: memory.capacity)
      }
      return end <= loaded
    }
    while try load(used + LogSegment.entryHeadBytes) {
      let bytes = Int(word(used + 24) as UInt32)
      guard word(used + 8) == end.sum, word(used + 16) == end.sequence,
        try load(used + LogSegment.entryHeadBytes + bytes), isWhole(entry: used, bytes)
      else { return }
      let entry = used
      end.sum = word(entry)
      end.sequence += UInt64(word(entry + 28) as UInt32)
      used = entry + LogSegment.entryHeadBytes + bytes
      show(entry: entry)
    }
  }

  /// Writes again what was read: a sync that failed before the last end may have left pages that count as written and are not.
  func rewrite() throws(Fault) { if !isEmpty { try file.write(memory.base, used, at: 0) } }

  private func isWhole(entry: Int, _ bytes: Int) -> Bool {
    guard
      word(entry) == LogSegment.sum(memory.base + entry + 8, LogSegment.entryHeadBytes - 8 + bytes)
    else { return false }
    // The sum vouches for the operations; a program that wrote others is newer, and has another version in the head.
    var at = entry + LogSegment.entryHeadBytes
    let end = at + bytes
    while at < end {
      guard LogOperation.isWhole(memory.base + at, in: end - at) else { return false }
      at += LogOperation(memory.base + at).bytes
    }
    return true
  }

  // MARK: reading

  public func look(_ table: Table, _ key: [UInt8]) -> Finding {
    key.withUnsafeBytes { key in
      tables[Int(table.rawValue)].read { rows in
        let node = rows.index.first(atOrAfter: key)
        if node != 0 {
          let operation = rows.index.operation(node)
          if compareKeys(operation.key, key) == 0 {
            return operation.kind == .put ? .value([UInt8](operation.value)) : .deleted
          }
        }
        return rows.deleted.holds(key) ? .deleted : .nothing
      }
    }
  }

  /// A part of a table's rows here, in order. The operations live as long as the segment.
  public struct Part {
    public var operations: [LogOperation] = []
    /// Ranges whose older rows are deleted.
    public var deleted = KeyRanges()
    /// No row follows in the range that was asked for.
    public var isEnd = false
    public init() {}
  }

  /// Up to `count` operations on keys of `from ..< to`; with `isReverse` the last ones, from the last down.
  public func part(
    _ table: Table, from: [UInt8], to: [UInt8]?, count: Int, isReverse: Bool
  ) -> Part {
    from.withUnsafeBytes { from in
      if let to { return to.withUnsafeBytes { part(table, from, $0, count, isReverse) } }
      return part(table, from, nil, count, isReverse)
    }
  }

  private func part(
    _ table: Table, _ from: UnsafeRawBufferPointer, _ to: UnsafeRawBufferPointer?, _ count: Int,
    _ isReverse: Bool
  ) -> Part {
    tables[Int(table.rawValue)].read { rows in
      var part = Part()
      part.deleted = rows.deleted.meeting(from, to)
      var node = isReverse ? rows.index.last(before: to) : rows.index.first(atOrAfter: from)
      while node != 0 {
        let operation = rows.index.operation(node)
        if isReverse {
          if compareKeys(operation.key, from) < 0 { break }
        } else if let to, compareKeys(operation.key, to) >= 0 {
          break
        }
        if part.operations.count == count { return part }
        part.operations.append(operation)
        node = isReverse ? rows.index.last(before: operation.key) : rows.index.next(node)
      }
      part.isEnd = true
      return part
    }
  }

  // MARK: settling, once the segment does not grow any more

  /// Ranges of a table whose older rows are deleted.
  public func deletedRanges(_ table: Table) -> [KeyRanges.Range] {
    tables[Int(table.rawValue)].read { $0.deleted.all }
  }

  /// Calls `body` with the last operation on each key, in the order of keys. Readers are not held up.
  public func forEachRow(_ table: Table, _ body: (LogOperation) throws(Fault) -> Void) throws(Fault)
  {
    try tables[Int(table.rawValue)].forEachRow(body)
  }

  /// Returns once everything that was written to the file is on disk.
  public func sync() throws(Fault) {
    // A failed sync has lost pages, whatever its errno, so it is never an outage that may end.
    if !file.sync() { throw Fault(.internal, systemFault("fdatasync", file.path).detail) }
  }
}
