import Foundation

enum OutputForm: String { case table, json, markdown }

/// The command line of `bench`.
struct Options {
  var commands: [String] = []
  var quick = false
  var form = OutputForm.table
  var seconds = 3.0
  var server: URL
  /// The `posthoused` of another build, which `archive`, `durable` and `copies` run beside `server`.
  private var baselineServer: URL?
  /// Where `loadgen`, `slimbench`, `limitgrpc` and `limitlog` are.
  var tools: URL
  /// Where data directories and logs are made; must be a real disk for `durable`.
  var data = FileManager.default.temporaryDirectory
  var shapes = ["1x1", "1x10", "100x2"]
  var sizes = [100, 1_024, 16_384]
  var archive = [false, true]
  var paced = true
  var connections = 10_000
  /// Agents of `registry`.
  var agents = 1_000_000
  /// Published SLIM packages whose nodes `slim` runs beside ours: environments, or versions of .venv-slim.
  var peers: [String] = []
  /// How often `slim` goes round its servers for each cell.
  var rounds = 2
  /// Rounds behind each median of `archive`, `durable`, `copies`, `mls`, `agent` and `p2p`.
  var medianRounds = 7
  /// The Python with the libraries that `mls` runs beside ours.
  var python = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
    .appendingPathComponent(".venv/bin/python")
  /// The peers of `archive`, `copies` and `slim`; nil: not installed.
  var nats: URL? = Server.installed("nats-server")
  let redis: URL? = Server.installed("redis-server")
  /// Seconds of `slim-soak`.
  var soakSeconds = 60.0
  /// Payloads that `kept` publishes, in GB.
  var gigabytes = 2.0
  /// Runs of one measurement while other processes are busy.
  var tries = 3
  /// Seconds to wait for a quiet machine before each measurement.
  var quietWait = 20.0

  /// These options with the other build as their server; nil without `--baseline`.
  var baseline: Options? {
    guard let baselineServer else { return nil }
    var other = self
    other.server = baselineServer
    return other
  }

  static let usage = """
    usage: bench COMMAND ... [options]
      relay     messages through channels to their subscribers, beside limitgrpc
      archive   messages that are stored and delivered, beside JetStream and Redis streams
      durable   acknowledged publishes at `synced`, beside limitlog
      copies    publishes acknowledged by two of three nodes, beside JetStream, etcd and RabbitMQ
      kept      what the archive writes to disk for each byte, and a start with all of it after kill -9
      idle      memory of waiting subscribers, beside limitgrpc
      registry  a million agents: registering, finding, memory of each; then `search`
      search    the catalogue's index with 10,000 and 100,000 skills, beside SQLite's FTS5
      gossip    relays in a simulated net: rounds and bytes until all know all, and at rest
      cluster   publisher, channel's owner and subscribers on three nodes, beside all on the owner
      mls       an agent's encryption, beside mls-rs and OpenMLS
      agent     agents that talk through one node, beside skytale-sdk and slim-bindings
      calls     a program of its own, for calls from Python to Python: ops/dev/bench calls --help
      fleet     the same for idle agents and stored jobs; `backlog` and `skills` load one node to its limits
      regions   nine nodes in three distant regions: calls, channels and idle traffic (needs root)
      p2p       libp2p over TCP and QUIC, beside go-libp2p (ops/dev/p2p_venv); tasks between two agents
      quic      HTTP/3: messages beside HTTP/2 with TLS, raw bytes beside ngtcp2's server
      all       relay, durable and idle
      slim      both SLIM wires, beside the nodes of published packages, limitgrpc, nats-server
      slim-idle memory of waiting SLIM subscribers, beside the same
      slim-soak 1,000 channels of 10 subscribers at 10 messages a second each, beside limitgrpc
      --quick               1 KiB only, one second each, no fixed-rate runs
      -o table|json|markdown
      --secs S              seconds of each measurement (3)
      --server PATH         posthoused (beside bench)
      --baseline DIR        `archive`, `durable`, `copies`: also run the posthoused (and posthouse) of another build
      --tools DIR           loadgen, slimbench, limitgrpc, limitlog (beside bench)
      --data DIR            where data directories are made (the temporary directory)
      --peer 1.4.1,3.3.8    `slim`, `slim-idle`, `agent`: environments with slim-bindings (or versions in
                            .venv-slim: ops/dev/slim_venv makes them); each one's family is measured
      --rounds N            `slim`, `cluster`, `quic`: how often the servers take turns (2); others with medians: 7
      --python PATH         `mls`, `agent`: a Python with the other libraries (.venv, by ops/dev/setup)
      --nats PATH           nats-server (on the PATH); `copies` requires 2.10 or newer for `sync always`
      --soak S              seconds of `slim-soak` (60)
      --gb N                payloads of `kept`, in GB (2)
      --shapes 1x1,1x10     channels x subscribers of `relay`, `archive`, `cluster` and `slim`
      --sizes 100,1024      payload bytes of the same
      --archive on|off|both (both); `archive` always has the rows with the archive on
      --no-pace             leave out the fixed-rate runs
      --connections N       subscribers of `idle` and `slim-idle` (10000)
      --agents N            agents of `registry` (1000000)
      --tries N             repeats while other processes are busy (3)
      --quiet-wait S        how long to wait for a quiet machine before each run (20)
    Exit codes: 0 done, 1 something was lost or failed, 2 usage.
    """

  /// Nil: the usage was wrong.
  static func parse(_ arguments: [String]) -> Options? {
    let here = URL(fileURLWithPath: CommandLine.arguments[0]).resolvingSymlinksInPath()
      .deletingLastPathComponent()
    var options = Options(server: here.appendingPathComponent("posthoused"), tools: here)
    var rest = arguments[...]
    while let argument = rest.popFirst() {
      guard options.take(argument, &rest) else { return nil }
    }
    let needsPeer = options.commands.contains("slim")
    guard !options.commands.isEmpty, !needsPeer || !options.peers.isEmpty else { return nil }
    return options
  }

  private init(server: URL, tools: URL) {
    self.server = server
    self.tools = tools
  }

  private mutating func take(_ argument: String, _ rest: inout ArraySlice<String>) -> Bool {
    switch argument {
    case "relay", "archive", "durable", "kept", "idle", "search", "gossip", "cluster", "slim",
      "slim-idle", "slim-soak", "mls", "agent", "p2p", "copies", "quic", "regions":
      commands.append(argument)
    case "registry": commands += ["registry", "search"]
    case "all": commands += ["relay", "durable", "idle"]
    case "--quick":
      quick = true
      seconds = 1
      sizes = [1_024]
      paced = false
      connections = 1_000
      agents = 100_000
      rounds = 1
      medianRounds = 3
      soakSeconds = 5
      tries = 1
      quietWait = 2
    case "--no-pace": paced = false
    default:
      guard let value = rest.popFirst() else { return false }
      return takeValue(argument, value)
    }
    return true
  }

  private mutating func takeValue(_ option: String, _ value: String) -> Bool {
    switch option {
    case "-o", "--output":
      guard let form = OutputForm(rawValue: value) else { return false }
      self.form = form
    case "--secs":
      guard let seconds = Double(value), seconds > 0, seconds <= 600 else { return false }
      self.seconds = seconds
    case "--quiet-wait":
      guard let seconds = Double(value), seconds >= 0 else { return false }
      quietWait = seconds
    case "--server": server = URL(fileURLWithPath: value)
    case "--baseline":
      baselineServer = URL(fileURLWithPath: value).appendingPathComponent("posthoused")
    case "--tools": tools = URL(fileURLWithPath: value)
    case "--data": data = URL(fileURLWithPath: value)
    case "--shapes": shapes = value.split(separator: ",").map(String.init)
    case "--sizes":
      sizes = value.split(separator: ",").compactMap { Int($0) }
      guard !sizes.isEmpty else { return false }
    case "--archive":
      guard let archive = ["on": [true], "off": [false], "both": [false, true]][value] else {
        return false
      }
      self.archive = archive
    case "--connections":
      guard let count = Int(value), count > 0 else { return false }
      connections = count
    case "--agents":
      guard let count = Int(value), count > 0 else { return false }
      agents = count
    case "--peer": peers = value.split(separator: ",").map(String.init)
    case "--rounds":
      guard let count = Int(value), count > 0 else { return false }
      rounds = count
      medianRounds = count
    case "--python": python = URL(fileURLWithPath: value)
    case "--nats": nats = URL(fileURLWithPath: value)
    case "--soak":
      guard let seconds = Double(value), seconds > 0 else { return false }
      soakSeconds = seconds
    case "--gb":
      guard let gigabytes = Double(value), gigabytes > 0 else { return false }
      self.gigabytes = gigabytes
    case "--tries":
      guard let count = Int(value), count > 0 else { return false }
      tries = count
    default: return false
    }
    return shapes.allSatisfy { Shape($0) != nil }
  }
}

/// Channels and the subscribers of each.
struct Shape: Encodable {
  let name: String
  let channels: Int
  let subscribers: Int

  init?(_ text: String) {
    let parts = text.split(separator: "x").compactMap { Int($0) }
    guard parts.count == 2, parts[0] > 0, parts[1] > 0, parts[0] * parts[1] <= 20_000 else {
      return nil
    }
    name = text
    channels = parts[0]
    subscribers = parts[1]
  }

  /// Messages on the way to each subscriber at full load: enough to keep the relay busy, and at most
  /// 512 KiB, which is what a node grants a session.
  func window(size: Int) -> Int {
    let most = channels >= 10 ? 16 : 256
    return max(4, min(most, (512 << 10) / max(size, 1)))
  }

  /// Messages a second of the fixed-rate run: well below what the yardstick can do.
  func rate(size: Int) -> Int {
    let rate = channels >= 10 ? 10_000 : subscribers > 1 ? 2_000 : 5_000
    return size > 4_096 ? rate / 5 : rate
  }
}
