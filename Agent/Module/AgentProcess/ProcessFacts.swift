internal import Base
internal import Json
internal import ModuleHost

/// The facts of the host's process and its machine on which an agent's settings depend.
package enum ProcessFacts {
  /// The word for this back end in a worker's version.
  package static let backend: String = "wasm"

  package static var id: Int32 { Int32(clamping: HostProcess.current.id) }
  package static var unixSeconds: Int64 { (TurnClock.now.wall - .zero).wholeSeconds }
  package static func variable(_ name: String) -> String? { HostProcess.current.variables[name] }
  package static var hostName: String { HostProcess.current.hostName }
  package static var home: String { HostProcess.current.home }

  /// Symbolic links stay in the path, as their targets may change.
  package static func absolutePath(_ path: String) -> String { ask("absolute_path", path) ?? path }

  /// Returns a text that changes with a regular file, behind any links; nil: there is no such file.
  package static func stamp(ofFile path: String) -> String? { ask("file_stamp", path) }

  private static func ask(_ operation: String, _ path: String) -> String? {
    (try? HostQuestion.ask(operation, [("path", .string(path))])).map {
      String(decoding: $0, as: UTF8.self)
    }
  }

  package static func fileExists(_ path: String) -> Bool { ask("exists", path) != nil }
}
