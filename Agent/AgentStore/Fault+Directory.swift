internal import Base

extension Fault {
  /// The file or directory at `path` cannot be "made", "opened" or "locked". `cause` is the system's text.
  static func cannotBe(_ done: String, _ path: String, cause: String) -> Fault {
    Fault(.internal, "\(path) cannot be \(done): \(cause)")
  }

  /// Another agent holds the directory's lock. A binding then tries the next directory, so no other failure of the lock may
  /// have this reason: the search would never end on a volume without locks.
  static func inUse(_ directory: String, byThisProcess: Bool) -> Fault {
    let text =
      byThisProcess
      ? "an agent of this process uses \(directory): close that agent first"
      : "another process uses \(directory): give each agent a directory of its own"
    return Fault(.conflict, text, reason: .directoryInUse)
  }
}
