/// Bounds of the store.
extension Limits {
  /// Bytes of a segment of the node's log: memory, disk, and how much of each a start may have to read.
  public static let logSegmentBytes = 32 << 20
  /// Segments that may wait to be settled, with the one that is written to; then writes wait.
  public static let logSegments = 4
  /// Microseconds for which a thread looks for its next work before it sleeps, where that comes at once.
  public static let shortWaitMicroseconds = 200
  /// Operations of a write that holds one publish. After larger writes no thread waits awake: other authors need its core.
  public static let singlePublishOperations = 8
  /// Bytes and write sets of one entry of the log; the rest waits for the next, microseconds later.
  public static let commitBatchBytes = 8 << 20
  public static let commitBatchSets = 4_096
  /// Bytes of RocksDB's own log before its oldest memtable is flushed: bounds the replay after kill -9.
  public static let walBytes = 256 << 20
  /// Bytes of the block cache (default; `store.cache`).
  public static let blockCacheBytes = 256 << 20
  /// Milliseconds between background syncs of unsynced writes, and of the synced mark. A longer time would cost more: the log's
  /// pages wait for the sync, and pages used again while they are warm are a third cheaper to fill.
  public static let syncEveryMilliseconds = 250
  /// Threads that read the archive for the loops.
  public static let readerThreads = 2
  /// Rows, and bytes of them, of a range that are deleted one by one; more: the range as a whole.
  public static let deleteRows = 4_096
  public static let deleteBytes = 4 << 20
  /// Milliseconds between looks at a backup that is being made; seconds without progress after which it is given up.
  public static let checkpointLookMilliseconds = 1_000
  public static let checkpointStallSeconds = 60
  /// Milliseconds between trial writes while the disk has no room; they double up to the second number while the
  /// trials succeed and the log still cannot be written.
  public static let spaceProbeMilliseconds = 500
  public static let spaceProbeMaxMilliseconds = 16_000
  /// Bytes of free room that a trial write wants besides those for the rows in memory: opening the database anew takes as many.
  public static let spaceProbeBytes = 4 << 20
  /// Milliseconds that readers get to end before a database is opened anew; else it is tried later. Seconds it gets to
  /// close; else the process ends.
  public static let reopenWaitMilliseconds = 2_000
  public static let reopenSeconds = 30
}
