internal import FoundationEssentials
internal import Glibc

/// The facts of the process and its machine on which an agent's settings depend.
package enum ProcessFacts {
  /// The word for this back end in a worker's version. The native library has none.
  package static let backend: String = ""

  package static var id: Int32 { getpid() }
  package static var unixSeconds: Int64 { Int64(time(nil)) }
  package static var variables: [String: String] { ProcessInfo.processInfo.environment }

  /// The kernel's name of this machine or container, without a DNS look-up. In Kubernetes it is the pod's name.
  package static var hostName: String {
    var name = [CChar](repeating: 0, count: 256)
    guard gethostname(&name, name.count - 1) == 0 else { return "unknown" }
    return String(
      decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }

  package static var home: String {
    let named: String? = variables["HOME"].flatMap { $0.isEmpty ? nil : $0 }
    return named ?? FileManager.default.homeDirectoryForCurrentUser.path
  }

  package static func fileExists(_ path: String) -> Bool {
    FileManager.default.fileExists(atPath: path)
  }
}
