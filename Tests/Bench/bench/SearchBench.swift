import Foundation

/// The catalogue's index with 10,000 and 100,000 skills, beside SQLite's FTS5. search_peer.py measures.
struct SearchBench {
  let options: Options

  struct Row: Codable {
    let skills: Int
    let name: String
    let ours: Double
    /// nil: the peer has no such figure.
    let peer: Double?
  }

  func run() throws -> [Row] {
    let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .appendingPathComponent("search_peer.py")
    let program = options.tools.appendingPathComponent("searchbench")
    QuietMachine.wait(seconds: options.quietWait)
    let child = try ChildProcess(
      options.python, [script.path, program.path, "\(options.seconds)", "10000", "100000"],
      directory: options.data)
    defer { child.end() }
    return try JSONDecoder().decode(
      [Row].self, from: Data(try child.nextLine(timeoutSeconds: 900).utf8))
  }

  static func table(_ rows: [Row]) -> Table {
    Table(
      title: "Search of the catalogue",
      columns: ["figure", "skills", "Posthouse", "SQLite FTS5", "ours over its"],
      rows: rows.map {
        [
          $0.name, Show.count(Double($0.skills)), Show.count($0.ours), Show.count($0.peer),
          Show.ratio($0.ours, to: $0.peer),
        ]
      })
  }
}
