import Foundation

/// SLIM's two wires.
enum SlimFamily: String, Encodable { case a = "A", b = "B" }

/// A published SLIM package whose node runs beside ours.
struct SlimPeer {
  let python: URL
  let family: SlimFamily
  let version: String

  /// The script that starts such a node stands beside the tests that use it, too.
  private static let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
    .deletingLastPathComponent().deletingLastPathComponent()
    .appendingPathComponent("System/harness/slim_node.py")

  /// The Python of an environment's folder, or of a version that `ops/dev/slim_venv` has installed.
  static func python(_ name: String) throws -> URL {
    let folders = [name, ".venv-slim/\(name)"].map { URL(fileURLWithPath: $0) }
    let pythons = folders.map { $0.appendingPathComponent("bin/python") }
    let files = FileManager.default
    guard let python = pythons.first(where: { files.isExecutableFile(atPath: $0.path) }) else {
      throw BenchTrouble("no \(pythons[1].path): ops/dev/slim_venv \(name)")
    }
    return python
  }

  init(_ name: String, _ options: Options) throws {
    python = try SlimPeer.python(name)
    let node = try Server.slimNode(python: python, script: SlimPeer.script, options)
    defer { node.end() }
    let words = node.ready.split(separator: " ")
    guard let word = words.first(where: { $0.hasPrefix("version=") }) else {
      throw BenchTrouble("the node of \(name) does not say its version")
    }
    version = String(word.dropFirst("version=".count))
    family = version.hasPrefix("1.") || version.hasPrefix("0.") ? .a : .b
  }

  func start(_ options: Options) throws -> Server {
    try Server.slimNode(python: python, script: SlimPeer.script, options)
  }
}
