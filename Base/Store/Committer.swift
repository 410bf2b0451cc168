internal import Base
internal import CRocksDB
internal import DiskFiles
internal import Glibc
internal import NodeLog
internal import Report

/// The commit thread, and the one beside it that syncs unsynced writes.
///
/// Order of a commit: one entry to the log (synced when any set in it asked), head mark to the page cache, answers. So the mark
/// covers every write that was answered.
///
/// While the commit thread has no work, another thread may commit in its place (`commitInline`). The commit thread then is the
/// watchdog of that commit.
final class Committer: @unchecked Sendable {
  private struct Queue {
    var waiting: [Submission] = []
    /// Calls that want all that waits now to be settled.
    var seals: [() -> Void] = []
    /// The commit thread sleeps and must be woken.
    var idle = false
    var stopping = false
    /// Counts the commits that have ended.
    var turn: UInt64 = 0
    /// The inline commit that is under way. No other commit begins before its end.
    var inline: InlineCommit?
    /// An inline commit has begun since the commit thread last went to rest.
    var hadInline = false
    /// The commit thread looks at the queue again within `watchMilliseconds` of falling asleep.
    var isWatching = false
    /// The commit thread is committing, or makes the trial writes of an outage.
    var isThreadWriting = false

    var hasWork: Bool { !waiting.isEmpty || !seals.isEmpty || stopping }

    /// Returns whether the caller must wake the commit thread. An inline commit does so at its end.
    mutating func takeWakeUp() -> Bool { inline == nil && hasWork && exchange(&idle, with: false) }
  }

  private struct InlineCommit {
    let onStall: @Sendable () -> Void
  }

  /// The next step of the commit thread.
  private enum Step {
    case commit(seals: [() -> Void])
    /// Waits for the end of the inline commit with this number.
    case watch(turn: UInt64)
    case rest(isWatching: Bool)
    case retryOutage
    case end
  }

  /// An inline commit that lasts one or two such periods has stalled. Far above the microseconds of a write to the page cache,
  /// and far below any timeout between nodes.
  private static let watchMilliseconds = 10

  /// Counters, for metrics.
  struct Figures: Sendable {
    var batches: UInt64 = 0
    var sets: UInt64 = 0
    var operations: UInt64 = 0
    var bytes: UInt64 = 0
    var syncs: UInt64 = 0
    var refused: UInt64 = 0
    var written: UInt64 = 0
    var synced: UInt64 = 0
    /// `failed` has ended writing for good; `problem` is the last one, while it lasts.
    var failed: Fault?
    var problem: Fault?
  }

  let current: CurrentDatabase
  let log: NodeLog
  let logFlusher: LogFlusher
  let options: StoreOptions
  let path: String
  let mark: HeadMark
  let headFile: MarkFile
  private let syncFile: MarkFile
  /// Read and written only by the thread that commits, and by one that has joined the commit thread.
  var outage: Outage?
  var lastOutage: Outage?
  /// Free bytes of the volume, and the millisecond in which it was asked.
  private var free: Int?
  private var freeAt = -1
  /// The free bytes that any thread has measured last.
  let lastFree = Lock(Int.max)
  private let queue = Lock(Queue())
  /// The last write was one synced publish.
  private var isAlone = false
  private var nextComesSoon = Guess()
  private let wake = Signal()
  private let syncWake = Signal()
  private let syncStop = Lock(false)
  private let threads = Lock<[WorkerThread]>([])
  let figures: Lock<Figures>
  /// Gets the write sets of each entry once it is in the log. On the thread that commits.
  let observer = Lock<WriteObserver?>(nil)
  let observesBeforeSync = Lock(false)

  init(
    current: CurrentDatabase, log: NodeLog, logFlusher: LogFlusher, options: StoreOptions,
    path: String,
    mark: HeadMark, headFile: MarkFile, syncFile: MarkFile
  ) {
    self.current = current
    self.log = log
    self.logFlusher = logFlusher
    self.options = options
    self.path = path
    self.mark = mark
    self.headFile = headFile
    self.syncFile = syncFile
    figures = Lock(Figures(written: mark.sequence, synced: mark.sequence))
  }

  func start() {
    logFlusher.start { [self] text in _ = fail(text) }
    threads.withLock { threads in
      threads.append(WorkerThread(named: "store-commit") { [self] in runCommits() })
      if options.syncEveryMilliseconds > 0 {
        threads.append(WorkerThread(named: "store-sync") { [self] in runSyncs() })
      }
    }
  }

  func submit(_ submission: Submission, isDeferred: Bool) {
    let (taken, sleeping) = queue.withLock { queue in
      guard !queue.stopping else { return (false, false) }
      queue.waiting.append(submission)
      return (true, !isDeferred && queue.takeWakeUp())
    }
    if !taken {
      submission.done(.failure(Fault(.draining, "the store is closed")))
    } else if sleeping {
      wake.raise()
    }
  }

  var turnUnderWay: UInt64? { queue.withLock { $0.idle && $0.inline == nil ? nil : $0.turn } }

  // MARK: inline commits

  func commitInline(onStall: @escaping @Sendable () -> Void) {
    var group: [Submission] = []
    var bytes = 0
    let wakes = queue.withLock { queue in
      guard let size = inlineBytes(of: queue) else { return queue.takeWakeUp() }
      bytes = size
      swap(&group, &queue.waiting)
      queue.inline = InlineCommit(onStall: onStall)
      queue.hadInline = true
      return !exchange(&queue.isWatching, with: true)
    }
    if wakes { wake.raise() }
    if group.isEmpty { return }
    commit(group[...], bytes)
    let hasMore = queue.withLock { queue in
      queue.inline = nil
      queue.turn += 1
      return queue.takeWakeUp()
    }
    if hasMore { wake.raise() }
  }

  /// The bytes that wait, if the log is free and they make one entry that requires neither a sync nor a new segment.
  private func inlineBytes(of queue: borrowing Queue) -> Int? {
    guard queue.idle, !queue.isThreadWriting, queue.inline == nil, outage == nil,
      (1...Limits.commitBatchSets).contains(queue.waiting.count),
      !queue.waiting.contains(where: \.synced)
    else { return nil }
    let bytes = queue.waiting.reduce(0) { $0 + $1.set.bytes.count }
    return bytes <= Limits.commitBatchBytes && log.hasFreeSpace(for: bytes) ? bytes : nil
  }

  // MARK: commit thread

  private func runCommits() {
    var group: [Submission] = []
    while true {
      switch queue.withLock({ nextStep(&$0, taking: &group) }) {
      case .commit(let seals):
        commitAll(group)
        group.removeAll(keepingCapacity: true)
        for seal in seals { seal() }
      case .watch(let turn):
        if wake.wait(milliseconds: Self.watchMilliseconds) { continue }
        queue.withLock { $0.turn == turn ? $0.inline : nil }?.onStall()
      case .rest(let isWatching):
        rest(isWatching: isWatching)
      case .retryOutage:
        // Tried without a write, too: no client may come as long as the node says that it takes nothing.
        if !wake.wait(milliseconds: Limits.spaceProbeMilliseconds) { _ = endOutage() }
      case .end:
        return
      }
    }
  }

  private func nextStep(_ queue: inout Queue, taking group: inout [Submission]) -> Step {
    queue.idle = true
    if queue.inline != nil { return .watch(turn: queue.turn) }
    queue.isThreadWriting = true
    if !queue.waiting.isEmpty || !queue.seals.isEmpty {
      queue.idle = false
      swap(&group, &queue.waiting)
      return .commit(seals: exchange(&queue.seals, with: []))
    }
    if queue.stopping { return .end }
    if outage != nil { return .retryOutage }
    queue.isThreadWriting = false
    queue.isWatching = exchange(&queue.hadInline, with: false)
    return .rest(isWatching: queue.isWatching)
  }

  /// Sleeps until there is work. Sleeping and waking take longer than an author who waits for each write needs for the next
  /// one, most of all on virtual machines.
  private func rest(isWatching: Bool) {
    if isAlone, !isWatching, nextComesSoon.isDue() {
      let isFound = wake.look(microseconds: Limits.shortWaitMicroseconds)
      nextComesSoon.note(isRight: isFound)
      if isFound { return }
    }
    if isWatching { _ = wake.wait(milliseconds: Self.watchMilliseconds) } else { wake.wait() }
  }

  /// Cuts the waiting write sets into entries within the bounds.
  private func commitAll(_ waiting: [Submission]) {
    isAlone =
      waiting.count == 1 && waiting[0].synced && options.looksBeforeSleep
      && waiting[0].set.operations <= Limits.singlePublishOperations
    var start = 0
    while start < waiting.count {
      var end = start
      var bytes = 0
      while end < waiting.count, end - start < Limits.commitBatchSets {
        let next = waiting[end].set.bytes.count
        if end > start && bytes + next > Limits.commitBatchBytes { break }
        bytes += next
        end += 1
      }
      commit(waiting[start..<end], bytes)
      queue.withLock { $0.turn += 1 }
      start = end
    }
  }

  private func commit(_ group: ArraySlice<Submission>, _ bytes: Int) {
    if let failed = figures.withLock({ $0.failed }) {
      figures.withLock { $0.refused += UInt64(group.count) }
      for submission in group { submission.done(.failure(failed)) }
      return
    }
    // Rows that cannot be settled for damage would fill the log for good.
    if let fault = logFlusher.problem, fault.code == .damaged {
      figures.withLock { $0.problem = fault }
      return refuse(group, fault)
    }
    guard endOutage() else { return refuse(group, outage?.fault ?? Fault(.unavailable)) }
    let spaceFault = spaceFor(bytes)
    var entry = Entry()
    // In order, so that a refusal breaks its chain before the next of the chain is looked at.
    let refusals = group.map { submission -> Fault? in
      if let refusal = refusal(of: submission, spaceFault) { return refusal }
      entry.add(submission)
      if spaceFault != nil, submission.freesSpace, !submission.set.isEmpty { entry.reclaims = true }
      return nil
    }
    var result = CommitResult.success(figures.withLock { $0.written })
    if entry.operations > 0 || entry.isSynced { result = write(entry) }
    if case .failure = result {
      for submission in group { submission.chain?.fail() }
    }
    let answers = refusals.map { $0.map { .failure($0) } ?? result }
    // Counted before anyone is answered, so that a caller with an answer finds its write counted.
    figures.withLock { figures in
      for answer in answers {
        if case .failure = answer { figures.refused += 1 } else { figures.sets += 1 }
      }
    }
    for (submission, answer) in zip(group, answers) { submission.done(answer) }
  }

  /// Refuses a group untried, as all writes are during an outage.
  private func refuse(_ group: ArraySlice<Submission>, _ fault: Fault) {
    figures.withLock { $0.refused += UInt64(group.count) }
    for submission in group { submission.chain?.fail() }
    for submission in group { submission.done(.failure(fault)) }
  }

  /// Why a set is not even tried.
  private func refusal(of submission: Submission, _ spaceFault: Fault?) -> Fault? {
    if let chain = submission.chain, chain.isBroken {
      return Fault(.unavailable, "an earlier write of the same shard failed")
    }
    guard let spaceFault, !submission.freesSpace else { return nil }
    if submission.finishesWork, free ?? 0 > options.minFreeBytes / 8 + submission.set.bytes.count {
      return nil
    }
    if !submission.usesReserve, submission.set.isOnlyMeta { return nil }
    if submission.usesReserve, free ?? 0 > options.minFreeBytes / 2 + submission.set.bytes.count {
      return nil
    }
    submission.chain?.fail()
    return spaceFault
  }

  /// The fault to answer with when the volume has no room for so many bytes.
  private func spaceFor(_ bytes: Int) -> Fault? {
    guard options.minFreeBytes > 0 else { return nil }
    let now = monotonicMilliseconds()
    // No disk is written at 50 GB/s, so a gigabyte to spare lasts 20 ms.
    let checkInterval = free ?? 0 > options.minFreeBytes + (1 << 30) ? 20 : 1
    if now - freeAt >= checkInterval {
      free = Volume(path)?.free
      freeAt = now
      lastFree.withLock { $0 = free ?? .max }
    }
    guard let free else { return nil }
    guard free < options.minFreeBytes + bytes else { return nil }
    return Fault(
      .diskFull,
      "\(path): \(free) bytes free, less than disk.min_free (\(options.minFreeBytes)) and \(bytes) to write"
    )
  }

  /// Write sets that go to the log as one.
  private struct Entry {
    var sets: [WriteSet] = []
    var bytes = 0
    var operations = 0
    var isSynced = false
    /// The sets for the observer.
    var observed = CommittedEntry(position: 0, sets: [], requiresSync: [])
    /// There is no room, but for what frees some.
    var reclaims = false

    mutating func add(_ submission: Submission) {
      isSynced = isSynced || submission.synced
      guard !submission.set.isEmpty else { return }
      sets.append(submission.set)
      if submission.isObserved {
        observed.sets.append(submission.set)
        observed.requiresSync.append(submission.synced)
      }
      bytes += submission.set.bytes.count
      operations += submission.set.operations
    }
  }

  private func write(_ entry: Entry) -> CommitResult {
    var place: Int?
    do throws(Fault) {
      if entry.operations > 0 {
        if !log.hasFreeSpace(for: entry.bytes) {
          do throws(Fault) { try logFlusher.waitForSpace() } catch {
            return .failure(beginOutage(error))
          }
          try log.beginSegment(for: entry.bytes)
          logFlusher.look()
        }
        place = try log.append(entry.sets, bytes: entry.bytes, operations: entry.operations)
      }
    } catch {
      // The state of the disk stays known only when it ran out of room.
      return .failure(error.isDiskOutage ? beginOutage(error) : fail(error.detail))
    }
    let isEarly = entry.isSynced && observesBeforeSync.withLock { $0 }
    if isEarly { report(entry.observed) }
    if entry.isSynced {
      do throws(Fault) { try syncLog(isPeriodic: false) } catch {
        return .failure(fail(error.detail))
      }
    }
    if !isEarly { report(entry.observed) }
    if log.needsWriting, !entry.isSynced {
      if options.syncEveryMilliseconds > 0 { syncWake.raise() } else { log.beginWriting() }
    }
    if let place { log.show(entry: place) }
    // Deleted rows give back their room once the deletion is settled.
    if entry.reclaims {
      log.seal()
      logFlusher.look()
    }
    var mark = mark
    mark.sequence = log.point.sequence
    var problem: Fault?
    if !headFile.writeNext(mark) {
      let fault = systemFault("write", headFile.path)
      guard fault.isDiskOutage else { return .failure(fail(fault.detail)) }
      // The entry is in the log and stays written. A mark that is behind says too little, never too much.
      problem = beginOutage(fault)
    }
    figures.withLock {
      $0.batches += 1
      $0.operations += UInt64(entry.operations)
      $0.bytes += UInt64(entry.bytes)
      $0.written = mark.sequence
      $0.problem = problem
      if entry.isSynced {
        $0.syncs += 1
        $0.synced = mark.sequence
      }
    }
    return .success(mark.sequence)
  }

  private func syncLog(isPeriodic: Bool) throws(Fault) {
    let start = monotonicNanoseconds()
    try log.sync()
    options.onSync(Interval(nanoseconds: Int64(monotonicNanoseconds() - start)), isPeriodic)
  }

  private func report(_ entry: consuming CommittedEntry) {
    entry.position = log.point.sequence
    if !entry.sets.isEmpty { observer.withLock { $0 }?.receive(entry) }
  }

  func fail(_ text: String) -> Fault {
    let fault = Fault(.internal, "writing has stopped: \(text)")
    let first = figures.withLock { figures in
      defer { figures.failed = figures.failed ?? fault }
      return figures.failed == nil
    }
    if first {
      options.onFatal(
        "posthouse: \(path): writing failed, and what is on disk is unknown; not retried: \(text)")
    }
    return fault
  }

  // MARK: sync thread

  /// Ends when told; syncs at most once per period, and only when there are unsynced writes. Has the kernel begin writing
  /// meanwhile, beside the commits.
  private func runSyncs() {
    var due = monotonicMilliseconds() + options.syncEveryMilliseconds
    while !syncStop.withLock({ $0 }) {
      let left = due - monotonicMilliseconds()
      if left > 0, syncWake.wait(milliseconds: left) {
        log.beginWriting()
      } else {
        syncWritten()
        due = monotonicMilliseconds() + options.syncEveryMilliseconds
      }
    }
  }

  private var lastMarked = UInt64.max

  /// The log first, then the mark that vouches for it.
  private func syncWritten() {
    let now = figures.withLock { ($0.written, $0.synced, $0.failed) }
    guard now.2 == nil else { return }
    if now.0 > now.1 {
      do throws(Fault) {
        try syncLog(isPeriodic: true)
      } catch {
        _ = fail(error.detail)
        return
      }
      figures.withLock { $0.synced = max($0.synced, now.0) }
    }
    let synced = figures.withLock { $0.synced }
    guard synced != lastMarked else { return }
    var mark = mark
    mark.sequence = synced
    guard syncFile.write(mark) else {
      let fault = systemFault("write", syncFile.path)
      // Tried again after the next period.
      if !fault.isDiskOutage { _ = fail(fault.detail) }
      return
    }
    guard syncFile.sync() else {
      _ = fail(systemFault("sync", syncFile.path).detail)
      return
    }
    lastMarked = synced
  }

  // MARK: end

  private func join() {
    queue.withLock { $0.stopping = true }
    wake.raise()
    syncStop.withLock { $0 = true }
    syncWake.raise()
    let all = threads.withLock { exchange(&$0, with: []) }
    for thread in all { thread.join() }
  }

  /// Ends the threads after the queued writes.
  func abandon() {
    join()
    logFlusher.stop()
  }

  /// Ends the threads, moves all rows to files, syncs, and writes both marks. A log that cannot be settled is read again at the
  /// next start.
  func stop() throws(Fault) {
    join()
    let last = log.seal()
    if figures.withLock({ $0.failed }) == nil { try? logFlusher.wait(for: last) }
    logFlusher.stop()
    if let failed = figures.withLock({ $0.failed }) { throw failed }
    try log.sync()
    let database = current.value
    // Without room the tables stay as they are, for the next start.
    if logFlusher.problem == nil { try? database.flushAll() }
    var mark = mark
    mark.sequence = figures.withLock { $0.written }
    guard headFile.write(mark), headFile.sync(), syncFile.write(mark), syncFile.sync() else {
      throw systemFault("write", syncFile.path)
    }
  }

  /// Ends the segment in use if it deletes ranges of rows, whose space comes back once it is flushed. Does not wait.
  func flushDeletions() {
    queue.withLock { queue in
      guard !queue.stopping, queue.seals.isEmpty else { return }
      queue.seals.append { [self] in
        guard log.hasOpenDeletions, log.unflushedCount == 1 else { return }
        log.seal()
        logFlusher.look()
      }
    }
    wake.raise()
  }

  /// Ends the segment in use, so that all that was written before this call can be settled. Waits for its turn.
  /// - Returns: the number of the last segment that can.
  func seal() throws(Fault) -> UInt64 {
    let signal = Signal()
    let answer = Lock<Result<UInt64, Fault>>(.failure(Fault(.draining, "the store is closed")))
    let isTaken = queue.withLock { queue in
      guard !queue.stopping else { return false }
      queue.seals.append { [self] in
        let number = log.seal()
        answer.withLock { $0 = .success(number) }
        signal.raise()
      }
      return true
    }
    if isTaken {
      wake.raise()
      signal.wait()
    }
    switch answer.withLock({ $0 }) {
    case .success(let number): return number
    case .failure(let fault): throw fault
    }
  }
}

/// Room on the volume of a path.
struct Volume {
  var free: Int
  var total: Int

  init?(_ path: String) {
    var facts = statvfs()
    guard statvfs(path, &facts) == 0 else { return nil }
    free = Int(clamping: UInt64(facts.f_bavail) * UInt64(facts.f_frsize))
    total = Int(clamping: UInt64(facts.f_blocks) * UInt64(facts.f_frsize))
  }
}
