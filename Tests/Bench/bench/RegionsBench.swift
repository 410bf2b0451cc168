import Foundation

/// What agents feel in a cluster of three regions, beside what the distance alone costs. regions.py measures.
struct RegionsBench {
  let options: Options

  struct Row: Codable {
    let name: String
    let median: Double
    let worst: Double
    /// The network's delay between the two agents, or to the quorums that they wait for; nil: the figure is not a time.
    let distance: Double?
  }

  func run() throws -> [Row] {
    let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .appendingPathComponent("regions.py")
    QuietMachine.wait(seconds: options.quietWait)
    let child = try ChildProcess(
      options.python, [script.path, "--bin", options.server.deletingLastPathComponent().path],
      directory: options.data)
    defer { child.end() }
    return try JSONDecoder().decode(
      [Row].self, from: Data(try child.nextLine(timeoutSeconds: 1800).utf8))
  }

  static func table(_ rows: [Row]) -> Table {
    Table(
      title: "Three regions", columns: ["figure", "median", "worst", "the distance alone"],
      rows: rows.map {
        [$0.name, Show.fixed($0.median, 0), Show.fixed($0.worst, 0), Show.fixed($0.distance, 0)]
      })
  }
}
