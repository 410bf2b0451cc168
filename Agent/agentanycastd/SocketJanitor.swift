import CJanitor
import Glibc

/// A process that removes the socket's file after a `kill -9` of the daemon: AgentAnycast's SDK starts no daemon where the file
/// is.
///
/// A link into `/proc` would vanish by itself, but other containers could not follow it. The socket is bound under a
/// temporary name and then renamed, because the SDK connects as soon as the file exists.
struct SocketJanitor {
  private let line: Int32
  private let startError: Int32

  /// Forks: no thread may have been started.
  init() {
    line = janitor_start(CommandLine.unsafeArgv)
    startError = errno
  }

  /// Returns the reason when the file will not be removed.
  func watch(_ path: String) -> String? {
    if line < 0 { return String(cString: strerror(startError)) }
    return janitor_watch(line, path) == 0 ? nil : String(cString: strerror(errno))
  }
}
