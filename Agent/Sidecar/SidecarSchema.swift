internal import Base
internal import Settings

/// The names that AgentAnycast's daemon takes: its flags, variables and TOML keys. What this one does not do is refused by name
/// when it is switched on: an agent that counts on a rule or a bridge must not run without it.
///
/// examples/compatibility/agentanycastd.toml explains the keys to users. The MCP and ANP ports default to loopback, unlike
/// AgentAnycast's, because by default they do not authenticate their callers.
enum SidecarSchema {
  static let schema = SettingSchema(
    [
      key("key_path", .string, "~/.agentanycast/key", "The agent's libp2p key.", "--key", "FILE"),
      key(
        "grpc_listen", .string, "unix://~/.agentanycast/daemon.sock",
        "Where the agent calls: unix://PATH or tcp://HOST:PORT.", "--grpc-listen", "ADDRESS"),
      key(
        "log_level", .choice(["debug", "info", "warn", "error"]), "info", "Lines to write.",
        "--log-level", "LEVEL"),
      key("log_format", .choice(["json", "text"]), "json", "Form of the lines."),
      key("store_path", .string, "~/.agentanycast/data", "The directory of tasks and cards."),
      key(
        "listen_addrs", .list, "/ip4/0.0.0.0/tcp/0,/ip4/0.0.0.0/udp/0/quic-v1",
        "Where peers connect, as multiaddrs."),
      key(
        "bootstrap_peers", .list, "", "Peers to stay connected to: /ip4/.../tcp/.../p2p/ID,...",
        "--bootstrap-peers", "ADDRESSES"),
      key("offline_queue_ttl", .duration, "24h", "How long tasks wait for a peer that is down."),
      key(
        "abandoned_task_ttl", .duration, "1h",
        "How long a task stays open whose agent took it and has gone."),
      key(
        "silent_task_ttl", .duration, "720h",
        "How long a task stays open while its agent runs and reports nothing."),
      key(
        "allowed_peers", .list, "*", "Peers that may send tasks: peer ids or did:keys; *: all.",
        "--allowed-peers", "PEERS"),
      key("enable_mdns", .boolean, "true", "Find agents on the same network."),
      key("enable_relay_client", .boolean, "true", "Be reached through relays."),
      key(
        "enable_hole_punching", .boolean, "true",
        "Replace relayed connections by direct ones."),
      key("enable_quic", .boolean, "true", "Listens at the addresses of QUIC, too."),
      key(
        "enable_webtransport", .boolean, "false",
        "Listen over WebTransport, too: on the UDP ports of QUIC, unless listen_addrs has others.",
        "--enable-webtransport", "BOOLEAN"),
      key("transport", .string, "", "libp2p or auto.", "--transport", "NAME"),
      key("namespace", .string, "default", "Taken, without an effect.", "--namespace", "NAME"),
    ] + anycastKeys + portKeys("bridge") + portKeys("mcp"))

  private static func portKeys(_ table: String) -> [SettingKey] {
    [
      key(
        "\(table).tls_cert", .string, "", "The port's certificate chain: it then speaks only TLS."),
      key("\(table).tls_key", .string, "", "The key of that certificate."),
      key(
        "\(table).tokens_file", .string, "",
        "A file with lines of NAME TOKEN: the port then requires one of these bearer tokens."),
    ]
  }

  private static let anycastKeys = [
    key("bridge.enabled", .boolean, "false", "Serve A2A over HTTP."),
    key(
      "bridge.listen", .string, ":8080",
      "Serve A2A at this address. The flag or the variable switches the port on.",
      "--bridge-listen", "HOST:PORT"),
    key(
      "bridge.url", .string, "",
      "Where callers reach it when another server stands in front: https://NAME."),
    key(
      "bridge.card_version", .choice(["0.3", "1.0"]), "0.3",
      "The version of A2A whose card a caller gets who sends no A2A-Version."),
    key(
      "bridge.webhooks", .list, "",
      "Servers that callers may name as webhooks for their tasks: HOST or HOST:PORT,..."),
    key("bridge.cors_origins", .list, "*", "Taken, without an effect: no site's pages may call."),
    key(
      "outbound.hosts", .list, "",
      "The only servers that get tasks: HOST, HOST:PORT, *.DOMAIN or IP/BITS,... Empty: any."),
    key(
      "outbound.private_hosts", .list, "",
      "Private addresses that cards, redirects and remote callers may lead to, in the same form."),
    key(
      "outbound.credentials", .list, "", "Tokens for other servers: https://HOST[:PORT]=FILE,..."),
    key("metrics.enabled", .boolean, "false", "Serve /metrics and /health."),
    key(
      "metrics.listen", .string, ":9090", "Serve /metrics and /health at this address.",
      "--metrics-listen", "HOST:PORT"),
    key("mcp.enabled", .boolean, "false", "Serve tools for models, over MCP's Streamable HTTP."),
    key(
      "mcp.listen", .string, "127.0.0.1:3000",
      "Serve tools for models over MCP at this address; stdio: as --mcp.",
      "--mcp-listen", "HOST:PORT"),
    key(
      "mcp.stdio", .boolean, "false",
      "Speak MCP on the standard streams. Beside a running daemon, this one is a separate agent.",
      "--mcp", "BOOLEAN"),
    key(
      "mcp.proxy", .string, "", "An MCP server to start: its tools become skills.",
      "--mcp-proxy", "COMMAND"),
    key("anp.enabled", .boolean, "false", "Serve the agent over ANP."),
    key(
      "anp.listen", .string, "127.0.0.1:8090", "Serve the agent over ANP at this address.",
      "--anp-listen", "HOST:PORT"),
    key("anycast.registry_addr", .string, "", "A registry of skills: HOST:PORT."),
    key(
      "anycast.registry_addrs", .list, "", "Registries of skills.",
      variable: "AGENTANYCAST_REGISTRY_ADDRS"),
    key("anycast.auto_register", .boolean, "true", "Make the agent's skills known there."),
    key("anycast.routing_strategy", .choice(["random"]), "random", "Order of agents with a skill."),
    key("anycast.cache_ttl", .duration, "30s", "Taken, without an effect: registries are asked."),
    key(
      "anycast.enable_dht", .boolean, "false", "Find agents by libp2p's hash table, too.",
      variable: "AGENTANYCAST_ENABLE_DHT"),
    key(
      "anycast.dht_mode", .string, "auto",
      "server: serve others there; client: do not; auto: while this daemon can be reached.",
      variable: "AGENTANYCAST_DHT_MODE"),
    key(
      "identity.did_web", .string, "", "The agent's did:web, for its card.",
      variable: "AGENTANYCAST_DID_WEB"),
    key(
      "identity.did_dns_domain", .string, "", "The domain of its did:dns, for its card.",
      variable: "AGENTANYCAST_DID_DNS_DOMAIN"),
  ]

  private static func key(
    _ name: String, _ kind: SettingKind, _ standard: String, _ help: String, _ flag: String? = nil,
    _ placeholder: String = "VALUE", variable: String? = nil
  ) -> SettingKey {
    SettingKey(
      name, kind, standard, help, flag: flag, placeholder: placeholder,
      variable: variable
        ?? "AGENTANYCAST_"
        + String(name.map { $0 == "." ? "_" : $0 }).uppercased())
  }

  // MARK: what this daemon does not do

  /// A feature of AgentAnycast's daemon, and what switches it on. Other keys of its table have no effect while it is off.
  private struct Missing {
    var feature: String
    var options: [String] = []
    var variables: [String] = []
    /// Keys that switch it on unless they are false or empty.
    var keys: [String] = []
    /// The TOML table with its details.
    var table = ""
  }

  private static let missing = [
    Missing(
      feature: "export of telemetry", options: ["--otlp-endpoint"],
      variables: ["OTLP_ENDPOINT", "TELEMETRY_ENABLED"], keys: ["telemetry.enabled"],
      table: "telemetry"),
    Missing(
      feature: "NATS transport", options: ["--nats-broker"],
      variables: ["NATS_ENABLED", "NATS_BROKER"], keys: ["transport.nats.enabled"],
      table: "transport.nats"),
    // Rules that are not kept would be worse than none: any of them counts.
    Missing(
      feature: "policies", keys: ["policy.acl", "policy.audit_log_path", "policy.rate_limit"]),
  ]

  /// Variables with AgentAnycast's prefix that others read, or that have no effect alone.
  static let otherVariables: [String] =
    missing.flatMap(\.variables).map { "AGENTANYCAST_" + $0 } + [
      "AGENTANYCAST_RELAY", "AGENTANYCAST_HOME", "AGENTANYCAST_DAEMON_PATH",
      "AGENTANYCAST_SAMPLE_RATE", "AGENTANYCAST_NATS_SUBJECT_PREFIX",
    ]

  private static func isOn(_ text: String) -> Bool {
    !["", "false", "0", "no", "off", "f"].contains(text.lowercased())
  }

  private static func refusal(_ origin: String, _ missing: Missing) -> Fault {
    Fault(.badSetting, "\(origin): this daemon has no \(missing.feature); leave it out")
  }

  /// The items that set something here. Throws for one that switches on what is missing.
  static func served(_ document: TomlDocument, path: String) throws(Fault) -> TomlDocument {
    var served = document
    served.items = []
    for item in document.items {
      guard
        let found = missing.first(where: { missing in
          missing.keys.contains { item.key == $0 || item.key.hasPrefix($0 + ".") }
            || (!missing.table.isEmpty && item.key.hasPrefix(missing.table + "."))
        })
      else {
        served.items.append(item)
        continue
      }
      let isSwitch = found.keys.contains { item.key == $0 || item.key.hasPrefix($0 + ".") }
      if isSwitch, item.value != .boolean(false), item.value != .string("") {
        throw refusal("\(path):\(item.line): \(item.key)", found)
      }
    }
    return served
  }

  static func checkVariables(_ environment: [String: String]) throws(Fault) {
    for entry in missing {
      for name in entry.variables.map({ "AGENTANYCAST_" + $0 }) where isOn(environment[name] ?? "")
      {
        throw refusal(name, entry)
      }
    }
  }

  static func checkOption(_ option: String, _ text: String) throws(Fault) {
    guard let entry = missing.first(where: { $0.options.contains(option) }) else { return }
    if isOn(text) { throw refusal(option, entry) }
  }

  // MARK: the command line

  static let syntax: CommandSyntax = {
    var options = [
      CommandOption(
        "--config", value: "FILE", "TOML file. Default: ~/.agentanycast/config.toml.",
        repeats: true)
    ]
    for key in schema.keys {
      guard let flag = key.flag else { continue }
      options.append(
        CommandOption(
          flag, value: key.placeholder,
          key.help + (key.standard.isEmpty ? "" : " Default: \(key.standard)."), repeats: true))
    }
    options.append(CommandOption("--version", "Print the version."))
    for entry in missing {
      for option in entry.options {
        options.append(
          CommandOption(
            option, value: "VALUE", "Refused: this daemon has no \(entry.feature).", repeats: true))
      }
    }
    return CommandSyntax(
      program: "agentanycastd",
      summary: "The daemon of AgentAnycast's agents: tasks and cards, from agent to agent.",
      options: options, commands: [])
  }()

  /// Go's way of writing flags: one dash is as good as two, and a switch may have a value.
  static func plain(_ arguments: [String]) -> [String] {
    let switches = ["--mcp", "--enable-webtransport"]
    return arguments.compactMap { word in
      var word = word
      if word.hasPrefix("-"), !word.hasPrefix("--"), word.utf8.count > 2 { word = "-" + word }
      // These stand for "true": nothing follows them.
      if switches.contains(word) { return word + "=true" }
      if word == "--version=true" { return "--version" }
      return word == "--version=false" ? nil : word
    }
  }
}
