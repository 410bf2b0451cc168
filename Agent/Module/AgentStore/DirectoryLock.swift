internal import Base
internal import ModuleHost

/// An agent's exclusive lock on its directory, which the host holds on the file `agent.lock`.
struct DirectoryLock: Sendable {
  private let file: HostFile

  /// Makes the directory if it is missing.
  /// - Throws: `conflict` with the reason `directoryInUse` when another agent holds the lock.
  init(_ directory: String) throws(Fault) {
    do throws(HostFailure) {
      try HostQuestion.ask("make_directory", path: directory)
    } catch {
      throw .cannotBe("made", directory, cause: error.text)
    }
    let path = directory + "/agent.lock"
    do throws(HostFailure) {
      file = try HostFile(locking: path)
    } catch {
      switch error.code {
      case "EWOULDBLOCK": throw .inUse(directory, byThisProcess: false)
      case "EDEADLK": throw .inUse(directory, byThisProcess: true)
      case "ENOLCK", "ENOSYS", "ENOTSUP": throw .cannotBe("locked", path, cause: error.text)
      default: throw .cannotBe("opened", path, cause: error.text)
      }
    }
  }

  /// Gives the directory back. Call it once.
  func release() { file.close() }
}
