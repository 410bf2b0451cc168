import Foundation
import Glibc

/// Where a signal handler tells the watcher that the user wants to stop.
nonisolated(unsafe) private var interruptPipe: [Int32] = [-1, -1]

/// Measures a node beside what the machine can do at best, in the same run.
///
/// The servers run on loopback. Clients and servers share the machine, and nothing is pinned. At the full rate, at most 256
/// messages (16 with 100 channels) and 512 KiB are in flight to each subscriber, after half a second of warm-up. At a fixed
/// rate, latency counts from when a message was due, so a stall of client or server shows in it. CPU is the user and system
/// time of all the server's threads, in ticks of 10 ms.
///
/// Rates vary from run to run. To compare two builds, use the CPU per delivery over seven rounds or more, or
/// ops/dev/profile. Figures with the archive on depend on the disk, so do not measure them on tmpfs.
@main struct Program {
  /// Everything a run found out, for `-o json`.
  struct Report: Encodable {
    var machine: String
    var seconds: Double
    var relay: [RelayBench.Cell]?
    var archive: [ArchiveBench.Cell]?
    var kept: [KeptBench.Cell]?
    var durable: [AckRounds]?
    var copies: [AckRounds]?
    var ownerCost: OwnerCostBench.Cell?
    var idle: [IdleBench.Cell]?
    var slim: [SlimBench.Cell]?
    var slimIdle: [SlimIdleBench.Cell]?
    var slimSoak: [SlimSoakBench.Cell]?
    var registry: [RegistryBench.Cell]?
    var regions: [RegionsBench.Row]?
    var search: [SearchBench.Row]?
    var gossip: [GossipBench.Cell]?
    var cluster: [ClusterBench.Cell]?
    var mls: [MlsBench.Cell]?
    var agents: [AgentBench.Cell]?
    var agentScale: [AgentBench.Figure]?
    var p2p: [P2pBench.Cell]?
    var quic: [QuicBench.Cell]?
    var tasks: [TaskBench.Cell]?

    /// The troubles of nodes, a line each.
    var troubles: [String] {
      moreTroubles + (kept ?? []).flatMap(\.troubles) + (ownerCost?.troubles ?? [])
    }

    private var moreTroubles: [String] {
      let relayed = (relay ?? []).compactMap { cell in
        cell.node.trouble.map { "\(cell.shape.name) \(cell.size) B: \($0)" }
      }
      let kept: [String] = ((durable ?? []) + (copies ?? [])).flatMap(\.troubles)
      let waiting = (idle ?? []).compactMap { cell in
        cell.load.trouble.map { "\(cell.server): \($0)" }
      }
      return (registry ?? []).compactMap(\.trouble) + relayed + kept + waiting
        + (archive ?? []).flatMap(\.troubles)
        + (cluster ?? []).flatMap(\.troubles) + (slim ?? []).flatMap(\.troubles)
        + (slimIdle ?? []).compactMap(\.trouble) + (slimSoak ?? []).compactMap(\.trouble)
    }
  }

  static func main() {
    let arguments = Array(CommandLine.arguments.dropFirst())
    if arguments.contains("--help") || arguments.contains("-h") {
      print(Options.usage)
      return
    }
    guard let options = Options.parse(arguments) else {
      say(Options.usage)
      exit(2)
    }
    if options.commands.contains("p2p") { moveOut() }
    watchForInterrupts()
    do {
      try checkPrograms(options)
      exit(try run(options))
    } catch {
      say("bench: \(error)")
      exit(1)
    }
  }

  private static func run(_ options: Options) throws -> Int32 {
    var report = Report(
      machine: QuietMachine.description(data: options.data), seconds: options.seconds)
    var tables: [Table] = []
    for command in options.commands {
      switch command {
      case "relay":
        let cells = try RelayBench(options).run()
        report.relay = cells
        tables.append(RelayBench.table(cells))
      case "archive":
        let cells = try ArchiveBench(options: options).run()
        report.archive = cells
        tables.append(ArchiveBench.table(cells))
      case "durable":
        let cells = try DurableBench(options: options).run()
        report.durable = cells
        tables.append(AckRounds.table("Durable", cells))
      case "copies":
        let cells = try CopiesBench(options: options).run()
        report.copies = cells
        tables.append(AckRounds.table("Copies", cells))
        let cost = try OwnerCostBench(options: options).run()
        report.ownerCost = cost
        tables.append(OwnerCostBench.table(cost))
      case "kept":
        let cells = try KeptBench(options: options).run()
        report.kept = cells
        tables.append(KeptBench.table(cells))
      case "slim":
        let cells = try SlimBench(options).run()
        report.slim = cells
        tables += SlimBench.tables(cells)
      case "slim-idle":
        let cells = try SlimIdleBench(options).run()
        report.slimIdle = cells
        tables.append(SlimIdleBench.table(cells))
      case "slim-soak":
        let cells = try SlimSoakBench(options).run()
        report.slimSoak = cells
        tables.append(SlimSoakBench.table(cells))
      case "registry":
        let cells = try RegistryBench(options: options).run()
        report.registry = cells
        tables.append(RegistryBench.table(cells))
      case "search":
        let rows = try SearchBench(options: options).run()
        report.search = rows
        tables.append(SearchBench.table(rows))
      case "gossip":
        let cells = try GossipBench(options: options).run()
        report.gossip = cells
        tables.append(GossipBench.table(cells))
      case "cluster":
        let cells = try ClusterBench(options).run()
        report.cluster = cells
        tables.append(ClusterBench.table(cells))
      case "mls":
        let cells = try MlsBench(options: options).run()
        report.mls = cells
        tables.append(MlsBench.table(cells))
      case "agent":
        let cells = try AgentBench(options: options).run()
        report.agents = cells
        let figures = try AgentBench(options: options).measureScale()
        report.agentScale = figures
        tables += [AgentBench.table(cells), AgentBench.table(figures)]
      case "regions":
        let rows = try RegionsBench(options: options).run()
        report.regions = rows
        tables.append(RegionsBench.table(rows))
      case "quic":
        let cells = try QuicBench(options: options).run()
        report.quic = cells
        tables.append(QuicBench.table(cells))
      case "p2p":
        let cells = try P2pBench(options: options).run()
        report.p2p = cells
        let tasks = try TaskBench(options: options).run()
        report.tasks = tasks
        tables += [P2pBench.table(cells), TaskBench.table(tasks)]
      default:
        let cells = try IdleBench(options: options).run()
        report.idle = cells
        tables.append(IdleBench.table(cells))
      }
    }
    if options.form == .json {
      let encoder = JSONEncoder()
      encoder.keyEncodingStrategy = .convertToSnakeCase
      encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
      print(String(decoding: try encoder.encode(report), as: UTF8.self))
    } else {
      print(report.machine)
      print("\(Show.fixed(options.seconds, 1)) s each; ~ other processes were busy\n")
      for table in tables { print(table.render(options.form)) }
    }
    for trouble in report.troubles { say("TROUBLE \(trouble)") }
    return report.troubles.isEmpty ? 0 : 1
  }

  /// Goes on in a network namespace of its own, where a foreign libp2p program can reach no other machine. Without the right to
  /// make one, it goes on here.
  private static func moveOut() {
    let mark = "POSTHOUSE_NET"
    guard getuid() == 0, getenv(mark) == nil else { return }
    setenv(mark, "1", 1)
    let line =
      ["unshare", "--net", "sh", "-c", "ip link set lo up && exec \"$0\" \"$@\""]
      + [CommandLine.arguments[0]] + CommandLine.arguments.dropFirst()
    var words = line.map { strdup($0) } + [nil]
    execvp("unshare", &words)
    say("bench: no unshare: goes on in the machine's own network")
  }

  private static func checkPrograms(_ options: Options) throws {
    let loaders = ["loadgen", "slimbench", "limitgrpc", "limitlog", "registryload"]
    let others = [
      "gossip": [], "mls": ["mlsbench"], "p2p": ["p2ppeer", "agentanycastd", "taskload"],
      "agent": ["agentbench", "libposthouse_agent.so"], "quic": ["httpload", "grpcpeer"],
      "search": ["searchbench"],
      "regions": ["posthouse", "libposthouse_agent.so"],
    ]
    let needed = Set(options.commands.flatMap { others[$0] ?? loaders }).sorted()
    let needsNode = !Set(options.commands).isSubset(of: ["gossip", "mls", "p2p", "search"])
    let programs = needed.map { options.tools.appendingPathComponent($0) }
    if options.commands.contains("p2p"),
      !FileManager.default.isExecutableFile(atPath: P2pBench.daemon(options).path)
    {
      throw BenchTrouble("no \(P2pBench.daemon(options).path): ops/dev/p2p_venv")
    }
    if let other = options.baseline?.server,
      !FileManager.default.isExecutableFile(atPath: other.path)
    {
      throw BenchTrouble("--baseline: no \(other.path)")
    }
    for program in programs + (needsNode ? [options.server] : [])
    where !FileManager.default.isExecutableFile(atPath: program.path) {
      throw BenchTrouble("no \(program.path): ops/dev/build --all")
    }
    #if DEBUG
      say("bench: this is a debug build; figures of a debug node mean nothing")
    #endif
  }

  /// Ends the children and removes their data when the user stops the benchmark.
  private static func watchForInterrupts() {
    guard pipe(&interruptPipe) == 0 else { return }
    for number in [SIGINT, SIGTERM] {
      signal(number) { _ in
        var byte: UInt8 = 0
        _ = write(interruptPipe[1], &byte, 1)
      }
    }
    signal(SIGPIPE, SIG_IGN)
    Thread {
      var byte: UInt8 = 0
      while read(interruptPipe[0], &byte, 1) != 1 {}
      ChildProcess.killAll()
      Server.removeDirectories()
      exit(130)
    }.start()
  }
}
