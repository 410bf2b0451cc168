import Foundation
import Glibc

/// Agents that talk through one node: ours beside those of published packages, in turns.
struct AgentBench {
  let options: Options

  /// What an agent took for one message, in microseconds.
  struct Spent: Codable {
    var clock: Double
    /// Of all threads of its process.
    var processor: Double
  }

  struct Cell: Encodable {
    let agent: String
    let size: Int
    /// Medians over the rounds.
    var messagesPerS: Double
    var sendUs: Double
    var takeUs: Double
    var kiBEach: Double
    var quiet: Bool
  }

  /// A line of agent_scale.py: a value, and the most that it should be.
  struct Figure: Codable {
    let name: String
    let value: Double
    let goal: Double
  }

  /// A sender and a reader in processes of their own.
  private struct Pair {
    let name: String
    let sender: ChildProcess
    let reader: ChildProcess
    let kiBEach: Double
  }

  private struct Kind {
    let name: String
    let program: URL
    let arguments: [String]
  }

  private static let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
    .appendingPathComponent("agent_peer.py")

  private func kinds() throws -> [Kind] {
    func package(_ name: String, _ module: String, _ python: URL) -> Kind {
      Kind(name: name, program: python, arguments: [AgentBench.script.path, module])
    }
    return [
      Kind(
        name: "AgentKit", program: options.tools.appendingPathComponent("agentbench"),
        arguments: []),
      package("posthouse (Python)", "posthouse", options.python),
      try nodeKind(),
      package("skytale-sdk 0.3.0", "skytale_sdk", options.python),
    ]
      + (try options.peers.map { peer in
        package("slim-bindings \(peer)", "slim_bindings", try SlimPeer.python(peer))
      })
  }

  /// The package that `make node` has built.
  private func nodeKind() throws -> Kind {
    let folder = AgentBench.script.deletingLastPathComponent()
    let package = folder.appendingPathComponent("../../build/node/package").standardized.path
    guard FileManager.default.fileExists(atPath: package) else {
      throw BenchTrouble("there is no \(package): run 'make node'")
    }
    return Kind(
      name: "posthouse (Node.js)", program: URL(fileURLWithPath: "/usr/bin/env"),
      arguments: ["node", folder.appendingPathComponent("agent_peer.js").path, package])
  }

  /// Makes child processes import this checkout's Python package, with the library of this build.
  private func exportPackage() {
    let library = options.tools.appendingPathComponent("libposthouse_agent.so").path
    setenv("POSTHOUSE_AGENT_LIBRARY", library, 0)
    let sources = AgentBench.script.deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent().appendingPathComponent("python")
    setenv("PYTHONPATH", sources.path, 1)
  }

  /// Many agents, idle channels and unread messages of the Python package, at a node of their own.
  func measureScale() throws -> [Figure] {
    exportPackage()
    let script = AgentBench.script.deletingLastPathComponent()
      .appendingPathComponent("agent_scale.py")
    let child = try ChildProcess(
      options.python, [script.path, options.server.path],
      directory: FileManager.default.temporaryDirectory)
    defer { child.end() }
    let line = try child.nextLine(timeoutSeconds: 300)
    return try JSONDecoder().decode([Figure].self, from: Data(line.utf8))
  }

  func run() throws -> [Cell] {
    exportPackage()
    let node = try Server.posthoused(archive: true, options)
    defer { node.end() }
    var pairs: [Pair] = []
    defer {
      for pair in pairs {
        pair.sender.end()
        pair.reader.end()
      }
    }
    for kind in try kinds() { pairs.append(try start(kind, node)) }
    return try [256, 4_096].flatMap { try measure(pairs, $0, node) }
  }

  private static func ask(_ agent: ChildProcess, _ line: String) throws -> Data {
    try agent.send(line)
    return try answer(of: agent)
  }

  private static func answer(of agent: ChildProcess) throws -> Data {
    let answer = Data(try agent.nextLine(timeoutSeconds: 120).utf8)
    struct Trouble: Decodable { var error: String }
    if let trouble = try? JSONDecoder().decode(Trouble.self, from: answer) {
      throw BenchTrouble("\(agent.name): \(trouble.error)")
    }
    return answer
  }

  private static func text(_ agent: ChildProcess, _ line: String) throws -> String {
    struct Answer: Decodable { var text: String }
    return try JSONDecoder().decode(Answer.self, from: ask(agent, line)).text
  }

  private func start(_ kind: Kind, _ node: Server) throws -> Pair {
    let folder = node.directory.appendingPathComponent(UUID().uuidString)
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    guard mkfifo(folder.appendingPathComponent("taken").path, 0o600) == 0 else {
      throw BenchTrouble("cannot make a pipe in \(folder.path)")
    }
    guard let http = Server.port(of: "http", in: node.ready) else {
      throw BenchTrouble("the node does not say its HTTP port")
    }
    func agent(_ role: String) throws -> ChildProcess {
      try ChildProcess(
        kind.program,
        kind.arguments + [
          role, "http://127.0.0.1:\(node.port)", "http://127.0.0.1:\(http)", folder.path,
          "bench/agents/\(folder.lastPathComponent.prefix(8).lowercased())",
        ], directory: folder)
    }
    let memory = try memory(try agent("crowd"))
    let sender = try agent("sender")
    let reader = try agent("reader")
    do {
      _ = try AgentBench.text(sender, "begin")
      let offer = try AgentBench.text(reader, "begin")
      _ = try AgentBench.ask(reader, "join " + AgentBench.text(sender, "add " + offer))
    } catch {
      sender.end()
      reader.end()
      throw error
    }
    say("\(kind.name): two agents talk, \(Show.fixed(memory, 0)) KiB for each more in a process")
    return Pair(name: kind.name, sender: sender, reader: reader, kiBEach: memory)
  }

  /// What an agent with a channel adds to a process that has five already.
  private func memory(_ crowd: ChildProcess) throws -> Double {
    defer { crowd.end() }
    let more = 20
    _ = try AgentBench.ask(crowd, "agents 5")
    sleep(1)
    let before = Server.memoryKiB(of: crowd.id)
    _ = try AgentBench.ask(crowd, "agents \(more)")
    sleep(1)
    return Double(Server.memoryKiB(of: crowd.id) - before) / Double(more)
  }

  private func measure(_ pairs: [Pair], _ size: Int, _ node: Server) throws -> [Cell] {
    let count = options.quick ? 800 : 4_000
    func visit(_ pair: Pair, _ count: Int) throws -> (sent: Spent, taken: Spent) {
      try pair.reader.send("take \(size) \(count)")
      let sent = try JSONDecoder().decode(
        Spent.self, from: AgentBench.ask(pair.sender, "send \(size) \(count)"))
      return (
        sent, try JSONDecoder().decode(Spent.self, from: AgentBench.answer(of: pair.reader))
      )
    }
    for pair in pairs { _ = try visit(pair, count / 4) }
    QuietMachine.wait(seconds: options.quietWait)
    let foreign = ForeignWork(
      own: node.processes + pairs.flatMap { [$0.sender.id, $0.reader.id] })
    var rounds = pairs.map { _ in [(sent: Spent, taken: Spent)]() }
    for round in 0..<options.medianRounds {
      for step in pairs.indices {
        let at = (round + step) % pairs.count
        rounds[at].append(try visit(pairs[at], count))
      }
    }
    let isQuiet = foreign.isLittle
    return zip(pairs, rounds).map { pair, rounds in
      let cell = Cell(
        agent: pair.name, size: size, messagesPerS: 1e6 / median(rounds.map(\.sent.clock)),
        sendUs: median(rounds.map(\.sent.processor)), takeUs: median(rounds.map(\.taken.processor)),
        kiBEach: pair.kiBEach, quiet: isQuiet)
      say("\(size) B, \(pair.name): \(Show.count(cell.messagesPerS)) messages/s")
      return cell
    }
  }

  static func table(_ figures: [Figure]) -> Table {
    Table(
      title: "The Python package at scale", columns: ["figure", "measured", "goal"],
      rows: figures.map { [$0.name, Show.fixed($0.value, 1), Show.fixed($0.goal, 0)] })
  }

  static func table(_ cells: [Cell]) -> Table {
    var table = Table(
      title: "Agents",
      columns: [
        "agents, size", "messages/s", "AgentKit's", "sender's CPU us", "AgentKit's",
        "reader's CPU us", "AgentKit's", "KiB each",
      ])
    for cell in cells {
      let ours = cells.first { $0.size == cell.size }
      table.rows.append([
        "\(cell.agent), \(cell.size) B" + (cell.quiet ? "" : " ~"), Show.count(cell.messagesPerS),
        Show.ratio(ours?.messagesPerS, to: cell.messagesPerS), Show.fixed(cell.sendUs, 0),
        Show.ratio(ours?.sendUs, to: cell.sendUs), Show.fixed(cell.takeUs, 0),
        Show.ratio(ours?.takeUs, to: cell.takeUs), Show.fixed(cell.kiBEach, 0),
      ])
    }
    return table
  }
}
