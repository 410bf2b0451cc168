package import Base
internal import CProcess
@preconcurrency internal import Glibc

/// A program with fixed arguments. No shell reads them.
package struct Executable: Sendable {
  private let path: String
  private let words: [String]

  /// Finds the first word in the folders of `searchPath`, unless it has a slash.
  package init(_ words: [String], searchPath: String?) throws(Fault) {
    let name = words.first ?? ""
    let folders = (searchPath ?? "/usr/bin:/bin").split(separator: ":")
    let paths = name.contains("/") ? [name] : folders.map { "\($0)/\(name)" }
    let files = paths.filter { path in
      var facts = stat()
      return stat(path, &facts) == 0 && facts.st_mode & S_IFMT == S_IFREG
    }
    guard let first = files.first else {
      let hint = name.contains(" ") ? "; for a line of shell, write -- sh -c 'LINE'" : ""
      throw Fault(.notFound, "cannot find the command \"\(name)\"\(hint)")
    }
    guard let found = files.first(where: { access($0, X_OK) == 0 }) else {
      throw Fault(.usage, "\(first) is not executable: use chmod +x, or name its interpreter")
    }
    path = found
    self.words = words
  }

  /// Starts the program as the leader of a new session, so that it has no terminal and Ctrl-C does not reach it. It inherits
  /// only `streams`, as its descriptors 0, 1 and 2.
  func spawn(streams: [Int32], environment: [String: String]) throws(Fault) -> pid_t {
    var actions = posix_spawn_file_actions_t()
    var attributes = posix_spawnattr_t()
    posix_spawn_file_actions_init(&actions)
    posix_spawnattr_init(&attributes)
    let arguments: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) }
    let variables: [UnsafeMutablePointer<CChar>?] = environment.map { strdup("\($0)=\($1)") }
    defer {
      posix_spawn_file_actions_destroy(&actions)
      posix_spawnattr_destroy(&attributes)
      for text in arguments + variables { free(text) }
    }
    for (number, stream) in streams.enumerated() {
      posix_spawn_file_actions_adddup2(&actions, stream, Int32(number))
    }
    posix_spawn_file_actions_addclosefrom_np(&actions, Int32(streams.count))
    var signals = sigset_t()
    posix_spawnattr_setsigmask(&attributes, &signals)
    sigfillset(&signals)
    posix_spawnattr_setsigdefault(&attributes, &signals)
    posix_spawnattr_setflags(
      &attributes, Int16(process_spawn_setsid | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
    // If our parent has left SIGCHLD ignored, the kernel would discard the exit status.
    signal(SIGCHLD, SIG_DFL)
    var id: pid_t = 0
    let failure = posix_spawn(
      &id, path, &actions, &attributes, arguments + [nil], variables + [nil])
    if failure == 0 { return id }
    let isScript = failure == ENOEXEC || failure == ENOENT && access(path, F_OK) == 0
    let hint =
      "; a script must begin with #! and an installed interpreter, and have no CRLF line ends"
    throw Fault(.unavailable, "cannot start the command: \(reason(failure))\(isScript ? hint : "")")
  }
}
