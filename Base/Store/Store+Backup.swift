public import Base
internal import DiskFiles
internal import Glibc
internal import Report
internal import Runs

extension Store {
  /// In table `meta`: when the last good backup was made, as big-endian milliseconds since 1970.
  static let backupKey = Array("backup".utf8)
  /// The row in table `meta` has the same time, and then the backup's directory.
  static let backupPathKey: [UInt8] = Array("backup-path".utf8)

  /// When the last good backup of this store was made, in milliseconds since 1970; nil: none was. Reads no disk.
  public var lastBackup: Int64? { backedUp.withLock { $0 } }

  /// The time of the last backup. An unreadable row counts as none: the next backup writes it anew.
  func readBackupTime() -> Int64? {
    guard let row = try? get(.meta, key: Store.backupKey), row.count == 8 else { return nil }
    return Int64(clamping: UInt64(bigEndianBytes: row))
  }

  /// The directory of the last backup. The row repeats the time, because version 0.3.0 records a backup without changing it.
  func readBackupPath() -> String? {
    guard let row = try? get(.meta, key: Store.backupPathKey), row.count > 8,
      Int64(clamping: UInt64(bigEndianBytes: Array(row.prefix(8)))) == readBackupTime()
    else { return nil }
    return String(decoding: row.dropFirst(8), as: UTF8.self)
  }

  /// Returns the directory of the last backup if the backup is no longer there. The call blocks, and reads no row.
  public func vanishedBackup() -> String? {
    guard let path = backupPath.withLock({ $0 }) else { return nil }
    // A backup that was given to another user still exists.
    let isGone: Bool = [BackupMark.fileName, "db/CURRENT"].contains {
      access(path + "/" + $0, F_OK) != 0 && errno != EACCES
    }
    return isGone ? path : nil
  }

  /// Records a complete backup. `path` is nil for one that has left this machine.
  /// The record stays in memory when the disk does not take the row: the backup is good all the same.
  public func noteBackup(path: String?) {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    let time = Int64(now.tv_sec) * 1_000 + Int64(now.tv_nsec) / 1_000_000
    backedUp.withLock { $0 = time }
    backupPath.withLock { $0 = path }
    let stamp: [UInt8] = bigEndianBytes(UInt64(max(time, 0)))
    var set: WriteSet = WriteSet(meta: Store.backupKey, value: stamp)
    set.put(.meta, key: Store.backupPathKey, value: stamp + (path ?? "").utf8)
    submit(set, synced: true, reclaims: true) { _ in }
  }

  /// A complete copy as of now in the new directory `target`, while serving: hard links where the file
  /// system allows, else copies. `alsoCopy`: small private files of the data directory that go with it,
  /// if they are there. On disk before it returns. Blocks: inside `upkeep`.
  ///
  /// Until it is whole the copy has a name with `.unfinished` in it, beside `target`. An unfinished copy is removed when making
  /// it fails, or by the next try when the process ended meanwhile.
  public func checkpoint(
    to target: String, alsoCopy: [String] = Store.filesInBackups, countsAsBackup: Bool = true,
    finish: (_ unfinished: String) throws(Fault) -> Void = { _ in }
  ) throws(Fault) {
    var target = target
    while target.count > 1, target.hasSuffix("/") { target.removeLast() }
    var facts = stat()
    if lstat(target, &facts) == 0 { throw Fault(.conflict, "\(target) exists already") }
    if let outage = committer.figures.withLock({ $0.problem }) { throw outage }
    try makeCopy(target) { (unfinished) throws(Fault) in
      try fillCheckpoint(unfinished, alsoCopy)
      try finish(unfinished)
    }
    if countsAsBackup { noteBackup(path: target) }
  }

  private func fillCheckpoint(_ target: String, _ alsoCopy: [String]) throws(Fault) {
    let began = Timestamp.now()
    let sequence = committer.figures.withLock { $0.written }
    try flushSegments()
    let copy = try DataDirectory(target, create: false)
    // Rows wait while the database is copied: by links, which takes moments, also when the copy goes to another disk.
    let staging = copy.device == directory.device ? copy.path : path + "/.copy"
    defer {
      if staging != copy.path { removeCopy(staging) }
      if directory.isOffline { RootsFiles.giveToOwner(of: path, linkedFrom: copy.path) }
    }
    if staging != copy.path {
      removeCopy(staging)
      guard mkdir(staging, 0o700) == 0 else { throw systemFault("create", staging) }
    }
    try logFlusher.keepingFiles { () throws(Fault) in
      // Half a segment, or a database without one of its files, would be no copy.
      let files = try logFlusher.pausing { () throws(Fault) in
        try database.copy(to: staging + "/db")
        return logFlusher.filesToCopy
      }
      if staging != copy.path {
        guard mkdir(copy.database, 0o700) == 0 else { throw systemFault("create", copy.database) }
        for name in listDirectory(staging + "/db") {
          try linkOrCopy(staging + "/db/" + name, copy.database + "/" + name)
        }
        try syncDirectory(copy.database)
      }
      guard !files.isEmpty else { return }
      guard mkdir(copy.runs, 0o700) == 0 else { throw systemFault("create", copy.runs) }
      for file in files {
        try linkOrCopy(runs.path(file), copy.runs + "/" + RunFiles.name(file))
      }
      try syncDirectory(copy.runs)
    }
    try copy.finishCopy(of: path, sequence: sequence, taken: began, alsoCopy)
  }
}

extension DataDirectory {
  /// Adds what a copy of the store has beside the database, and syncs it.
  func finishCopy(
    of original: String, sequence: UInt64, taken: Instant, _ alsoCopy: [String]
  ) throws(Fault) {
    let mark = HeadMark(sequence: sequence, boot: BootID.current(), device: device)
    _ = try MarkFile(headMark, mark)
    _ = try MarkFile(syncMark, mark)
    try BackupMark(taken: taken).write(in: path)
    for name in alsoCopy {
      guard let bytes = try readWhole(original + "/" + name, limit: 1 << 20) else { continue }
      try writeWhole(path + "/" + name, bytes)
    }
    try sync()
  }
}

extension Store {
  /// Small private files of the data directory that go with a copy.
  public static let filesInBackups = ["signing-keys.json", "peer.key", "cluster.toml"]
}

extension Database {
  /// A complete copy in the new directory `path`.
  ///
  /// RocksDB may wait for the end of its own clean-up and miss it, which lasts for ever on a node that nobody writes to.
  /// The end of any flush wakes it.
  func copy(to path: String) throws(Fault) {
    try WatchedWork(named: "the copy of the database").run(
      progress: { directoryBytes(path) + directoryBytes(path + ".tmp") },
      wake: { [self] in
        // Something must be there to flush: the deletion of a row that never was.
        let batch = FlushBatch(self)
        batch.delete(family(.meta), Store.backupKey + [0])
        try? batch.write(synced: false)
        WorkerThread.detach(named: "store-wake") { [self] in try? flush(.meta, wait: false) }
      },
      late: { removeCopy(String(path.dropLast("/db".count))) },
      work: { [self] () throws(Fault) in
        do throws(RocksError) { try checkpoint(to: path) } catch { throw error.fault }
      })
  }
}

/// Makes a directory under an unfinished name, lets `fill` fill it, and gives it its name once it is whole.
func makeCopy(_ target: String, _ fill: (String) throws(Fault) -> Void) throws(Fault) {
  removeUnfinished(of: target)
  let unfinished =
    "\(target)\(unfinishedMark)\(String(UInt32.random(in: 0...UInt32.max), radix: 36))"
  guard mkdir(unfinished, 0o700) == 0 else {
    if errno == ENOENT {
      throw Fault(
        .notFound,
        "\(target): the directory it is to be in does not exist; make it, or mount its disk")
    }
    throw systemFault("create", target)
  }
  var made = unfinished
  do throws(Fault) {
    try fill(unfinished)
    guard rename(unfinished, target) == 0 else { throw systemFault("create", target) }
    made = target
    // A process that may write a directory may not always read it.
    let parent = target + "/.."
    if access(parent, R_OK) == 0 { try syncDirectory(parent) }
  } catch {
    removeCopy(made)
    throw error
  }
}

/// Links a file that is never changed, or copies and syncs it where the file system cannot link.
private func linkOrCopy(_ from: String, _ to: String) throws(Fault) {
  if link(from, to) == 0 { return }
  let source = open(from, O_RDONLY | O_CLOEXEC)
  guard source >= 0 else { throw systemFault("open", from) }
  defer { close(source) }
  let target = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
  guard target >= 0 else { throw systemFault("create", to) }
  defer { close(target) }
  var part = [UInt8](repeating: 0, count: 1 << 20)
  while true {
    let count = part.withUnsafeMutableBytes { read(source, $0.baseAddress, $0.count) }
    if count < 0, errno == EINTR { continue }
    guard count >= 0 else { throw systemFault("read", from) }
    if count == 0 { break }
    var done = 0
    while done < count {
      let n = part.withUnsafeBytes { write(target, $0.baseAddress! + done, count - done) }
      if n < 0, errno == EINTR { continue }
      guard n > 0 else { throw systemFault("write", to) }
      done += n
    }
  }
  guard fsync(target) == 0 else { throw systemFault("sync", to) }
}

/// Work inside of a library that may hang: it runs on a thread of its own, is woken when it makes no progress, and is
/// given up when that does not help.
struct WatchedWork {
  let name: String
  var lookMilliseconds = Limits.checkpointLookMilliseconds
  var stallMilliseconds = Limits.checkpointStallSeconds * 1_000

  init(named name: String) { self.name = name }

  private enum State {
    case running, givenUp
    case ended(Fault?)
  }

  /// - Parameters:
  ///   - progress: any number that changes while it gets on.
  ///   - late: runs when `work` ends after it was given up.
  /// - Throws: what `work` does, or `.deadlineExceeded`.
  func run(
    progress: () -> Int, wake: () -> Void, late: @escaping @Sendable () -> Void,
    work: @escaping @Sendable () throws(Fault) -> Void
  ) throws(Fault) {
    let state = Lock(State.running)
    let done = Signal()
    let thread = WorkerThread(named: "store-copy") {
      var fault: Fault?
      do throws(Fault) { try work() } catch { fault = error }
      let isLate = state.withLock { state in
        if case .givenUp = state { return true }
        state = .ended(fault)
        return false
      }
      if isLate { late() }
      done.raise()
    }
    var seen = progress()
    var still = 0
    while !done.wait(milliseconds: lookMilliseconds) {
      let now = progress()
      still = now == seen ? still + lookMilliseconds : 0
      seen = now
      if still == 0 { continue }
      wake()
      guard still >= stallMilliseconds else { continue }
      let isGivenUp = state.withLock { state in
        guard case .running = state else { return false }
        state = .givenUp
        return true
      }
      // Its thread stays behind, until the library lets go of it or the process ends.
      if isGivenUp {
        thread.abandon()
        throw Fault(
          .deadlineExceeded,
          "\(name) has made no progress for \(still / 1_000) s and was given up; the node serves on. Try again, and "
            + "restart the node if that fails too")
      }
    }
    thread.join()
    if case .ended(let fault?) = state.withLock({ $0 }) { throw fault }
  }
}

/// Bytes of the files right in a directory.
func directoryBytes(_ path: String) -> Int {
  listDirectory(path).reduce(0) { sum, name in
    var facts = stat()
    return stat(path + "/" + name, &facts) == 0 ? sum + Int(facts.st_size) + 1 : sum
  }
}

private let unfinishedMark = ".unfinished-"

/// Removes unfinished copies to `target` whose process ended.
private func removeUnfinished(of target: String) {
  let slash = target.utf8.lastIndex(of: UInt8(ascii: "/"))
  let parent = slash.map { String(target[...$0]) } ?? "./"
  let name = slash.map { String(target[target.index(after: $0)...]) } ?? target
  for found in listDirectory(parent) where found.hasPrefix(name + unfinishedMark) {
    removeCopy(parent + found)
  }
}

/// Removes a copy of a store, whole or not, and nothing else that may be there.
func removeCopy(_ path: String) {
  for directory in ["/db", "/db.tmp", "/runs"].map({ path + $0 }) {
    for name in listDirectory(directory, dotted: true) { unlink(directory + "/" + name) }
    rmdir(directory)
  }
  for name in listDirectory(path, dotted: true) { unlink(path + "/" + name) }
  rmdir(path)
}
