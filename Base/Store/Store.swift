public import Base
internal import Glibc
internal import NodeLog
internal import Report
internal import Runs

/// The node's database: a log that one thread writes, RocksDB and files of runs to which another moves its rows, and a few
/// threads that read all three.
///
/// `submit` and `read` may be called from every thread. `get`, `scan` and the like block on the disk: call
/// them inside `read`, or where blocking is fine. No call may run during or after `close`.
public final class Store: Sendable {
  /// Raised when a change makes old programs misread the data.
  public static let format: UInt32 = 2
  /// In table `meta`; the value is the format as a big-endian u32.
  public static let formatKey = Array("format".utf8)

  public let path: String
  public let options: StoreOptions
  /// Findings at opening that an operator should know. Log them.
  public let openingNotes: [String]
  /// Sequence number that was recovered at open.
  public let recoveredSequence: UInt64

  let directory: DataDirectory
  private let current: CurrentDatabase
  let log: NodeLog
  let runs: RunFiles
  let logFlusher: LogFlusher
  let committer: Committer
  private let readers: WorkQueue
  private let upkeepQueue: WorkQueue
  /// Keep the reference for as long as anything of the database is in use: the store may open it anew meanwhile.
  var database: Database { current.value }
  /// Whether the last `reclaimIfShort` found the volume below `disk.min_free`.
  let wasShort = Lock(false)
  /// The written sequence at the last `reclaimDeleted`.
  let reclaimedAt = Lock<UInt64?>(nil)
  private let closed = Lock(false)
  /// When the last good backup was made, milliseconds since 1970.
  let backedUp: Lock<Int64?>
  let backupPath: Lock<String?> = Lock(nil)

  /// Is a store's database in this directory? Says nothing of whether it opens.
  public static func exists(at path: String) -> Bool { access(path + "/db", F_OK) == 0 }

  /// Opens or makes the store in directory `path` and starts its threads.
  ///
  /// Refuses, with `.conflict`: a directory in use; `.unimplemented`: a newer format; `.damaged`: a
  /// database that does not hold all it should; `.notFound`: none there and none to be made.
  public init(path: String, options: StoreOptions = StoreOptions()) throws(Fault) {
    self.path = path
    self.options = options
    let directory = try DataDirectory(
      path, create: options.createIfMissing, isOffline: options.isOffline,
      whenInUse: options.whenInUse, whenHeld: options.whenHeld)
    self.directory = directory
    var opening = Opening(directory: directory, options: options)
    let (database, log) = try opening.run()
    current = CurrentDatabase(database)
    self.log = log
    openingNotes = opening.notes
    recoveredSequence = log.point.sequence
    runs = RunFiles(
      directory.runs, cacheBytes: options.blockCacheBytes / 2,
      isDirect: opening.supportsDirectWrites)
    logFlusher = try LogFlusher(
      current: current, log: log, files: runs, options: options, path: path,
      isDirect: opening.supportsDirectWrites)
    // The mark of what is synced is written next.
    try log.secure()
    let mark = HeadMark(
      sequence: log.point.sequence, boot: BootID.current(), device: directory.device)
    committer = Committer(
      current: current, log: log, logFlusher: logFlusher, options: options, path: path, mark: mark,
      headFile: try MarkFile(directory.headMark, mark),
      syncFile: try MarkFile(directory.syncMark, mark))
    backedUp = Lock(nil)
    try directory.sync()
    readers = WorkQueue(named: "read", threads: Limits.readerThreads)
    upkeepQueue = WorkQueue(named: "upkeep", threads: 1)
    let last = readBackupTime()
    backedUp.withLock { $0 = last }
    let lastPath: String? = readBackupPath()
    backupPath.withLock { $0 = lastPath }
    committer.start()
  }

  /// Queues a write set; everything waiting is written as one entry of the log. `synced`: on disk before `done`. `reclaims`:
  /// it frees space, so the check of free space does not refuse it; nor does that refuse a set that deletes messages, or one
  /// for table `meta` alone. `done` runs on the thread that commits, in the order of submission, and must not block. `chain`:
  /// writes that must not overtake a failed one.
  /// `usesReserve`: taken down to half of `disk.min_free` and no further, in any table, so that on equal disks owners refuse
  /// before their followers do. `finishesWork`: the set adds no new work, and may lead to deletions, as the result of a stored
  /// call does; it is taken down to an eighth of `disk.min_free`. `isDeferred`: the commit thread is not woken, as the caller is
  /// about to call `commitInline`.
  public func submit(
    _ set: WriteSet, synced: Bool, reclaims: Bool = false, usesReserve: Bool = false,
    finishesWork: Bool = false, isObserved: Bool = true, chain: WriteChain? = nil,
    isDeferred: Bool = false, on done: @escaping @Sendable (CommitResult) -> Void
  ) {
    committer.submit(
      Submission(
        set: set, synced: synced, reclaims: reclaims, usesReserve: usesReserve,
        finishesWork: finishesWork, isObserved: isObserved, chain: chain, done: done),
      isDeferred: isDeferred)
  }

  /// Commits the waiting write sets on the calling thread, which must hold no lock that their `done` takes. They go to the commit
  /// thread instead if another commit is under way, or if they require a sync or a new segment.
  ///
  /// Even an unsynced write can block. `onStall` is then called on the commit thread, every 10 ms until the write returns.
  public func commitInline(onStall: @escaping @Sendable () -> Void) {
    committer.commitInline(onStall: onStall)
  }

  /// Has `observer` called with the write sets of each entry of the log, in order, but for those submitted with `isObserved`
  /// false. The call comes before the entry is seen by reads, or answered. On the thread that commits: it must not block.
  public func observe(_ observer: (@Sendable (CommittedEntry) -> Void)?) {
    committer.observer.withLock { $0 = observer.map(WriteObserver.init) }
  }

  /// Has the observer called before an entry's sync, not after it. A power cut may then lose what it has seen.
  public func observeBeforeSync(_ isOn: Bool) {
    committer.observesBeforeSync.withLock { $0 = isOn }
  }

  /// The number of the commit that is under way; nil: no write waits. The number stays the same while the disk hangs.
  public var commitUnderWay: UInt64? { committer.turnUnderWay }

  /// Writes and waits. For cold paths; never from the commit thread.
  public func write(_ set: WriteSet, synced: Bool, finishesWork: Bool = false) throws(Fault) {
    let signal = Signal()
    let answer = Lock<CommitResult?>(nil)
    submit(set, synced: synced, finishesWork: finishesWork) { result in
      answer.withLock { $0 = result }
      signal.raise()
    }
    signal.wait()
    if case .failure(let fault)? = answer.withLock({ $0 }) { throw fault }
  }

  /// Runs `work` on a reader thread. Jobs may run side by side and in any order.
  public func read(_ work: @escaping @Sendable (Store) -> Void) {
    readers.add { [self] in work(self) }
  }

  /// Runs `work` on the one thread for long jobs (compaction, checkpoint, verification), in order.
  public func upkeep(_ work: @escaping @Sendable (Store) -> Void) {
    upkeepQueue.add { [self] in work(self) }
  }

  /// Finishes submitted writes and queued jobs, flushes, syncs, and marks a clean end. The second call does nothing. The
  /// directory is free again when this returns.
  public func close() throws(Fault) {
    let first = closed.withLock { was in
      defer { was = true }
      return !was
    }
    guard first else { return }
    upkeepQueue.stop()
    readers.stop()
    directory.removeSnapshots()
    defer {
      database.shut()
      directory.release()
    }
    try committer.stop()
  }

  /// Notes in the lock file that this node serves, for a node that hands over to it.
  public func noteServing() { directory.noteServing() }

  /// After `close`: whether another process has opened the directory since (nil: none) and serves.
  public func successorServes() -> Bool? { directory.successorServes() }

  deinit {
    // An owner that forgot to close: stop the threads, leave the rest to the next open's recovery.
    if !closed.withLock({ $0 }) {
      upkeepQueue.stop()
      readers.stop()
      committer.abandon()
    }
  }
}
