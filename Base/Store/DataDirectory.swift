internal import Base
internal import DiskFiles
internal import Glibc
internal import Report
internal import Runs

/// The directory a store lives in, locked for one process: `db/` (RocksDB), `log/`, `runs/`, the mark files, `LOCK`.
final class DataDirectory: @unchecked Sendable {
  let path: String
  var database: String { path + "/db" }
  var log: String { path + "/log" }
  var runs: String { path + "/runs" }
  var headMark: String { path + "/" + HeadMark.headFile }
  var syncMark: String { path + "/" + HeadMark.syncFile }
  let device: UInt64
  private let lock: Int32
  let isOffline: Bool

  /// Makes the directory when asked, and takes the lock. The kernel drops it with the process. `whenHeld` is called before the
  /// first write, which may wait for a disk that is still busy with writes of the process before.
  init(
    _ path: String, create: Bool, isOffline: Bool = false,
    whenInUse: (@Sendable (DirectoryHolder) -> Bool)? = nil,
    whenHeld: (@Sendable () -> Void)? = nil
  ) throws(Fault) {
    self.path = path
    self.isOffline = isOffline
    if create {
      guard mkdir(path, 0o700) == 0 || errno == EEXIST else {
        let parent = path.split(separator: "/").dropLast().joined(separator: "/")
        if errno == ENOENT {
          throw Fault(
            .badSetting,
            "data = \(path): the directory it should be in, "
              + "\(path.hasPrefix("/") ? "/" : "")\(parent), does not exist")
        }
        throw systemFault("create", path)
      }
    }
    var facts = stat()
    guard stat(path, &facts) == 0 else {
      if errno == ENOENT { throw Fault(.notFound, "there is no data directory \(path)") }
      throw systemFault("examine", path)
    }
    guard facts.st_mode & S_IFMT == S_IFDIR else {
      throw Fault(.badSetting, "data = \(path) is a file, not a directory")
    }
    device = UInt64(facts.st_dev)
    let name = path + "/LOCK"
    lock = open(name, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard lock >= 0 else { throw systemFault("open", name) }
    if flock(lock, LOCK_EX | LOCK_NB) != 0 {
      let busy = errno == EWOULDBLOCK
      let fault = systemFault("lock", name)
      guard busy, let whenInUse, DataDirectory.wait(for: lock, of: path, whenInUse) else {
        let holder = DirectoryHolder(of: path).pid.map { " (pid \($0))" } ?? ""
        close(lock)
        guard busy else { throw fault }
        throw Fault(
          .conflict, "\(path) is in use by another process\(holder); a data directory has one node")
      }
    }
    whenHeld?()
    run = String(UInt64.random(in: 0...UInt64.max), radix: 16)
    note(isOffline ? " " + DirectoryHolder.offlineWord : "")
  }

  /// Whether files here can be written past the page cache (O_DIRECT, open(2)): tmpfs and some network file systems
  /// cannot.
  func supportsDirectWrites() -> Bool {
    let name = path + "/.direct"
    let file = open(name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | RunWriter.direct, 0o600)
    if file < 0 { return false }
    defer {
      close(file)
      unlink(name)
    }
    let page = UnsafeMutableRawBufferPointer.allocate(byteCount: 4096, alignment: 4096)
    defer { page.deallocate() }
    page.initializeMemory(as: UInt8.self, repeating: 0)
    return write(file, page.baseAddress, page.count) == page.count
  }

  /// Waits for the lock; true once this process has it. The kernel wakes a thread that waits for it the moment it is free,
  /// which polling would find out milliseconds later; apps that connect anew are waiting by then. When nobody wants to wait any
  /// more that thread stays behind until the lock is free, and lets go of it: the file is closed.
  private static func wait(
    for lock: Int32, of path: String, _ goOn: @escaping @Sendable (DirectoryHolder) -> Bool
  ) -> Bool {
    let signal = Signal()
    WorkerThread.detach(named: "lock") {
      // Signals go to other threads: nothing interrupts the call.
      if flock(lock, LOCK_EX) == 0 { signal.raise() }
    }
    while !signal.wait(milliseconds: 5) {
      if !goOn(DirectoryHolder(of: path)) { return false }
    }
    return true
  }

  /// Tells this opening of the directory from every other.
  private let run: String

  /// Writes the lock file, which `DirectoryHolder` reads.
  private func note(_ more: String) {
    let text = Array("\(getpid()) \(run)\(more)\n".utf8)
    _ = ftruncate(lock, 0)
    _ = text.withUnsafeBytes { pwrite(lock, $0.baseAddress, $0.count, 0) }
  }

  /// Tells the process that had the directory before, and waits for this one to serve.
  func noteServing() { note(" " + DirectoryHolder.servingWord) }

  /// Whether the process that has taken the directory over serves yet; nil: none has. After `release`.
  func successorServes() -> Bool? {
    let holder = DirectoryHolder(of: path)
    guard let other = holder.run, other != run, !holder.isOffline else { return nil }
    return holder.isServing
  }

  deinit { release() }

  private let released = Lock(false)

  /// Frees the directory for another process.
  func release() {
    let first = released.withLock { was in
      defer { was = true }
      return !was
    }
    guard first else { return }
    if isOffline { RootsFiles.giveToOwner(of: path) }
    close(lock)
  }

  func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  func sync() throws(Fault) { try syncDirectory(path) }
}
