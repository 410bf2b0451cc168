import Foundation

/// Three members of another replicated store on loopback, from Debian's packages, with their default settings.
final class PeerCluster: LoadTarget {
  /// The client port of the leader.
  private(set) var port = 0
  let directory: URL
  private var children: [ChildProcess] = []

  var processes: [Int32] { children.map(\.id) }

  private init(
    _ package: String, program: String, _ options: Options, form: (PeerCluster) throws -> Int
  ) throws {
    guard FileManager.default.isExecutableFile(atPath: program) else {
      throw BenchTrouble("\(program) is missing (apt-get install \(package))")
    }
    directory = options.data.appendingPathComponent("posthouse-bench-\(UUID().uuidString)")
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    Server.removeLater(directory)
    do { port = try form(self) } catch {
      end()
      throw error
    }
  }

  func end() {
    // The data is thrown away, and the last members would wait for a quorum.
    for child in children where child.process.isRunning { kill(child.id, SIGKILL) }
    for child in children { child.end() }
    try? FileManager.default.removeItem(at: directory)
  }

  /// Starts a program through `env`: variables come first among the words.
  private func start(_ words: [String]) throws {
    children.append(
      try ChildProcess(URL(fileURLWithPath: "/usr/bin/env"), words, directory: directory))
  }

  private func log(_ member: Int) -> String { "\(directory.path)/m\(member).log" }

  /// Waits until the log of one of the members has a text, and returns that member.
  private func member(of members: [Int], thatLogs text: String) throws -> Int {
    let deadline = Date().addingTimeInterval(300)
    while Date() < deadline, children.allSatisfy(\.process.isRunning) {
      for member in members {
        if (try? String(contentsOfFile: log(member), encoding: .utf8))?.contains(text) == true {
          return member
        }
      }
      usleep(100_000)
    }
    for child in children where !child.process.isRunning { try child.wait() }
    throw BenchTrouble("no member logged \"\(text)\"")
  }

  static func etcd(_ options: Options) throws -> PeerCluster {
    let program = "/usr/bin/etcd"
    return try PeerCluster("etcd-server", program: program, options) { cluster in
      let ports = try ClusterServers.freePorts(6)
      let urls = ports.map { "http://127.0.0.1:\($0)" }
      let members = (0..<3).map { "m\($0)=\(urls[3 + $0])" }.joined(separator: ",")
      for at in 0..<3 {
        try cluster.start([
          program, "--name", "m\(at)", "--data-dir", "\(cluster.directory.path)/m\(at)",
          "--listen-client-urls", urls[at], "--advertise-client-urls", urls[at],
          "--listen-peer-urls", urls[3 + at], "--initial-advertise-peer-urls", urls[3 + at],
          "--initial-cluster", members, "--quota-backend-bytes", "\(8 << 30)",
          "--logger", "zap", "--log-outputs", cluster.log(at),
        ])
      }
      for at in 0..<3 { _ = try cluster.member(of: [at], thatLogs: "serving client traffic") }
      return ports[try cluster.member(of: [0, 1, 2], thatLogs: "became leader")]
    }
  }

  static func rabbitMQ(_ options: Options) throws -> PeerCluster {
    let program = "/usr/lib/rabbitmq/bin/rabbitmq-server"
    return try PeerCluster("rabbitmq-server", program: program, options) { cluster in
      let ports = try ClusterServers.freePorts(7)
      let home = cluster.directory.path
      let config = """
        cluster_formation.peer_discovery_backend = classic_config
        cluster_formation.classic_config.nodes.1 = m0@localhost
        cluster_formation.classic_config.nodes.2 = m1@localhost
        cluster_formation.classic_config.nodes.3 = m2@localhost
        cluster_formation.discovery_retry_limit = 1

        """
      try config.write(toFile: home + "/rabbitmq.conf", atomically: false, encoding: .utf8)
      try cluster.start(["epmd", "-port", "\(ports[6])", "-address", "127.0.0.1"])
      for at in 0..<3 {
        let variables = [
          "NODENAME=m\(at)@localhost", "NODE_IP_ADDRESS=127.0.0.1", "NODE_PORT=\(ports[at])",
          "DIST_PORT=\(ports[3 + at])", "MNESIA_BASE=\(home)", "LOG_BASE=\(home)",
          "LOGS=\(cluster.log(at))", "CONFIG_FILE=\(home)/rabbitmq.conf",
          "ENABLED_PLUGINS_FILE=\(home)/plugins", "CONF_ENV_FILE=\(home)/none",
          // With this variable the script becomes the Erlang machine, whose CPU time counts.
          "ALLOW_INPUT=1",
          "SERVER_ADDITIONAL_ERL_ARGS=-noinput -kernel inet_dist_use_interface {127,0,0,1}",
        ]
        try cluster.start(
          ["HOME=\(home)", "ERL_EPMD_PORT=\(ports[6])", "ERL_EPMD_ADDRESS=127.0.0.1"]
            + variables.map { "RABBITMQ_" + $0 } + [program])
        _ = try cluster.member(of: [at], thatLogs: "Server startup complete")
        if at > 0 { _ = try cluster.member(of: [0], thatLogs: "node m\(at)@localhost up") }
      }
      return ports[0]
    }
  }
}
