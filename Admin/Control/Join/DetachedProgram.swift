internal import Base
internal import DiskFiles
@preconcurrency @unsafe internal import Glibc

/// A program that outlives this one and its terminal, and appends its output to a file.
struct DetachedProgram {
  /// The value of POSIX_SPAWN_SETSID, which Swift does not import.
  private static let newSession: Int32 = 0x80

  private let id: pid_t
  private let logPath: String
  /// The log's size before the start.
  private let logStart: off_t

  init(_ command: [String], logPath: String) throws(Fault) {
    let log: Int32 = unsafe open(
      logPath, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
    guard log >= 0 else { throw systemFault("open", logPath) }
    defer { close(log) }
    self.logPath = logPath
    logStart = lseek(log, 0, SEEK_END)
    // An inherited pipe or lock would stay open as long as the program runs.
    for descriptor in listDirectory("/proc/self/fd").compactMap({ Int32($0) }) where descriptor > 2
    {
      _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    }
    var actions: posix_spawn_file_actions_t = unsafe posix_spawn_file_actions_t()
    var attributes: posix_spawnattr_t = posix_spawnattr_t()
    unsafe posix_spawn_file_actions_init(&actions)
    unsafe posix_spawnattr_init(&attributes)
    let words: [UnsafeMutablePointer<CChar>?] = unsafe command.map { unsafe strdup($0) } + [nil]
    defer {
      unsafe posix_spawn_file_actions_destroy(&actions)
      unsafe posix_spawnattr_destroy(&attributes)
      for index in command.indices { unsafe free(words[index]) }
    }
    unsafe posix_spawn_file_actions_adddup2(&actions, log, 1)
    unsafe posix_spawn_file_actions_adddup2(&actions, log, 2)
    unsafe posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
    var signals: sigset_t = sigset_t()
    unsafe sigfillset(&signals)
    unsafe posix_spawnattr_setsigdefault(&attributes, &signals)
    unsafe posix_spawnattr_setflags(&attributes, Int16(Self.newSession | POSIX_SPAWN_SETSIGDEF))
    var child: pid_t = 0
    let code: Int32 = unsafe posix_spawn(&child, command[0], &actions, &attributes, words, environ)
    guard code == 0 else {
      errno = code
      throw systemFault("start", command[0])
    }
    id = child
  }

  var hasExited: Bool { waitpid(id, nil, WNOHANG) != 0 }

  /// The last line that the program has written.
  var lastLine: String {
    let log: Int32 = unsafe open(logPath, O_RDONLY | O_CLOEXEC)
    guard log >= 0 else { return "" }
    defer { close(log) }
    var bytes: [UInt8] = [UInt8](repeating: 0, count: 2_048)
    let count: Int = unsafe pread(
      log, &bytes, bytes.count, max(logStart, lseek(log, 0, SEEK_END) - bytes.count))
    return String(
      decoding: bytes.prefix(max(0, count)).split(separator: 0x0a).last ?? [], as: UTF8.self)
  }
}
