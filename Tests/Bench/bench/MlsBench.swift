import Foundation
import Glibc

/// Our MLS beside other libraries: the same work in turns, a ratio for each round, medians of them.
struct MlsBench {
  let options: Options

  /// What one library took for one call, in microseconds.
  struct Spent: Decodable {
    var clock: Double
    /// Of all threads.
    var processor: Double
    init(from decoder: any Decoder) throws {
      var values = try decoder.unkeyedContainer()
      clock = try values.decode(Double.self)
      processor = try values.decode(Double.self)
    }
  }

  /// Medians over the rounds.
  struct Cell: Encodable {
    let library: String
    let work: String
    var oursUs: Double
    var theirsUs: Double
    /// The ratio of wall-clock times.
    var ratio: Double
    /// Quartiles of the rounds' ratios.
    var spread: [Double]
    var processorRatio: Double
    var rounds: Int
    var quiet: Bool
  }

  /// A line for both programs. `rows`: which answers count.
  private struct Task {
    let library: String
    let line: String
    let rows: [(key: String, name: String)]
  }

  /// `count` keeps a visit at about a quarter of a second, or at one call.
  private var tasks: [Task] {
    var tasks: [Task] = []
    let hundred = options.quick ? 200 : 1_000
    for size in [256, 4_096] {
      tasks.append(
        Task(
          library: "mls-rs", line: "seal \(size) \(hundred)", rows: [("seal", "seal \(size) B")])
      )
      tasks.append(
        Task(
          library: "mls-rs", line: "open \(size) \(hundred)",
          rows: [("open", "open \(size) B")]))
    }
    tasks.append(
      Task(
        library: "mls-rs", line: "package 0 \(hundred / 2)",
        rows: [("package", "make a key package")]))
    let groups = [(2, 50), (10, 20), (100, 4)] + (options.quick ? [] : [(1_000, 1)])
    for (members, count) in groups {
      let many = Show.count(Double(members))
      tasks.append(
        Task(
          library: "mls-rs", line: "group \(members) \(count)",
          rows: [
            ("commit", "worst commit, \(many) members"), ("join", "join \(many)"),
            ("receive", "receive that commit, \(many)"),
            ("adds", "add all at once, \(many)"),
          ]))
    }
    for (members, count) in groups {
      let many = Show.count(Double(members))
      tasks.append(
        Task(
          library: "OpenMLS", line: "add \(members) \(count)",
          rows: [("add", "add one, \(many) members"), ("join", "join \(many)")]))
    }
    return tasks
  }

  func run() throws -> [Cell] {
    let folder = options.data.appendingPathComponent("posthouse-bench-mls-\(UUID().uuidString)")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    Server.removeLater(folder)
    defer { try? FileManager.default.removeItem(at: folder) }
    let ours = try ChildProcess(
      options.tools.appendingPathComponent("mlsbench"), [], directory: folder)
    defer { ours.end() }
    var others: [String: ChildProcess] = [:]
    defer { for one in others.values { one.end() } }
    for library in ["mls-rs", "OpenMLS"] {
      others[library] = try ChildProcess(
        options.python, [MlsBench.script.path, library.lowercased()], directory: folder)
    }
    return try tasks.flatMap { task in
      guard let other = others[task.library] else { return [Cell]() }
      return try measure(task, ours, other)
    }
  }

  private static let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
    .appendingPathComponent("mls_peer.py")

  private static func visit(_ program: ChildProcess, _ line: String) throws -> [String: Spent] {
    try program.send(line)
    let answer = Data(try program.nextLine(timeoutSeconds: 600).utf8)
    if let trouble = try? JSONDecoder().decode([String: String].self, from: answer) {
      throw BenchTrouble("\(program.name): \(trouble["error"] ?? "no answer")")
    }
    return try JSONDecoder().decode([String: Spent].self, from: answer)
  }

  /// In turns, with another one first in each round. When the ratios spread, twice the rounds.
  private func measure(
    _ task: Task, _ ours: ChildProcess, _ other: ChildProcess
  ) throws -> [Cell] {
    QuietMachine.wait(seconds: options.quietWait)
    // Both get warm.
    _ = try (MlsBench.visit(ours, task.line), MlsBench.visit(other, task.line))
    var rounds: [(ours: [String: Spent], theirs: [String: Spent])] = []
    var cells: [Cell] = []
    let foreign = ForeignWork(own: [ours.id, other.id])
    while rounds.count < options.medianRounds
      || rounds.count < 2 * options.medianRounds && cells.contains(where: \.isWide)
    {
      if rounds.count % 2 == 0 {
        let mine = try MlsBench.visit(ours, task.line)
        rounds.append((mine, try MlsBench.visit(other, task.line)))
      } else {
        let theirs = try MlsBench.visit(other, task.line)
        rounds.append((try MlsBench.visit(ours, task.line), theirs))
      }
      cells = task.rows.compactMap { Cell(task.library, $0, rounds, quiet: foreign.isLittle) }
    }
    for cell in cells {
      say("\(cell.work): \(Show.fixed(cell.ratio, 2)) of \(cell.library)")
    }
    return cells
  }

  static func table(_ cells: [Cell]) -> Table {
    var table = Table(
      title: "MLS",
      columns: [
        "work", "beside", "us", "theirs", "ratio", "quartiles", "of their processor time",
      ])
    for cell in cells {
      table.rows.append([
        cell.work + (cell.quiet ? "" : " ~"), cell.library, Show.time(cell.oursUs),
        Show.time(cell.theirsUs), Show.fixed(cell.ratio, 2),
        cell.spread.map { Show.fixed($0, 2) }.joined(separator: "-"),
        Show.fixed(cell.processorRatio, 2),
      ])
    }
    return table
  }
}

extension MlsBench.Cell {
  fileprivate init?(
    _ library: String, _ row: (key: String, name: String),
    _ rounds: [(ours: [String: MlsBench.Spent], theirs: [String: MlsBench.Spent])], quiet: Bool
  ) {
    let pairs = rounds.compactMap { round in
      round.ours[row.key].flatMap { ours in round.theirs[row.key].map { (ours, $0) } }
    }
    guard !pairs.isEmpty else { return nil }
    let ratios = pairs.map { $0.0.clock / $0.1.clock }
    self.library = library
    work = row.name
    oursUs = median(pairs.map(\.0.clock))
    theirsUs = median(pairs.map(\.1.clock))
    ratio = median(ratios)
    spread = [quantile(ratios, 0.25), quantile(ratios, 0.75)]
    processorRatio = median(pairs.map { $0.0.processor / $0.1.processor })
    self.rounds = pairs.count
    self.quiet = quiet
  }

  /// Whether the rounds tell different stories.
  var isWide: Bool { spread[1] > 1.2 * spread[0] }
}

/// The value below which `part` of the others lie.
func quantile(_ values: [Double], _ part: Double) -> Double {
  let sorted = values.sorted()
  return sorted.isEmpty ? .nan : sorted[Int((Double(sorted.count - 1) * part).rounded())]
}

func median(_ values: [Double]) -> Double { quantile(values, 0.5) }

/// Processor time that other processes take while two of ours take turns.
struct ForeignWork {
  private let own: [Int32]
  private let began = Date()
  private let busy = QuietMachine.busySeconds()
  private let used: Double

  init(own: [Int32]) {
    self.own = own
    used = ForeignWork.seconds(own) + ForeignWork.benchSeconds()
  }

  /// Whether it is as little as a quiet machine's.
  var isLittle: Bool {
    let ours: Double = ForeignWork.seconds(own) + ForeignWork.benchSeconds() - used
    let others: Double = QuietMachine.busySeconds() - busy - ours
    return others / Date().timeIntervalSince(began) <= QuietMachine.busyCores
  }

  /// Processor seconds of this process and of its children that have exited: they are the load.
  private static func benchSeconds() -> Double {
    var spent = tms()
    _ = times(&spent)
    let ticks: [Int] = [spent.tms_utime, spent.tms_stime, spent.tms_cutime, spent.tms_cstime]
    return Double(ticks.reduce(0, +)) / Double(sysconf(Int32(_SC_CLK_TCK)))
  }

  /// Processor seconds that they have used.
  static func seconds(_ processes: [Int32]) -> Double {
    processes.reduce(0) { sum, id in
      let text = (try? String(contentsOfFile: "/proc/\(id)/stat", encoding: .utf8)) ?? ""
      // After the program's name in brackets: state is the third field, user and system time the 14th and 15th.
      let fields = (text.split(separator: ")").last ?? "").split(separator: " ")
      guard fields.count > 13, let user = Double(fields[11]), let system = Double(fields[12]) else {
        return sum
      }
      return sum + (user + system) / Double(sysconf(Int32(_SC_CLK_TCK)))
    }
  }
}
