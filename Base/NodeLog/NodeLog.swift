public import Base
internal import DiskFiles
internal import Glibc
internal import Report

/// The node's one log: write sets in the order in which they were answered, in segments.
///
/// One thread appends. Segments that are full wait until their rows are settled elsewhere; their files are then used again.
public final class NodeLog: @unchecked Sendable {
  private struct State {
    /// Not settled yet, the newest first.
    var segments: [LogSegment] = []
    /// Whether the newest one may grow.
    var isOpen = false
    /// Number of the last segment that is settled.
    var flushed: UInt64
    var free: [SegmentFile] = []
  }

  /// The segments that were not settled at one moment, the newest first.
  public struct Unflushed: Sendable {
    public let segments: [LogSegment]
    let flushed: UInt64
  }

  private let directory: String
  private let pool: SegmentPool
  private let state: Lock<State>
  private var active: LogSegment?
  private var files: Int
  /// The end of the log: where the next entry goes.
  public private(set) var point: LogPoint

  /// Ranges of deleted keys that a segment may note; beyond, the next entry begins a segment.
  private static let mostRanges = 4_096

  /// Reads all that follows `flushed`, and makes nothing. A log that ends early is no fault here: `point` says how far it goes.
  /// - Parameter segmentBytes: memory and disk of a segment.
  public init(_ directory: String, after flushed: LogPoint, segmentBytes: Int) throws(Fault) {
    self.directory = directory
    pool = SegmentPool(usual: segmentBytes)
    var found: [LogPoint: SegmentFile] = [:]
    var free: [SegmentFile] = []
    for name in listDirectory(directory).sorted() where name.hasSuffix(".log") {
      let file = try SegmentFile(directory + "/" + name, makes: false)
      // Two files with one head: a copy that somebody left. Either is as good.
      if let begin = LogSegment.head(try file.head(LogSegment.headBytes)), found[begin] == nil {
        found[begin] = file
      } else {
        free.append(file)
      }
    }
    files = found.count + free.count
    var segments: [LogSegment] = []
    point = flushed
    while let file = found.removeValue(forKey: point) {
      let segment = LogSegment(file, after: point, pool.take(atLeast: file.size))
      try segment.replay()
      segments.insert(segment, at: 0)
      // The next segment takes the number of one without entries.
      if !segment.isEmpty { point = segment.end }
    }
    free += found.values
    active = segments.first
    state = Lock(
      State(
        segments: segments, isOpen: active != nil, flushed: flushed.segment, free: free))
  }

  private func makeFile() throws(Fault) -> SegmentFile {
    guard mkdir(directory, 0o700) == 0 || errno == EEXIST else {
      throw systemFault("create", directory)
    }
    var path: String
    repeat {
      path = "\(directory)/\(files).log"
      files += 1
    } while access(path, F_OK) == 0
    let file = try SegmentFile(path, makes: true)
    for name in [directory, directory + "/.."] { try syncDirectory(name) }
    return file
  }

  // MARK: writing, on one thread

  /// Whether an entry with so many bytes of operations goes into the segment in use.
  public func hasFreeSpace(for bytes: Int) -> Bool {
    guard let active else { return false }
    return active.hasFreeSpace(for: bytes) && active.rangeCount < NodeLog.mostRanges
  }

  /// Whether the segment in use deletes a range of rows.
  public var hasOpenDeletions: Bool { active?.rangeCount ?? 0 > 0 }

  /// Begins another segment, large enough for an entry of so many bytes. The one before is then ready to be settled.
  public func beginSegment(for bytes: Int) throws(Fault) {
    // One without entries would leave its number to the next.
    let empty = active?.isEmpty == true ? active : nil
    let free = state.withLock { state in
      if let empty {
        state.segments.removeFirst()
        state.free.append(empty.file)
        state.isOpen = false
      }
      return state.free.popLast()
    }
    if empty != nil { active = nil }
    let file = if let free { free } else { try makeFile() }
    file.begin()
    let wanted = LogSegment.headBytes + LogSegment.entryHeadBytes + bytes
    let next = LogSegment(file, after: point, pool.take(atLeast: wanted))
    active = next
    state.withLock { state in
      state.segments.insert(next, at: 0)
      state.isOpen = true
    }
  }

  /// Ends the segment in use, so that all that was written can be settled.
  /// - Returns: the number of the last segment with entries.
  @discardableResult
  public func seal() -> UInt64 {
    guard let active else { return point.segment }
    if active.isEmpty { return active.number - 1 }
    self.active = nil
    state.withLock { $0.isOpen = false }
    return active.number
  }

  /// Writes sets as one entry to the segment in use. When it fails nothing was written, as far as a reader of the log can tell.
  /// - Returns: the entry, for `show`.
  public func append(
    _ sets: some Sequence<WriteSet>, bytes: Int, operations: Int
  ) throws(Fault) -> Int {
    guard let active else { invariantFailure("no segment is in use") }
    let entry = try active.append(sets, bytes: bytes, operations: operations)
    point = active.end
    return entry
  }

  /// Whether enough was written for `beginWriting`.
  public var needsWriting: Bool { active?.file.needsWriting ?? false }

  /// Shows the rows of an entry to readers.
  public func show(entry: Int) { active?.show(entry: entry) }

  /// Takes room for more bytes from the file system, as the next writes will.
  public func probeSpace(_ bytes: Int) throws(Fault) {
    if !hasFreeSpace(for: 0) { try beginSegment(for: 0) }
    try active?.allocateSpace(bytes)
  }

  // MARK: on any thread

  /// Makes sure that all that was read at opening is on disk.
  public func secure() throws(Fault) {
    for segment in state.withLock({ $0.segments }) { try segment.rewrite() }
    try sync()
  }

  /// Tells the kernel to begin writing the newest segments, so that a sync has little left to do.
  public func beginWriting() {
    for segment in state.withLock({ $0.segments }).prefix(2) { segment.file.beginWriting() }
  }

  /// Syncs all segments that are not settled. After a failure it is unknown what is on disk.
  public func sync() throws(Fault) {
    for segment in state.withLock({ $0.segments }) { try segment.sync() }
  }

  /// Segments with rows that are not settled.
  public var unflushed: Unflushed {
    state.withLock { Unflushed(segments: $0.segments, flushed: $0.flushed) }
  }

  /// Whether nothing was settled since that is newer than the segments found then: else a reader may find older rows there
  /// than elsewhere.
  public func isCurrent(_ found: Unflushed) -> Bool {
    state.withLock { state in
      if let newest = found.segments.first { return state.flushed < newest.number }
      return state.segments.isEmpty && state.flushed == found.flushed
    }
  }

  /// The oldest segment that does not grow any more; nil: there is none.
  public var oldestFull: LogSegment? {
    state.withLock { state in
      state.segments.count > (state.isOpen ? 1 : 0) ? state.segments.last : nil
    }
  }

  public var unflushedCount: Int { state.withLock { $0.segments.count } }

  /// Bytes of entries that are not settled.
  public var unflushedBytes: Int {
    state.withLock { $0.segments.reduce(0) { $0 + $1.bytesUsed } }
  }

  /// Frees the memory that waits for the next segments.
  public func releaseSpareMemory() { pool.removeAll() }

  /// Deletes the files that wait for the next segments. Their rows are flushed, so a file that stays behind does no harm.
  public func removeSpareFiles() {
    for file in state.withLock({ exchange(&$0.free, with: []) }) { unlink(file.path) }
  }

  /// Lets go of the oldest segment, whose rows are settled and on disk.
  public func release(_ segment: LogSegment) {
    state.withLock { state in
      invariant(state.segments.last === segment, "segment \(segment.number) is not the oldest")
      state.segments.removeLast()
      state.flushed = segment.number
      state.free.append(segment.file)
    }
  }
}
