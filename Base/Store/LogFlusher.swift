internal import Base
internal import DiskFiles
internal import Glibc
internal import NodeLog
internal import Report
internal import Runs

/// The thread that moves full segments of the log to where their rows stay, and gives back the room of deleted rows.
///
/// Until the last row of a segment is settled readers find all of them in the log, which hides older ones elsewhere. So a
/// segment is settled in steps, and a step that a crash or a full disk broke off is done again.
final class LogFlusher: @unchecked Sendable {
  private struct State {
    var jobs: [@Sendable () -> Void] = []
    var isStopping = false
    /// Why settling fails, while it does.
    var problem: Fault?
    /// Tries that failed, ever.
    var failures = 0
    /// Files in use.
    var files: Set<UInt64> = []
    /// Files that hold nothing any more, and how many copies of the store are being made, for which they stay.
    var dead: [UInt64] = []
    var runningBackups = 0
    var runBytes = 0
    /// Raised with the next segment that is settled, the next failure, or the end.
    var waiting: [Signal] = []
  }

  let current: CurrentDatabase
  let log: NodeLog
  let files: RunFiles
  let options: StoreOptions
  private let path: String
  private let isDirect: Bool
  private let state = Lock(State())
  private let wake = Signal()
  /// Held while rows move, and by whoever copies files that must fit together.
  private let moving = Lock(())
  private let thread = Lock<WorkerThread?>(nil)
  private let onFatal = Lock<@Sendable (String) -> Void>({ _ in })

  // For the thread alone, once it runs.
  var use: [UInt64: RunUse]
  private(set) var nextFile: UInt64 = 1
  private var firstDoubtful: UInt64?
  private var flushed = 0
  private static let segmentsToFlush = 8
  /// A part of a segment may be where it stays, and the rest is not.
  private var isHalfFlushed = false
  /// Files whose rows cannot all be read: they stay until they are repaired.
  var stuck: Set<UInt64> = []

  /// Checks that all files are there, and removes those that a crash left before a row named them.
  init(
    current: CurrentDatabase, log: NodeLog, files: RunFiles, options: StoreOptions, path: String,
    isDirect: Bool
  ) throws(Fault) {
    self.current = current
    self.log = log
    self.files = files
    self.options = options
    self.path = path
    self.isDirect = isDirect
    use = try LogFlusher.readUse(current.value)
    for (file, use) in use { try files.check(file, size: Int(clamping: use.size)) }
    let found = listDirectory(files.directory).compactMap { RunFiles.number($0) }
    nextFile = (found + Array(use.keys)).reduce(0, max) + 1
    for file in found where use[file] == nil { files.remove(file) }
    publish()
  }

  static func readUse(_ database: Database) throws(Fault) -> [UInt64: RunUse] {
    var use: [UInt64: RunUse] = [:]
    let cursor = Cursor(
      database, database.runs, named: .records, lower: [0xff], upper: nil, bulk: false,
      onePrefix: false)
    cursor.seek([0xff])
    while try cursor.hasRow() {
      guard cursor.key.count == 9 else {
        throw Fault(.damaged, "the row about a file of runs is malformed")
      }
      use[UInt64(bigEndianBytes: [UInt8](cursor.key)[1...])] = try RunUse([UInt8](cursor.value))
      cursor.next()
    }
    return use
  }

  private func publish() {
    let files = Set(use.keys)
    let bytes = use.values.reduce(0) { $0 + Int(clamping: $1.size) }
    state.withLock {
      $0.files = files
      $0.runBytes = bytes
    }
  }

  /// - Parameter onFatal: called when it is unknown what is on disk.
  func start(onFatal: @escaping @Sendable (String) -> Void) {
    self.onFatal.withLock { $0 = onFatal }
    thread.withLock { $0 = WorkerThread(named: "store-flush") { [self] in run() } }
    // Segments may be waiting since the last end.
    wake.raise()
  }

  /// Ends the thread after the segment that it is at.
  func stop() {
    state.withLock { $0.isStopping = true }
    tellWaiting()
    wake.raise()
    let running = thread.withLock { $0.take() }
    running?.join()
    onFatal.withLock { $0 = { _ in } }
  }

  /// Tells the thread that a segment is full.
  func look() { wake.raise() }

  // MARK: on any thread

  /// Why settling fails now; nil: it does not.
  var problem: Fault? { state.withLock { $0.problem } }
  /// Bytes of all files of runs.
  var runBytes: Int { state.withLock { $0.runBytes } }

  /// Waits until a segment is settled.
  /// - Throws: why it is not, once another try has failed.
  func wait(for segment: UInt64) throws(Fault) {
    wake.raise()
    let failures = state.withLock { $0.failures }
    try waitUntil { () throws(Fault) in
      if log.unflushed.segments.last.map({ $0.number > segment }) ?? true { return true }
      if let problem, problem.code == .damaged || state.withLock({ $0.failures }) > failures + 1 {
        throw problem
      }
      if isStopping { throw Fault(.draining, "the store is closed") }
      return false
    }
  }

  /// Waits until another segment may begin.
  /// - Throws: why settling fails, when none may.
  func waitForSpace() throws(Fault) {
    // An entry that is larger than the usual segment gets one of its own size, so the number alone does not bound the memory.
    let mostBytes: Int = max(Limits.logSegments * options.logSegmentBytes, Limits.commitBatchBytes)
    try waitUntil { () throws(Fault) in
      let count: Int = log.unflushedCount
      if count <= 1 || count < Limits.logSegments && log.unflushedBytes < mostBytes { return true }
      if let problem { throw problem }
      return false
    }
  }

  private func waitUntil(_ isDone: () throws(Fault) -> Bool) throws(Fault) {
    while true {
      // Noted before the look: a change in between is not missed.
      let signal = Signal()
      state.withLock { $0.waiting.append(signal) }
      if try isDone() { return }
      signal.wait()
    }
  }

  private func tellWaiting() {
    let waiting = state.withLock { exchange(&$0.waiting, with: []) }
    for signal in waiting { signal.raise() }
  }

  /// Does something on the thread, which alone may change files of runs, and waits for its end.
  func perform(_ job: @escaping @Sendable () -> Void) {
    let done = Signal()
    let isTaken = state.withLock { state in
      if state.isStopping { return false }
      state.jobs.append {
        job()
        done.raise()
      }
      return true
    }
    guard isTaken else { return }
    wake.raise()
    done.wait()
  }

  /// Calls `body` while no rows move.
  func pausing<R>(_ body: () throws(Fault) -> R) throws(Fault) -> R {
    let result = moving.withLock { _ -> Result<R, Fault> in
      if isHalfFlushed { return .failure(problem ?? Fault(.unavailable, "rows are being moved")) }
      do throws(Fault) { return .success(try body()) } catch { return .failure(error) }
    }
    return try result.get()
  }

  func alone<R>(_ body: () -> R) -> R { moving.withLock { _ in body() } }

  /// Calls `body`, and keeps files that die meanwhile until it returns.
  func keepingFiles<R>(_ body: () throws(Fault) -> R) throws(Fault) -> R {
    state.withLock { $0.runningBackups += 1 }
    defer {
      let dead = state.withLock { state -> [UInt64] in
        state.runningBackups -= 1
        guard state.runningBackups == 0 else { return [] }
        return exchange(&state.dead, with: [])
      }
      for file in dead { files.remove(file) }
    }
    return try body()
  }

  func isInUse(_ file: UInt64) -> Bool { state.withLock { $0.files.contains(file) } }

  var filesToCopy: [UInt64] { state.withLock { $0.files.union($0.dead).sorted() } }

  // MARK: the thread

  private func run() {
    while !isStopping {
      wake.wait()
      flushSegments()
      doJobs()
      // New segments come first.
      while log.oldestFull == nil, problem == nil, !isStopping, reclaim() {}
    }
    doJobs()
  }

  private var isStopping: Bool { state.withLock { $0.isStopping } }

  private func doJobs() {
    let jobs = state.withLock { exchange(&$0.jobs, with: []) }
    for job in jobs { job() }
  }

  private func flushSegments() {
    while let segment = log.oldestFull, !isStopping {
      let failure = moving.withLock { _ in flush(segment) }
      tellWaiting()
      if let (fault, isBroken) = failure, !isTriedAgain(after: fault, isBroken) { return }
    }
  }

  /// - Returns: why it failed, and whether RocksDB must be opened anew.
  private func flush(_ segment: LogSegment) -> (Fault, Bool)? {
    // Rows that are settled survive a power cut: the others of the same write must, too.
    do throws(Fault) { try segment.sync() } catch { return (error, false) }
    let database = current.value
    let number = nextFile
    let pass = FlushPass(
      database, files, use,
      packs: Packing.isWorthFile(segment.bytesUsed, ofSegment: options.logSegmentBytes)
    ) { [self] () throws(Fault) in try makeWriter() }
    do throws(Fault) {
      let result = try pass.run(segment)
      log.release(segment)
      finish(result.use, result.dead)
      state.withLock { $0.problem = nil }
      isHalfFlushed = false
      for table in result.ranged { try? database.flush(table, wait: false) }
      flushed += 1
      // Damage in RocksDB's own log takes the index of few files along.
      if flushed % LogFlusher.segmentsToFlush == 0 { try? database.flushAll() }
      return nil
    } catch {
      isHalfFlushed = true
      // A batch that failed may be in RocksDB's log all the same, and name the file.
      if pass.hasBrokenDatabase { doubt(since: number) } else { dropFiles(since: number) }
      return (error, pass.hasBrokenDatabase)
    }
  }

  /// Removes files that no row names.
  func dropFiles(since number: UInt64) {
    for file in number..<nextFile where use[file] == nil { files.remove(file) }
  }

  /// Keeps files that a failed batch may name, until the database is opened anew.
  func doubt(since number: UInt64) { firstDoubtful = min(firstDoubtful ?? number, number) }

  /// Reads what a database that was opened anew says of files.
  private func readAgain() throws(Fault) {
    use = try LogFlusher.readUse(current.value)
    publish()
    if let firstDoubtful { dropFiles(since: firstDoubtful) }
    firstDoubtful = nil
  }

  func makeWriter() throws(Fault) -> RunWriter {
    if mkdir(files.directory, 0o700) == 0 {
      try syncDirectory(files.directory + "/..")
    } else if errno != EEXIST {
      throw systemFault("create", files.directory)
    }
    defer { nextFile += 1 }
    return try RunWriter(files.path(nextFile), file: nextFile, isDirect: isDirect)
  }

  /// Takes over what a batch that is on disk says of files.
  func finish(_ now: [UInt64: RunUse], _ dead: [UInt64]) {
    use = now
    stuck.subtract(dead)
    publish()
    let isRetained = state.withLock { state in
      if state.runningBackups > 0 { state.dead += dead }
      return state.runningBackups > 0
    }
    if !isRetained { for file in dead { files.remove(file) } }
  }

  /// Notes why settling failed, and waits for the time of the next try.
  private func isTriedAgain(after fault: Fault, _ isBroken: Bool) -> Bool {
    let isOutage =
      fault.isDiskOutage || fault.code == .unavailable || fault.reason == .tooManyOpenFiles
    guard isOutage || fault.code == .damaged else {
      // Settling ends for good, should the process go on.
      state.withLock {
        $0.problem = fault
        $0.isStopping = true
      }
      tellWaiting()
      onFatal.withLock({ $0 })(fault.detail)
      return false
    }
    let wait = isOutage ? Limits.spaceProbeMilliseconds : Limits.spaceProbeMaxMilliseconds
    while true {
      state.withLock {
        $0.problem = fault
        $0.failures += 1
      }
      tellWaiting()
      _ = wake.wait(milliseconds: wait)
      if isStopping { return false }
      // They may give back room.
      doJobs()
      if !isOutage || !isBroken { return true }
      guard hasFreeSpace() else { continue }
      switch current.exchange(options) {
      case .busy, .readOnly: continue
      case .failed(let text):
        StoreOptions.endProcess(
          "posthouse: \(path): there is free space again, but the database does not open: \(text)")
      case .done:
        do throws(Fault) { try readAgain() } catch { continue }
        return true
      }
    }
  }

  /// Whether a trial write succeeds: into a file beside RocksDB's log, with as much room as opening the database takes.
  private func hasFreeSpace() -> Bool {
    let database = current.value
    let memory = Table.allCases.reduce(0) {
      $0 + database.figure("rocksdb.cur-size-all-mem-tables", $1)
    }
    let wanted = memory + Limits.spaceProbeBytes
    guard let free = Volume(path)?.free, free >= wanted else { return false }
    let name = database.path + "/trial.log"
    defer { unlink(name) }
    let file = open(name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard file >= 0 else { return false }
    defer { close(file) }
    let bytes = [UInt8](repeating: 0, count: 64 << 10)
    let written = bytes.withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
    // Quotas do not show in the free bytes; taking the room does.
    return written == bytes.count && posix_fallocate(file, 0, off_t(wanted)) == 0
  }
}
