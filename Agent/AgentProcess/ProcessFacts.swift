internal import FoundationEssentials
internal import Glibc

/// The facts of the process and its machine on which an agent's settings depend.
package enum ProcessFacts {
  /// The word for this back end in a worker's version. The native library has none.
  package static let backend: String = ""

  package static var id: Int32 { getpid() }
  package static var unixSeconds: Int64 { Int64(time(nil)) }
  package static var variables: [String: String] { ProcessInfo.processInfo.environment }
  package static func variable(_ name: String) -> String? {
    getenv(name).map { String(cString: $0) }
  }

  /// The kernel's name of this machine or container, without a DNS look-up. In Kubernetes it is the pod's name.
  package static var hostName: String {
    var name = [CChar](repeating: 0, count: 256)
    guard gethostname(&name, name.count - 1) == 0 else { return "unknown" }
    return String(
      decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }

  package static var home: String {
    let named: String? = variable("HOME").flatMap { $0.isEmpty ? nil : $0 }
    return named ?? FileManager.default.homeDirectoryForCurrentUser.path
  }

  /// Symbolic links stay in the path, as their targets may change.
  package static func absolutePath(_ path: String) -> String {
    guard path.utf8.first != UInt8(ascii: "/"), let folder = getcwd(nil, 0) else { return path }
    defer { free(folder) }
    return String(validatingCString: folder).map { $0 + "/" + path } ?? path
  }

  /// Returns a text that changes with a regular file, behind any links; nil: there is no such file.
  package static func stamp(ofFile path: String) -> String? {
    var facts = stat()
    guard stat(path, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG else { return nil }
    return
      "\(facts.st_ino) \(facts.st_size) \(facts.st_mtim.tv_sec) \(facts.st_ctim.tv_sec) \(facts.st_ctim.tv_nsec)"
  }

  package static func fileExists(_ path: String) -> Bool {
    FileManager.default.fileExists(atPath: path)
  }
}
