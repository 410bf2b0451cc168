public import Base
internal import Glibc

/// How a store is opened.
public struct StoreOptions: Sendable {
  /// RocksDB's warnings go to `db/LOG`.
  var writesNotes: Bool = true
  /// Make the database when the directory holds none.
  public var createIfMissing = true
  /// Open although the log ends before the head mark (`archive.accept_torn_tail`): the missing writes are given up,
  /// knowingly.
  public var acceptTornTail = false
  /// Free bytes on the volume below which write sets are refused (`disk.min_free`). 0: no check.
  public var minFreeBytes = Limits.diskMinFreeBytes
  public var blockCacheBytes = Limits.blockCacheBytes
  /// Bytes of a memtable of table `records`; the other tables have a quarter.
  public var memtableBytes = 64 << 20
  /// Bytes of a segment of the log: so many are settled at once.
  public var logSegmentBytes = Limits.logSegmentBytes
  /// Bytes per second that RocksDB's flushes and compactions may write in all. 0: no limit.
  public var compactionBytesPerSecond = 0
  /// How often unsynced writes are synced in the background. 0: never.
  public var syncEveryMilliseconds = Limits.syncEveryMilliseconds
  /// The commit thread looks for the next write a little before it sleeps: not where it has the only processor.
  public var looksBeforeSleep = false
  /// A command opens the directory of a stopped node, and leaves it so that the node can start.
  public var isOffline = false
  /// Asked every few milliseconds while another process has the directory locked; true: wait on. It must not block.
  /// nil: a locked directory is an error at once.
  public var whenInUse: (@Sendable (DirectoryHolder) -> Bool)?
  /// Called once when the directory is ours, before the database in it is opened.
  public var whenHeld: (@Sendable () -> Void)?
  /// Called with a line that an operator should know: the disk takes no writes, or takes them again. It must not block.
  public var onNote: @Sendable (String) -> Void = { _ in }
  /// Called with the duration of each sync of the log: on the sync thread if `isPeriodic`, or else on the commit thread.
  public var onSync: @Sendable (Interval, _ isPeriodic: Bool) -> Void = { _, _ in }
  /// Called once with one line when the disk failed in a way that must not be retried (a failed fsync
  /// leaves unknown what is on disk). It should end the process; should it return, every later write is
  /// refused.
  public var onFatal: @Sendable (String) -> Void = StoreOptions.endProcess

  public init() {}

  /// The line on stderr and exit code 74 (EX_IOERR), without running exit handlers.
  @Sendable public static func endProcess(_ line: String) {
    let text = Array((line + "\n").utf8)
    _ = text.withUnsafeBytes { write(2, $0.baseAddress, $0.count) }
    _exit(74)
  }
}

/// The outcome of a write set: the store's sequence number after it, or why nothing of it was written.
public typealias CommitResult = Result<UInt64, Fault>
