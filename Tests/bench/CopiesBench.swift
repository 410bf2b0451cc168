import Foundation

/// Publishes that two of three nodes acknowledge, beside JetStream, etcd and RabbitMQ with three replicas.
/// Publishers connect to the owner of the first channel, or to the peer's leader. CPU time is that of all three servers.
struct CopiesBench {
  let options: Options

  func run() throws -> [AckRounds] {
    let cluster = try ClusterServers(archive: true, options)
    defer { cluster.end() }
    let first = cluster.ends(subscribersAt: cluster.nodes[0])
    try AckRounds.fillLog(first, options)
    return try ["synced", "written"].flatMap { durability in
      var three = AckRounds.Entrant(node: "three nodes", first, durability: durability)
      three.target = { run in
        cluster.ends(
          subscribersAt: try cluster.order(for: String(format: "acme/bench-%08x/ch0", run))[0])
      }
      var entrants = [three]
      let peers = jetstream(syncsAlways: durability == "synced")
      defer { for peer in peers { peer.end() } }
      if let peer = peers.first {
        let ends = ClusterServers.Ends(
          port: peer.port, processes: peers.map(\.child.id), directory: peer.directory)
        let name = "JetStream R3, \(durability == "synced" ? "sync always" : "default")"
        entrants.append(AckRounds.Entrant(name, ends, mode: "jetstream"))
      }
      let syncing = durability == "synced" ? syncingPeers() : []
      defer { for peer in syncing { peer.cluster.end() } }
      entrants += syncing.map(\.entrant)
      return try [1, 64].map { try AckRounds(entrants, publishers: $0, options) }
    }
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
  private func jetstream(syncsAlways: Bool) -> [Server] {
    var servers: [Server] = []
    do {
      guard let program = options.nats else { throw BenchTrouble("no nats-server") }
      let ports = try ClusterServers.freePorts(6)
      let routes = ports[3...].map { "nats://127.0.0.1:\($0)" }.joined(separator: ", ")
      for place in 0..<3 {
        servers.append(
          try Server.nats(program, options) { directory in
            let file = directory.appendingPathComponent("nats.conf")
            let text = """
              server_name: "\(ports[place])"
              jetstream { store_dir: "\(directory.path)"\(syncsAlways ? ", sync_interval: always" : "") }
              cluster { name: bench, listen: "127.0.0.1:\(ports[3 + place])", routes: [\(routes)] }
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
