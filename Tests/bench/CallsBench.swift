import Foundation

/// Calls of a skill, with Python on both sides, beside a JetStream work queue. calls_peer.py measures.
struct CallsBench {
  let options: Options

  struct Row: Codable {
    let name: String
    let ours: Double
    /// nil: no peer runs here, or none has such a figure.
    let peer: Double?
  }

  func run() throws -> [Row] {
    AgentBench(options: options).exportPackage()
    let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent(
      "calls_peer.py")
    let nats = try options.nats.map { try Server.jetstream($0, options) }
    defer { nats?.end() }
    QuietMachine.wait(seconds: options.quietWait)
    var arguments = [
      script.path, options.server.path, "\(nats?.port ?? 0)", "\(options.seconds)",
      "\(options.medianRounds)",
      options.quick ? "10000" : "100000",
    ]
    if options.credentials { arguments.append("credentials") }
    let child = try ChildProcess(options.python, arguments, directory: options.data)
    defer { child.end() }
    return try JSONDecoder().decode(
      [Row].self, from: Data(try child.nextLine(timeoutSeconds: 900).utf8))
  }

  static func table(_ rows: [Row]) -> Table {
    Table(
      title: "Calls, 1 KiB", columns: ["figure", "Posthouse", "JetStream", "ours over its"],
      rows: rows.map {
        [
          $0.name, Show.fixed($0.ours, $0.ours < 200 ? 1 : 0), Show.fixed($0.peer, 0),
          Show.ratio($0.ours, to: $0.peer),
        ]
      })
  }
}
