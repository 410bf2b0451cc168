import Foundation

/// Publishes that two of three nodes acknowledge, beside JetStream, etcd and RabbitMQ with three replicas.
/// CPU time is that of all three servers.
struct CopiesBench {
  let options: Options

  private static let atOwners = AckRounds.Load(name: "64 at the owners", publishers: 64)
  private static let pipelined = AckRounds.Load(name: "1 pipelined", publishers: 1, depth: 256)

  func run() throws -> [AckRounds] {
    var builds = [(name: "three nodes", cluster: try ClusterServers(archive: true, options))]
    defer { for build in builds { build.cluster.end() } }
    if let baseline = options.baseline {
      builds.append(("baseline", try ClusterServers(archive: true, baseline)))
    }
    for (_, cluster) in builds {
      try AckRounds.fillLog(cluster.ends(subscribersAt: cluster.nodes[0]), options)
    }
    return try ["synced", "written"].flatMap { durability in
      let isSynced = durability == "synced"
      func ours(atOwners: Bool) -> [AckRounds.Entrant] {
        builds.map { entrant($0.name, $0.cluster, durability, atOwners: atOwners) }
      }
      var cells = try withJetStream(syncsAlways: isSynced, like: nil) { jetstream in
        let syncing = isSynced ? syncingPeers() : []
        defer { for peer in syncing { peer.cluster.end() } }
        let entrants = ours(atOwners: false) + jetstream + syncing.map(\.entrant)
        return try [.one, .many].map { try AckRounds(entrants, $0, options) }
      }
      cells += try withJetStream(syncsAlways: isSynced, like: builds[0].cluster) { jetstream in
        try [Self.pipelined, Self.atOwners].map {
          try AckRounds(ours(atOwners: true) + jetstream, $0, options)
        }
      }
      return cells
    }
  }

  /// Each publisher connects to the owner of its own channel, or all connect to that of the first channel.
  private func entrant(
    _ name: String, _ cluster: ClusterServers, _ durability: String, atOwners: Bool
  ) -> AckRounds.Entrant {
    var entrant = AckRounds.Entrant(
      node: name, cluster.ends(subscribersAt: cluster.nodes[0]), durability: durability)
    entrant.ports = { channels in
      if atOwners { return try channels.map { try cluster.order(for: $0)[0].port } }
      return Array(repeating: try cluster.order(for: channels[0])[0].port, count: channels.count)
    }
    return entrant
  }

  /// Runs `body` while a JetStream cluster is up, or without an entrant where none can run.
  /// `like`: as that cluster, it has TLS between its servers and a leader for each channel. Nil: one stream, no TLS.
  private func withJetStream(
    syncsAlways: Bool, like ours: ClusterServers?,
    _ body: ([AckRounds.Entrant]) throws -> [AckRounds]
  ) rethrows -> [AckRounds] {
    let peers = jetstream(syncsAlways: syncsAlways, certificatesOf: ours)
    defer { for peer in peers { peer.end() } }
    guard let peer = peers.first else { return try body([]) }
    let ends = ClusterServers.Ends(
      port: peer.port, processes: peers.map(\.child.id), directory: peer.directory)
    let name =
      "JetStream R3, \(ours == nil ? "" : "TLS, ")\(syncsAlways ? "sync always" : "default")"
    var entrant = AckRounds.Entrant(name, ends, mode: "jetstream")
    if ours != nil { entrant.words = ["--stream-per-channel"] }
    return try body([entrant])
  }

  /// Starts the peers that sync before every answer.
  private func syncingPeers() -> [(cluster: PeerCluster, entrant: AckRounds.Entrant)] {
    [
      ("etcd, three members", "etcd", PeerCluster.etcd),
      ("RabbitMQ quorum queue", "amqp", PeerCluster.rabbitMQ),
    ].compactMap { name, mode, start in
      do {
        let cluster = try start(options)
        return (cluster, AckRounds.Entrant(name, cluster, mode: mode))
      } catch {
        say("LEFT OUT: \(name): \(error)")
        return nil
      }
    }
  }

  /// Starts three nats-servers, each named by its client port. Empty: no such cluster runs here.
  private func jetstream(syncsAlways: Bool, certificatesOf ours: ClusterServers?) -> [Server] {
    var servers: [Server] = []
    do {
      guard let program = options.nats else { throw BenchTrouble("no nats-server") }
      let ports = try ClusterServers.freePorts(6)
      let routes = ports[3...].map { "nats://127.0.0.1:\($0)" }.joined(separator: ", ")
      for place in 0..<3 {
        let tls = (ours?.certificates(of: place).path).map {
          #", tls { cert_file: "\#($0)/node.pem", key_file: "\#($0)/node.key", ca_file: "\#($0)/ca.pem" }"#
        }
        servers.append(
          try Server.nats(program, options) { directory in
            let file = directory.appendingPathComponent("nats.conf")
            let text = """
              server_name: "\(ports[place])"
              jetstream { store_dir: "\(directory.path)"\(syncsAlways ? ", sync_interval: always" : "") }
              cluster { name: bench, listen: "127.0.0.1:\(ports[3 + place])", routes: [\(routes)]\(tls ?? "") }
              """
            // The server reports a file that is missing.
            try? text.write(to: file, atomically: false, encoding: .utf8)
            return ["-c", file.path, "-p", "\(ports[place])"]
          })
      }
      return servers
    } catch {
      say(
        "JetStream is left out: \(error). `sync always` requires nats-server 2.10 or newer: --nats PATH"
      )
      for server in servers { server.end() }
      return []
    }
  }
}
