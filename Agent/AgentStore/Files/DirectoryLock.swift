internal import Base
internal import Glibc
internal import Report

/// An agent's exclusive lock on its directory: `flock` on the file `agent.lock`.
struct DirectoryLock: Sendable {
  private struct Holding: Hashable {
    var device: dev_t
    var inode: ino_t
    /// A forked child inherits `held`, but does not own those locks.
    var process: pid_t
  }

  /// One entry for each open agent.
  private static let held = Lock(Set<Holding>())

  let file: Int32
  private let holding: Holding

  /// Makes the directory if it is missing.
  /// - Throws: `conflict` with the reason `directoryInUse` when another agent holds the lock.
  init(_ directory: String) throws(Fault) {
    try Self.make(directory)
    let path = directory + "/agent.lock"
    let file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0 else {
      throw .cannotBe("opened", path, cause: String(cString: strerror(errno)))
    }
    var facts = stat()
    let failure = fstat(file, &facts) == 0 && flock(file, LOCK_EX | LOCK_NB) == 0 ? 0 : errno
    let holding = Holding(device: facts.st_dev, inode: facts.st_ino, process: getpid())
    guard failure == 0 else {
      close(file)
      guard failure == EWOULDBLOCK else {
        throw .cannotBe("locked", path, cause: String(cString: strerror(failure)))
      }
      throw .inUse(directory, byThisProcess: Self.held.withLock { $0.contains(holding) })
    }
    Self.held.withLock { _ = $0.insert(holding) }
    self.file = file
    self.holding = holding
  }

  private static func make(_ path: String) throws(Fault) {
    var made = ""
    for part in path.split(separator: "/", omittingEmptySubsequences: false) {
      made += (made.isEmpty && !path.hasPrefix("/") ? "" : made.hasSuffix("/") ? "" : "/") + part
      if made.isEmpty || made == "/" { continue }
      if mkdir(made, 0o700) != 0, errno != EEXIST {
        throw .cannotBe("made", made, cause: String(cString: strerror(errno)))
      }
    }
  }

  /// Gives the directory back. Call it once.
  func release() {
    // A forked child shares the lock. Closing alone would leave it held until the child exits, and the child must not unlock it.
    if holding.process == getpid() {
      Self.held.withLock { _ = $0.remove(holding) }
      flock(file, LOCK_UN)
    }
    close(file)
  }
}
