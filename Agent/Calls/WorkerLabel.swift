import Base

/// The name and the version that a worker states, for operators. The relay decides nothing by them.
/// The version is the start of the skill's, followed by the library's, as in `1.4.2 (posthouse 0.5.0)`. The worker of an
/// unlisted skill states only the library's.
package struct WorkerLabel {
  /// The relay cuts a name to 128 bytes and a version to 64. These bounds leave space for the host and the library.
  private static let agentBytes = 48
  private static let nameBytes = 128
  private static let skillVersionBytes = 40

  package let name: String
  package let version: String

  /// `skillVersion` and `backend` may be empty.
  package init(name: String, skillVersion: String, backend: String = "") {
    let library = "posthouse \(PosthouseVersion.text)" + (backend.isEmpty ? "" : " \(backend)")
    let own = Self.cut(skillVersion, to: Self.skillVersionBytes)
    self.name = Self.cut(name, to: Self.nameBytes)
    version = own.isEmpty ? library : "\(own) (\(library))"
  }

  /// Pods differ in their host names, and the replicas on one machine in their process ids.
  package static func defaultName(agent: String, host: String, process: Int32) -> String {
    "\(cut(agent, to: agentBytes))@\(host):\(process)"
  }

  private static func cut(_ text: String, to bytes: Int) -> String {
    var start = text.prefix(bytes)
    while start.utf8.count > bytes { start.removeLast() }
    return String(start)
  }
}
