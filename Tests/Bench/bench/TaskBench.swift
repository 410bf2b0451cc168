import Foundation

/// Tasks that one agent sends another: two `agentanycastd` over loopback, with agents that do nothing but ask and answer.
struct TaskBench {
  let options: Options

  struct Cell: Encodable {
    /// Tasks that are open at a time.
    let atOnce: Int
    /// Tasks that the daemons had done before; nil: not controlled.
    var after: Int?
    /// `tasksPerS` over that of the daemons with fewer tasks behind them.
    var ratio: Double?
    /// Medians over the rounds.
    var tasksPerS: Double
    /// Processor time of each daemon for one task.
    var askerUs: Double
    var workerUs: Double
    var quiet: Bool
  }

  private struct Daemon {
    let child: ChildProcess
    let socket: String
    let peer: String
    let address: String

    /// `others`: where it connects to.
    init(_ options: Options, in folder: URL, _ name: String, others: String) throws {
      let home = folder.appendingPathComponent(name)
      try FileManager.default.createDirectory(at: home, withIntermediateDirectories: true)
      socket = home.appendingPathComponent("d.sock").path
      let settings = """
        key_path = "\(home.path)/key"
        store_path = "\(home.path)/data"
        grpc_listen = "unix://\(socket)"
        listen_addrs = ["/ip4/127.0.0.1/tcp/0"]
        bootstrap_peers = [\(others.isEmpty ? "" : "\"\(others)\"")]
        enable_mdns = false
        """
      let file = home.appendingPathComponent("config.toml")
      try Data(settings.utf8).write(to: file)
      let child = try ChildProcess(
        options.tools.appendingPathComponent("agentanycastd"), ["--config", file.path],
        directory: folder)
      self.child = child
      func next(_ name: String) throws -> String {
        let line = try child.nextLine(timeoutSeconds: 20)
        guard line.hasPrefix(name) else { throw BenchTrouble("agentanycastd says \(line)") }
        return String(line.dropFirst(name.count))
      }
      peer = try next("PEER_ID=")
      address = try next("LISTEN_ADDR=")
    }
  }

  func run() throws -> [Cell] {
    // Short: a socket's path has at most 107 bytes.
    let folder = options.data.appendingPathComponent("tasks-\(UUID().uuidString.prefix(8))")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    Server.removeLater(folder)
    defer { try? FileManager.default.removeItem(at: folder) }
    let worker = try Daemon(options, in: folder, "w", others: "")
    defer { worker.child.end() }
    let asker = try Daemon(options, in: folder, "a", others: worker.address)
    defer { asker.child.end() }
    let fresh = try [1, 64].map { atOnce in
      let count = (atOnce == 1 ? 500 : 5_000) / (options.quick ? 5 : 1)
      _ = try visit(asker, worker, count / 5, atOnce, folder)
      QuietMachine.wait(seconds: options.quietWait)
      let foreign = ForeignWork(own: [asker.child.id, worker.child.id])
      let rounds = try (0..<3).map { _ in try visit(asker, worker, count, atOnce, folder) }
      let cell = Cell(
        atOnce: atOnce, tasksPerS: median(rounds.map(\.rate)), askerUs: median(rounds.map(\.asker)),
        workerUs: median(rounds.map(\.worker)), quiet: foreign.isLittle)
      say("\(atOnce) at a time: \(Show.count(cell.tasksPerS)) tasks/s")
      return cell
    }
    return fresh + (try aged(in: folder))
  }

  /// Compares daemons that have done 30,000 tasks with ones that have done 1,000, in alternating rounds. The young pair is new
  /// in each round.
  private func aged(in folder: URL) throws -> [Cell] {
    let few = 1_000
    let many = 30_000
    let count = 2_000
    let atOnce = 64
    let worker = try Daemon(options, in: folder, "ow", others: "")
    defer { worker.child.end() }
    let asker = try Daemon(options, in: folder, "oa", others: worker.address)
    defer { asker.child.end() }
    _ = try visit(asker, worker, many, atOnce, folder)
    QuietMachine.wait(seconds: options.quietWait)
    var isQuiet = true
    let rounds = try (0..<(options.quick ? 5 : 9)).map { round in
      let youngWorker = try Daemon(options, in: folder, "w\(round)", others: "")
      defer { youngWorker.child.end() }
      let youngAsker = try Daemon(options, in: folder, "a\(round)", others: youngWorker.address)
      defer { youngAsker.child.end() }
      _ = try visit(youngAsker, youngWorker, few, atOnce, folder)
      let foreign = ForeignWork(own: [asker, worker, youngAsker, youngWorker].map(\.child.id))
      defer { isQuiet = isQuiet && foreign.isLittle }
      return [
        try visit(youngAsker, youngWorker, count, atOnce, folder),
        try visit(asker, worker, count, atOnce, folder),
      ]
    }
    let ratio = median(rounds.map { $0[1].rate / $0[0].rate })
    say("after \(Show.count(Double(many))) tasks: \(Self.text(ratio)) of the rate after 1 000")
    return [few, many].enumerated().map { side, after in
      Cell(
        atOnce: atOnce, after: after, ratio: side == 1 ? ratio : nil,
        tasksPerS: median(rounds.map { $0[side].rate }),
        askerUs: median(rounds.map { $0[side].asker }),
        workerUs: median(rounds.map { $0[side].worker }), quiet: isQuiet)
    }
  }

  private static func text(_ ratio: Double) -> String { String(format: "%.2f", ratio) }

  private func visit(
    _ asker: Daemon, _ worker: Daemon, _ count: Int, _ atOnce: Int, _ folder: URL
  ) throws -> (rate: Double, asker: Double, worker: Double) {
    let before = [asker, worker].map { ForeignWork.seconds([$0.child.id]) }
    let agents = try ChildProcess(
      options.tools.appendingPathComponent("taskload"),
      [asker.socket, worker.socket, worker.peer, "\(count)", "\(atOnce)"], directory: folder)
    defer { agents.end() }
    while true {
      let line = try agents.nextLine(timeoutSeconds: 120)
      if line.hasPrefix("ended ") { continue }
      let words = line.split(separator: " ")
      guard words.first == "done", words.contains("once=\(count)"), words.contains("wrong=0"),
        let milliseconds = Double(words[1])
      else { throw BenchTrouble("taskload: \(line)") }
      let spent = zip([asker, worker], before).map { daemon, before in
        (ForeignWork.seconds([daemon.child.id]) - before) * 1e6 / Double(count)
      }
      return (Double(count) * 1_000 / milliseconds, spent[0], spent[1])
    }
  }

  static func table(_ cells: [Cell]) -> Table {
    var table = Table(
      title: "Tasks",
      columns: [
        "at a time", "after tasks", "tasks/s", "ratio", "asker's daemon, CPU us/task",
        "worker's daemon",
      ])
    for cell in cells {
      table.rows.append([
        "\(cell.atOnce)" + (cell.quiet ? "" : " ~"),
        cell.after.map { Show.count(Double($0)) } ?? "",
        Show.count(cell.tasksPerS), cell.ratio.map(text) ?? "",
        Show.count(cell.askerUs), Show.count(cell.workerUs),
      ])
    }
    return table
  }
}
