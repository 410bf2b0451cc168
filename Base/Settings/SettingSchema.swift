internal import Base
internal import Glibc

/// The keys of a program, in the order in which they are shown.
public struct SettingSchema: Sendable {
  public let keys: [SettingKey]
  private let index: [String: Int]

  public init(_ keys: [SettingKey]) {
    self.keys = keys
    var index: [String: Int] = [:]
    for (at, key) in keys.enumerated() {
      invariant(index[key.name] == nil, "setting \(key.name) appears twice")
      invariant(
        key.value(of: key.standard) != nil, "default of \(key.name) is not \(key.kind.wanted)")
      index[key.name] = at
    }
    self.index = index
  }

  public func key(_ name: String) -> SettingKey? { index[name].map { keys[$0] } }

  public func suggestion(for name: String) -> String? {
    if let near = Suggestion.nearest(to: name, in: keys.map(\.name)) { return near }
    // `min_free` for `disk.min_free`: the right name in the wrong table.
    let last = name.split(separator: ".").last.map(String.init) ?? name
    return keys.first { $0.name == last || $0.name.hasSuffix("." + last) }?.name
  }
}

extension SettingSchema {
  /// The keys of `posthoused`. `data` and `node_name` have defaults of the machine.
  public static func node(data: String, nodeName: String) -> SettingSchema {
    SettingSchema(
      identityKeys(data: data, nodeName: nodeName) + listenerKeys + frontKeys + accessKeys
        + archiveKeys
        + streamKeys + registryKeys + federationKeys + peerKeys + clusterKeys
        + tenantKeys + processKeys)
  }

  private static func identityKeys(data: String, nodeName: String) -> [SettingKey] {
    [
      SettingKey("data", .string, data, "Data directory.", flag: "--data", placeholder: "DIR"),
      SettingKey(
        "node_name", .string, nodeName, "Name of this node in status, logs and metrics.",
        flag: "--node-name", placeholder: "NAME"),
    ]
  }

  private static let listenerKeys = [
    SettingKey(
      "grpc", .address, "127.0.0.1:5000", "gRPC without TLS; port 0 picks a free one.",
      flag: "--grpc",
      placeholder: "HOST:PORT"),
    SettingKey(
      "http", .address, "127.0.0.1:8080", "Token API, metrics and health without TLS.",
      flag: "--http", placeholder: "HOST:PORT"),
    SettingKey(
      "grpc_tls", .address, "off", "gRPC over TLS; requires a certificate.", flag: "--grpc-tls",
      placeholder: "HOST:PORT"),
    SettingKey(
      "http_tls", .address, "off", "Token API over TLS; requires a certificate.",
      flag: "--http-tls",
      placeholder: "HOST:PORT"),
    SettingKey(
      "edge", .address, "off", "The same as edge_tls without TLS, for a proxy that terminates it.",
      flag: "--edge", placeholder: "HOST:PORT"),
    SettingKey(
      "edge_tls", .address, "off",
      "One HTTPS port for all that agents do, without metrics, console or admin calls.",
      flag: "--edge-tls", placeholder: "HOST:PORT"),
    SettingKey(
      "quic", .address, "off", "gRPC and token API over HTTP/3 (UDP); requires a certificate.",
      flag: "--quic", placeholder: "HOST:PORT"),
    SettingKey(
      "tls.cert", .string, "", "Certificate chain (PEM), reloaded when it changes.", flag: "--cert",
      placeholder: "FILE"),
    SettingKey(
      "tls.key", .string, "", "Its private key (PEM).", flag: "--key", placeholder: "FILE"),
    SettingKey(
      "admin_socket", .string, "",
      "Unix socket for operators; empty: admin.sock in the data directory.",
      flag: "--admin-socket", placeholder: "PATH"),
  ]

  private static let frontKeys = [
    // Agents must reach the listed addresses to choose the nearest node and to fail over. 0.0.0.0 is listed as the host of
    // the cluster address, or outside a cluster as the host of the request. An agent moves to a listed node only if that
    // node's certificate is also valid for the name in the agent's URL. Every `public` address may contain {node}.
    SettingKey(
      "public.host", .string, "",
      "Host that /v1/relays lists for listeners off loopback; {node} is node_name. Empty: their own."
    ),
    SettingKey("public.grpc", .address, "off", "Address that /v1/relays lists for grpc."),
    SettingKey("public.grpc_tls", .address, "off", "Address that /v1/relays lists for grpc_tls."),
    SettingKey("public.http", .address, "off", "Address that /v1/relays lists for http."),
    SettingKey("public.http_tls", .address, "off", "Address that /v1/relays lists for http_tls."),
    SettingKey("public.quic", .address, "off", "Address that /v1/relays lists for quic."),
    SettingKey(
      "public.registry", .address, "off", "Address that /v1/relays lists for the registry."),
    SettingKey(
      "public.edges", .list, "",
      "The cluster's HTTPS entry points (HOST:PORT), which /v1/relays lists on edge and edge_tls."),
    SettingKey(
      "probes.listen", .address, "off",
      "Probes alone, without TLS or credential; open before the node is in its cluster.",
      flag: "--probes", placeholder: "HOST:PORT"),
    SettingKey(
      "probes.metrics", .boolean, "false", "Serve /metrics on probes.listen, without a credential."),
    SettingKey(
      "probes.metrics_names", .boolean, "false",
      "Include the metrics that name skills and peer clusters in /metrics on probes.listen."),
    SettingKey(
      "probes.catch_up", .duration, "10m",
      "The longest time for which /startupz waits for the node's replicas and slots. It waits for no node that is down."
    ),
  ]

  private static let accessKeys = [
    SettingKey(
      "auth", .choice(["required", "open"]), "required",
      "open: streams without a token, or with one that is not known, are accepted and may use every channel.",
      flag: "--auth",
      placeholder: "required|open"),
    SettingKey(
      "insecure", .boolean, "false", "Allow plaintext or auth open off loopback.",
      flag: "--insecure",
      placeholder: ""),
    SettingKey(
      "admin_loopback", .choice(["trusted", "token"]), "trusted",
      "Operators' calls over TCP from this machine: taken, or with an admin credential only. token behind a proxy or tunnel.",
      flag: "--admin-loopback", placeholder: "trusted|token"),
    SettingKey(
      "allow_redacted", .boolean, "false",
      "Development only: take ***REDACTED***, sent by skytale-sdk 0.3.2 to 0.5.2, as the only tenant's key."
    ),
    SettingKey(
      "token.ttl", .duration, "\(Limits.jwtSeconds)s", "Life of a token (JWT) by default."),
    SettingKey(
      "token.max_ttl", .duration, "\(Limits.jwtMaxSeconds / 86_400)d",
      "Longest life a request may ask for."),
    SettingKey(
      "issuer.allow", .list, "", "URLs under which the keys of tenants' issuers may be fetched.",
      flag: "--issuer-allow", placeholder: "URL,..."),
  ]

  private static let archiveKeys = [
    SettingKey(
      "archive.enabled", .boolean, "true",
      "Keep messages; false relays them only, and the node then has no queues for calls."),
    SettingKey(
      "archive.durability", .choice(["auto", "written", "synced"]), "auto",
      "When data counts as stored: written survives kill -9, synced a power cut; auto syncs all but plain calls."
    ),
    SettingKey(
      "archive.accept_torn_tail", .boolean, "false",
      "Open an archive whose unsynced end was lost; the loss is logged."),
    SettingKey(
      "replay.window", .window, "\(Limits.replayWindowSeconds / 60)m",
      "How far back a new subscriber's replay looks for the oldest commit."),
    SettingKey(
      "slim.archive", .boolean, "true",
      "Keep the messages of SLIM groups too; false routes them only. Requires archive.enabled."),
    SettingKey(
      "slim.replay", .integer(0...10_000), "\(Limits.slimReplayMessages)",
      "Messages of a group that an app gets again when it subscribes; 0 for none."),
    SettingKey(
      "slim.replay_window", .duration, "\(Limits.slimReplaySeconds)s",
      "How old they may be: for apps that were disconnected for a moment."),
    SettingKey(
      "slim.overflow", .choice(["disconnect", "drop-oldest"]), "disconnect",
      "When an anycast finds a SLIM app's queue full: close that stream, or drop the oldest in it."),
    SettingKey(
      "slim.members_only", .list, "",
      "Orgs whose groups take messages from their subscribers only; * for all."),
    SettingKey("retention.age", .duration, "0", "Drop messages older than this; 0 keeps them."),
    SettingKey("retention.bytes", .bytes, "0", "Bytes stored per channel; 0 keeps all."),
    SettingKey(
      "retention.messages", .integer(0...Int64.max), "0",
      "Messages stored per channel; 0 keeps all."),
    SettingKey(
      "disk.min_free", .bytes, SettingText.sizeText(Int64(Limits.diskMinFreeBytes)),
      "Below this many free bytes new messages are refused."),
    SettingKey(
      "memory.limit", .bytes, "0",
      "Memory that the node plans with; 0 for the limit of its control group, or the machine's memory."
    ),
    SettingKey(
      "queues.history", .integer(0...10_000_000), "50000",
      "Ended calls that the node remembers for operators, in memory; 0 for none."),
  ]

  private static let streamKeys = [
    SettingKey(
      "stall_timeout", .duration, "\(Limits.stallSeconds / 60)m",
      "A subscriber that accepts no byte for this long is disconnected."),
    SettingKey(
      "tail.bytes", .bytes, SettingText.sizeText(Int64(Limits.channelTailBytes)),
      "Recent messages cached in memory per channel."),
    SettingKey(
      "tail.shard_bytes", .bytes, SettingText.sizeText(Int64(Limits.shardTailBytes)),
      "Recent messages cached in memory per loop; the default shrinks under a memory limit."),
  ]

  private static let tenantKeys = [
    SettingKey(
      "quota.messages", .integer(0...Int64.max), "0", "Messages per tenant and day; 0: no limit."),
    SettingKey("quota.bytes", .bytes, "0", "Bytes per tenant and day; 0: no limit."),
    SettingKey(
      "quota.tokens", .integer(0...Int64.max), "0", "Tokens (JWTs) per tenant and day; 0: no limit."
    ),
    SettingKey("quota.stored", .bytes, "0", "Bytes that a new tenant may store; 0: no limit."),
    SettingKey(
      "quota.skills", .integer(0...Int64.max), "250000",
      "Skills of each tenant that has no limit of its own; 0: no limit. Use the same value on all nodes."
    ),
    SettingKey(
      "quota.calls", .integer(0...1_000_000), "0",
      "Calls per second of all keys of a new tenant; 0: no limit."),
    SettingKey("rate.requests", .integer(1...1_000_000), "50", "HTTP requests per key and second."),
    SettingKey(
      "rate.requests_burst", .integer(1...1_000_000), "200", "HTTP requests a key may save up."),
    SettingKey(
      "rate.polls", .integer(1...1_000_000), "\(Limits.pollsPerSecond)",
      "Polls (pending, welcome) per key and second; a budget of their own."),
    SettingKey(
      "rate.polls_burst", .integer(1...1_000_000), "\(Limits.pollsBurst)",
      "Polls a key may save up."),
    SettingKey(
      "rate.streams", .integer(1...1_000_000), "50",
      "Streams opened per key and second. Streams to queues count apart, with 32 times this rate and burst."
    ),
    SettingKey(
      "rate.streams_burst", .integer(1...1_000_000), "500", "Stream opens a key may save up."),
  ]

  private static let registryKeys = [
    SettingKey(
      "registry.listen", .address, "127.0.0.1:50052",
      "Registry of agents' skills (AgentAnycast's wire) without TLS.", flag: "--registry",
      placeholder: "HOST:PORT"),
    SettingKey(
      "registry.api", .address, "off",
      "What the registry holds, over HTTP without TLS: AgentAnycast's REST interface of a relay.",
      flag: "--registry-api", placeholder: "HOST:PORT"),
    SettingKey(
      "registry.ttl", .duration, "\(Limits.registryTTLSeconds)s",
      "How long an agent stays registered after its last heartbeat."),
    SettingKey(
      "registry.capacity", .integer(1...100_000_000), "\(Limits.registryEntries)",
      "Agents registered here, of 1 KiB on average; more are refused. One address gets a sixteenth of the bytes."
    ),
    SettingKey(
      "registry.federated_capacity", .integer(1...100_000_000),
      "\(Limits.registryForeignEntries)", "Agents of all other relays together."),
    SettingKey(
      "registry.always_federated", .boolean, "true",
      "Discovery shows agents of other relays, too, whether it asks for them or not."),
    SettingKey(
      "registry.proof", .choice(["off", "optional", "required"]), "optional",
      "Signed calls: optional binds a peer_id to its key once it has signed; required refuses unsigned ones."
    ),
    SettingKey(
      "registry.tombstone_life", .duration, "\(Limits.tombstoneSeconds / 3600)h",
      "How long deletes are remembered; a relay that was down for longer pulls everything anew."),
  ]

  private static let federationKeys = [
    SettingKey(
      "federation.listen", .address, "off",
      "Registry federation over mutual TLS; requires federation.cert.",
      flag: "--federation", placeholder: "HOST:PORT"),
    SettingKey(
      "federation.cert", .string, "",
      "Certificate chain (PEM) of this relay; its common name is the relay id.",
      flag: "--federation-cert", placeholder: "FILE"),
    SettingKey(
      "federation.key", .string, "", "Its private key (PEM).", flag: "--federation-key",
      placeholder: "FILE"),
    SettingKey(
      "federation.ca", .string, "",
      "CA (PEM) that all relays' certificates come from. Removing a CA closes the connections with its relays.",
      flag: "--federation-ca", placeholder: "FILE"),
    SettingKey(
      "federation.relay_id", .string, "", "This relay's name among relays; empty: node_name.",
      flag: "--relay-id", placeholder: "NAME"),
    SettingKey(
      "federation.peers", .list, "", "Relays to exchange registrations with, over mutual TLS.",
      flag: "--federation-peers", placeholder: "HOST:PORT,..."),
    SettingKey(
      "federation.insecure", .list, "",
      "The same without TLS, each with the one relay id it may speak for.",
      flag: "--federation-insecure", placeholder: "NAME=HOST:PORT,..."),
    SettingKey(
      "federation.interval", .duration, "1s",
      "Between rounds of the registry's exchanges. The catalogue of skills is exchanged after each change instead."
    ),
    SettingKey(
      "federation.fanout", .integer(1...100), "3", "TLS peers called in a round, drawn anew."),
    SettingKey(
      "federation.origin_timeout", .duration, "\(Limits.originTimeoutSeconds)s",
      "A relay nobody has heard of for so long has its agents hidden."),
  ]

  private static let peerKeys = [
    SettingKey(
      "p2p.listen", .openAddress(port: 4001), "off",
      "A libp2p relay (Circuit Relay v2), whose peer id comes from the file peer.key; on: port 4001 of all addresses.",
      flag: "--p2p", placeholder: "HOST:PORT"),
    SettingKey(
      "p2p.quic", .boolean, "true",
      "Peers may come over QUIC, too: to the UDP port of the same number."),
    SettingKey(
      "p2p.announce", .list, "",
      "Addresses advertised to peers besides p2p.listen, such as a public name.",
      flag: "--p2p-announce", placeholder: "HOST:PORT,..."),
    SettingKey(
      "p2p.reservations", .integer(1...1_000_000), "\(Limits.p2pReservations)",
      "Peers that can be reached through this relay at a time."),
    SettingKey(
      "p2p.circuit_bytes", .bytes, "0",
      "Bytes that a circuit may carry each way; 0: any. With a limit, go-libp2p keeps most protocols off a circuit."
    ),
    SettingKey(
      "p2p.circuit_time", .duration, "0", "How long a circuit may last; 0: as long as it likes."),
  ]

  private static let clusterKeys = [
    SettingKey(
      "cluster.listen", .address, "off",
      "Be a node of a cluster: where other nodes reach this one.",
      flag: "--cluster", placeholder: "HOST:PORT"),
    SettingKey(
      "cluster.advertise", .address, "off",
      "Advertised to other nodes instead of cluster.listen: an address or a host name; {node} is node_name.",
      flag: "--cluster-advertise", placeholder: "HOST:PORT"),
    SettingKey(
      "cluster.seeds", .list, "",
      "Nodes to ask when this one knows none; none, or only itself: it bootstraps the cluster.",
      flag: "--seeds", placeholder: "HOST:PORT,..."),
    SettingKey(
      "cluster.expect", .integer(0...Int64(Limits.ringNodes)), "0",
      "Number of all nodes: when so many find each other by the seeds and none has a cluster, they bootstrap one.",
      flag: "--expect", placeholder: "N"),
    SettingKey(
      "cluster.zone", .string, "",
      "Failure domain, such as a rack: replicas and etcd members are spread over zones.",
      flag: "--zone", placeholder: "NAME"),
    SettingKey(
      "cluster.region", .string, "", "Where the node is, for clients that choose the nearest.",
      flag: "--region", placeholder: "NAME"),
    SettingKey(
      "cluster.weight", .integer(0...Int64(Limits.nodeWeight)), "100",
      "The node's share of slots, when it joins; later `posthouse ring stage` says it.",
      flag: "--weight", placeholder: "N"),
    SettingKey(
      "cluster.cert_dir", .string, "",
      "Directory with ca.pem, and node.pem and node.key or NODE_NAME.pem and NODE_NAME.key.",
      flag: "--cert-dir", placeholder: "DIR"),
    SettingKey(
      "cluster.metadata", .string, "auto",
      "auto: from the third node on, the nodes run etcd; embedded: on the first node; etcd://HOST:PORT,...: your etcd."
    ),
    SettingKey(
      "cluster.etcd_program", .string, "etcd",
      "The etcd that nodes run: a path, or a name on the PATH. With the default, new clusters run the bundled etcd."
    ),
    SettingKey(
      "cluster.etcd_ca", .string, "", "PEM file with the CA of your etcd; empty: no TLS."),
    SettingKey("cluster.etcd_cert", .string, "", "PEM client certificate for your etcd."),
    SettingKey("cluster.etcd_key", .string, "", "PEM key of that certificate."),
    SettingKey(
      "cluster.profile", .choice(["local", "lan", "wan"]), "lan",
      "How fast a silent node is suspected: nodes on one machine, on one site, or far apart."),
    SettingKey(
      "cluster.scrub_interval", .duration, "24h",
      "The pause between two scrubs, which check all files and compare channels with their replicas; 0s: no scrubs."
    ),
    SettingKey(
      "cluster.copies", .boolean, "true",
      "Replicate this node's slots to their followers; the ring sets the number of replicas. false: they cannot fail over."
    ),
    SettingKey(
      "cluster.majority", .boolean, "true",
      "With three replicas or more, acknowledge a message once a quorum has it. false saves a round trip, but can lose it."
    ),
    SettingKey(
      "cluster.failover_after", .duration, "\(Limits.failoverMilliseconds)ms",
      "Followers serve the slots of a node that is silent for so long; wan: 4 s; 0s: never."),
    SettingKey(
      "cluster.detours", .boolean, "true",
      "Reach a node through a third one while the direct way is cut, and carry such detours for others."
    ),
    SettingKey(
      "cluster.private_slots", .boolean, "true",
      "Give lanes and bound tenants slots that no other name shares. False on every node keeps a rollback possible."
    ),
    SettingKey(
      "cluster.found_after", .duration, "\(Limits.clusterFoundSeconds)s",
      "A first node waits so long for others that know it, then it bootstraps the cluster; local: 1.5 s."
    ),
  ]

  private static let processKeys = [
    SettingKey(
      "loops", .integer(0...Int64(Limits.loops)), "0",
      "Event loops; 0: one per core, within the CPU limit."),
    // Agents that start together often talk to each other, and a delivery is cheaper within one thread. A connection stays
    // on its loop, so round robin is also better for agents that connect to an idle node and become busy later.
    SettingKey(
      "loop_block", .integer(1...1_000_000), "\(Limits.loopBlock)",
      "Consecutive connections that share a loop while it is under half busy. 1 (round robin) suits a few heavy connections."
    ),
    SettingKey(
      "drain", .duration, "\(Limits.drainSeconds)s", "From SIGTERM to the end of the last stream."),
    SettingKey(
      "takeover_wait", .duration, "1m",
      "How long a node with inherited sockets waits for the data directory; 0: for ever."),
    SettingKey(
      "log.level", .choice(["debug", "info", "warn", "error"]), "info", "Least level logged."),
    SettingKey(
      "log.format", .choice(["auto", "json", "text"]), "auto",
      "auto: text on a terminal, JSON elsewhere."),
    SettingKey(
      "log.access", .string, "off",
      "Access log, with one JSON line for each finished call: off, stdout, or a file's path (no symbolic link)."
    ),
  ]

  /// `/var/lib/posthouse` for root, else below the user's data directory (XDG base directories).
  public static func standardDataDirectory(_ environment: [String: String]) -> String {
    if geteuid() == 0 { return "/var/lib/posthouse" }
    if let base = environment["XDG_DATA_HOME"], base.hasPrefix("/") { return base + "/posthouse" }
    if let home = environment["HOME"], home.hasPrefix("/") {
      return home + "/.local/share/posthouse"
    }
    return "posthouse-data"
  }

  /// The machine's host name, or `posthouse` when it has none.
  public static func standardNodeName() -> String {
    var name = [CChar](repeating: 0, count: 256)
    guard gethostname(&name, name.count - 1) == 0, name[0] != 0 else { return "posthouse" }
    return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
