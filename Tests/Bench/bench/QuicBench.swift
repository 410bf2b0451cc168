import Foundation
import Glibc

/// HTTP/3 beside its yardsticks: messages through a node beside HTTP/2 with TLS, and one long body beside ngtcp2's own server.
struct QuicBench {
  let options: Options

  struct Figures: Encodable {
    /// Deliveries or megabytes a second.
    let rate: Double
    /// The server's processor time for one of them.
    let cpuUs: Double
  }

  struct Cell: Encodable {
    let name: String
    let yardstick: String
    let ours: Figures
    let theirs: Figures
  }

  private struct Load: Decodable {
    let deliveries: Double
    let seconds: Double
  }

  private let home: URL
  private var certificate: String { home.path + "/cert.pem" }
  private var key: String { home.path + "/key.pem" }

  init(options: Options) {
    self.options = options
    home = options.data.appendingPathComponent("posthouse-bench-quic-\(UUID().uuidString)")
  }

  func run() throws -> [Cell] {
    try FileManager.default.createDirectory(
      atPath: home.path + "/files", withIntermediateDirectories: true)
    Server.removeLater(home)
    defer { try? FileManager.default.removeItem(at: home) }
    try start(
      "/usr/bin/openssl",
      [
        "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
        "-keyout", key,
        "-out", certificate, "-subj", "/CN=bench", "-addext", "subjectAltName=DNS:localhost",
      ]
    ).wait()
    QuietMachine.wait(seconds: options.quietWait)
    var cells: [Cell] = []
    for shape in options.shapes.compactMap({ Shape($0) }) {
      for size in options.sizes {
        cells.append(
          try compare("\(shape.name), \(size) B: deliveries", with: "HTTP/2, TLS") {
            try relay(shape, size, overQuic: $0)
          })
      }
    }
    return cells + [try rawBytes()]
  }

  /// Lets both sides take turns and keeps the medians. `measure` gets true for our HTTP/3.
  private func compare(_ name: String, with yardstick: String, _ measure: (Bool) throws -> Figures)
    throws -> Cell
  {
    func middle(_ all: [Figures]) -> Figures {
      Figures(rate: median(all.map(\.rate)), cpuUs: median(all.map(\.cpuUs)))
    }
    say(name)
    let rounds = try (0..<options.rounds).map { _ in (try measure(true), try measure(false)) }
    return Cell(
      name: name, yardstick: yardstick, ours: middle(rounds.map(\.0)),
      theirs: middle(rounds.map(\.1)))
  }

  private func relay(_ shape: Shape, _ size: Int, overQuic: Bool) throws -> Figures {
    let listener = overQuic ? "quic" : "grpc-tls"
    let node = try Server.posthoused(
      archive: true, options,
      more: ["--\(listener)", "127.0.0.1:0", "--cert", certificate, "--key", key])
    defer { node.end() }
    let port = Server.port(of: listener, in: node.ready) ?? 0
    let plan = [
      shape.channels, shape.subscribers, size, shape.window(size: size), Int.max,
      Int(options.seconds * 1_000),
    ]
    let client = try start(
      options.tools.path + "/httpload",
      [overQuic ? "h3" : "h2", "127.0.0.1:\(port)", certificate, "relay"] + plan.map { "\($0)" })
    defer { client.end() }
    _ = try client.nextLine(timeoutSeconds: 60)
    let before = cpuMicroseconds(node.child)
    let line = try client.nextLine(timeoutSeconds: options.seconds + 60)
    let load = try JSONDecoder().decode(Load.self, from: Data(line.utf8))
    return Figures(
      rate: load.deliveries / load.seconds,
      cpuUs: (cpuMicroseconds(node.child) - before) / load.deliveries)
  }

  /// ngtcp2's client downloads from both servers.
  private func rawBytes() throws -> Cell {
    let probe = 1_000_000
    let full = options.quick ? 50_000_000 : 500_000_000
    for bytes in [probe, full] {
      let path = home.path + "/files/zeros-\(bytes)"
      guard FileManager.default.createFile(atPath: path, contents: nil), truncate(path, bytes) == 0
      else {
        throw BenchTrouble("cannot write \(path)")
      }
    }
    let theirPort = try ClusterServers.freePorts(1)[0]
    let theirs = try start(
      "/usr/sbin/gtlsserver",
      ["-q", "-d", home.path + "/files", "127.0.0.1", "\(theirPort)", key, certificate])
    defer { theirs.end() }
    let ours = try start(
      options.tools.path + "/grpcpeer", ["--loops", "1", "--cert", certificate, "--key", key])
    defer { ours.end() }
    let ourPort =
      try ours.nextLine(timeoutSeconds: 60).split(separator: "=").last.flatMap { Int($0) } ?? 0
    usleep(300_000)
    for port in [ourPort, theirPort] {
      // The client's exit status does not tell of a failed download.
      try download(probe, port, ["--download", home.path])
      let copy = home.path + "/zeros-\(probe)"
      guard FileManager.default.contents(atPath: copy)?.count == probe, unlink(copy) == 0 else {
        throw BenchTrouble("gtlsclient got no complete file from port \(port)")
      }
      // Warms the page cache.
      try download(full, port)
    }
    return try compare("one body: MB", with: "ngtcp2's server") { isOurs in
      let server = isOurs ? ours : theirs
      let before = cpuMicroseconds(server)
      let began = Date()
      let megabytes = Double(full) / 1e6
      try download(full, isOurs ? ourPort : theirPort)
      return Figures(
        rate: megabytes / Date().timeIntervalSince(began),
        cpuUs: (cpuMicroseconds(server) - before) / megabytes)
    }
  }

  private func download(_ bytes: Int, _ port: Int, _ more: [String] = []) throws {
    let target = ["127.0.0.1", "\(port)", "https://127.0.0.1/zeros-\(bytes)"]
    try start("/usr/bin/gtlsclient", ["-q", "--exit-on-all-streams-close"] + more + target).wait()
  }

  private func start(_ program: String, _ arguments: [String]) throws -> ChildProcess {
    guard FileManager.default.isExecutableFile(atPath: program) else {
      throw BenchTrouble("no \(program): ops/dev/setup")
    }
    return try ChildProcess(URL(fileURLWithPath: program), arguments, directory: home)
  }

  private func cpuMicroseconds(_ child: ChildProcess) -> Double {
    var clock = clockid_t()
    var time = timespec()
    if clock_getcpuclockid(child.id, &clock) == 0 { clock_gettime(clock, &time) }
    return Double(time.tv_sec) * 1e6 + Double(time.tv_nsec) / 1e3
  }

  static func table(_ cells: [Cell]) -> Table {
    Table(
      title: "HTTP/3",
      columns: [
        "load", "yardstick", "HTTP/3 a second", "yardstick", "ratio", "HTTP/3 CPU us each",
        "yardstick", "ratio",
      ],
      rows: cells.map {
        [
          $0.name, $0.yardstick, Show.count($0.ours.rate), Show.count($0.theirs.rate),
          Show.ratio($0.ours.rate, to: $0.theirs.rate), Show.time($0.ours.cpuUs),
          Show.time($0.theirs.cpuUs),
          Show.ratio($0.ours.cpuUs, to: $0.theirs.cpuUs),
        ]
      })
  }
}
