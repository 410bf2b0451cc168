internal import Base
internal import Json
internal import ModuleHost

/// The facts of the host's process and its machine on which an agent's settings depend.
package enum ProcessFacts {
  /// The word for this back end in a worker's version.
  package static let backend: String = "wasm"

  package static var id: Int32 { Int32(clamping: HostProcess.current.id) }
  package static var unixSeconds: Int64 { (TurnClock.now.wall - .zero).wholeSeconds }
  package static var variables: [String: String] { HostProcess.current.variables }
  package static var hostName: String { HostProcess.current.hostName }
  package static var home: String { HostProcess.current.home }

  package static func fileExists(_ path: String) -> Bool {
    (try? HostQuestion.ask("exists", [("path", .string(path))])) != nil
  }
}
