internal import Base
internal import BaseCrypto
internal import Loop
internal import Settings

/// Turns the options of `cluster create` and `cluster join` into the settings of `cluster.toml`.
struct NodeChoices {
  private static let clusterPort: UInt16 = 7_000
  private static let edgePort: UInt16 = 8_443

  static let options: [CommandOption] = [
    CommandOption(
      "--node-name", value: "NAME", "The node's unique name. Default: the machine's host name."),
    CommandOption("--zone", value: "ZONE", "The group of machines that can fail with this one."),
    CommandOption("--region", value: "REGION", "The node's region."),
    CommandOption(
      "--profile", value: "PROFILE",
      "The distance between nodes: local, lan or wan. Default: the cluster's, at first lan."),
    CommandOption(
      "--cluster-port", value: "PORT", "The port for other nodes. Default: \(clusterPort)."),
    CommandOption("--edge-port", value: "PORT", "The HTTPS port for agents. Default: \(edgePort)."),
    CommandOption(
      "--public-host", value: "HOST",
      "The name or address at which agents reach this node. Default: --host."),
    CommandOption(
      "--listen", value: "IP",
      "The address of both ports, for example 0.0.0.0 behind NAT. "
        + "Default: all addresses, but for the cluster port --host if that is an address."),
    CommandOption(
      "--set", value: "KEY=VALUE",
      "Store another setting in cluster.toml. "
        + "A second node on one machine requires its own --data and ports, and also 127.0.0.1:0 for each of grpc, http "
        + "and registry.listen.", repeats: true),
    CommandOption("--no-start", "Prepare the data directory, and do not start the node."),
  ]

  /// The options that stand for one key each.
  private static let keys: [String: String] = [
    "--node-name": "node_name", "--zone": "cluster.zone", "--region": "cluster.region",
    "--profile": "cluster.profile", "--public-host": "public.host",
  ]
  /// A configuration with one of these keys describes a cluster with its own CA.
  private static let ownedKeys: [String] = ["cluster.cert_dir", "cluster.expect"]

  private let call: Call
  private let overrides: Settings
  private(set) var layer: Settings

  /// - Parameter stored: The directory's `cluster.toml`, whose values stay unless an option changes them.
  init(_ call: Call, overrides: Settings, stored: Settings?) throws(Fault) {
    self.call = call
    self.overrides = overrides
    layer = stored ?? Settings(schema: overrides.schema)
    for (option, text) in call.parsed.options {
      if let key = Self.keys[option] { try layer.apply(flag: option, key: key, text: text) }
      guard option == "--set" else { continue }
      let key: String = String(text.prefix { $0 != "=" })
      guard key != text else { throw Fault(.usage, "--set requires KEY=VALUE, not \"\(text)\"") }
      if Self.ownedKeys.contains(key) {
        throw Fault(.usage, "\(key) is only for clusters with their own CA")
      }
      try layer.apply(flag: option, key: key, text: String(text.dropFirst(key.count + 1)))
    }
    for key in Self.ownedKeys where overrides[key].origin != .standard {
      throw Fault(
        .conflict,
        "\(overrides[key].origin) sets \(key), which is only for clusters with their own CA")
    }
    for chosen in layer.all {
      let other: Setting = overrides[chosen.key.name]
      guard case .flag(let option) = chosen.origin, other.origin != .standard,
        other.value != chosen.value
      else { continue }
      throw Fault(
        .conflict, "\(other.origin) sets \(chosen.key.name), and would override \(option)")
    }
  }

  var name: String {
    (layer["node_name"].origin == .standard ? overrides : layer).text("node_name")
  }

  /// The host of `--host`, or else the stored one.
  var host: String? { call.parsed.value("--host") ?? layer.address("cluster.advertise")?.host }

  mutating func set(_ key: String, _ text: String) throws(Fault) {
    try layer.apply(flag: "the setting", key: key, text: text)
  }

  mutating func setDefault(_ key: String, _ text: String) throws(Fault) {
    if layer[key].origin == .standard, !text.isEmpty { try set(key, text) }
  }

  /// Fills in the addresses of a node at `host`, and all that a managed node requires.
  mutating func complete(host: String) throws(Fault) {
    let before: HostPort? = layer.address("cluster.advertise")
    let port: UInt16? = try call.number("--cluster-port", in: 1...65_535).map { UInt16($0) }
    let place: HostPort = HostPort(host: host, port: port ?? before?.port ?? Self.clusterPort)
    let isAddress: Bool = HostAddress.bytes(host) != nil
    guard !place.isWildcard, isAddress || !host.contains(":"), HostPort(place.description) != nil
    else {
      throw Fault(
        .usage,
        "--host requires the name or address at which other nodes reach this one, without a port")
    }
    let listen: String? = call.parsed.value("--listen")
    let hasMoved: Bool = before != nil && before?.host != host
    let wide: String =
      place.isLoopback ? (isAddress ? host : "127.0.0.1") : (host.contains(":") ? "::" : "0.0.0.0")
    let cluster: HostPort? = layer.address("cluster.listen")
    let clusterHost: String =
      listen ?? (hasMoved ? nil : cluster?.host) ?? (isAddress ? host : wide)
    try set(
      "cluster.listen",
      HostPort(host: clusterHost, port: port ?? cluster?.port ?? place.port).description)
    try set("cluster.advertise", place.description)
    try setDefault("edge_tls", HostPort(host: wide, port: Self.edgePort).description)
    if var edge = layer.address("edge_tls") {
      edge.host = listen ?? (hasMoved ? wide : edge.host)
      edge.port = try call.number("--edge-port", in: 1...65_535).map { UInt16($0) } ?? edge.port
      try set("edge_tls", edge.description)
    }
    if layer.text("public.host") == before?.host, !call.parsed.has("--public-host") {
      try set("public.host", host)
    }
    try setDefault("public.host", host)
    try setDefault("node_name", name)
    try setDefault("admin_loopback", "token")
    try setDefault("cluster.cert_dir", "certificates")
    try setDefault("tls.cert", "certificates/edge.pem")
    try setDefault("tls.key", "certificates/edge.key")
  }

  /// The file's text.
  var toml: [UInt8] {
    let quote: (String) -> String = JsonQuoting.readable.quote
    var text: String =
      "# `posthouse cluster create` or `join` wrote this file. The configuration file, POSTHOUSE_* and flags override it.\n"
    for setting in layer.all where setting.origin != .standard {
      let value: String =
        switch setting.value {
        case .integer, .boolean: setting.value.text
        case .list(let items): "[" + items.map(quote).joined(separator: ", ") + "]"
        case .string, .duration, .bytes: quote(setting.value.text)
        }
      text += "\(setting.key.name) = \(value)\n"
    }
    return Array(text.utf8)
  }

  /// Returns the settings that the node will have, by reading the file's text as the node will.
  func settings() throws(Fault) -> NodeSettings {
    var written: Settings = Settings(schema: layer.schema)
    try written.apply(toml: toml, path: "cluster.toml")
    var all: Settings = overrides
    try all.apply(below: written)
    return try NodeSettings(all)
  }
}

extension NodeSettings {
  /// The hosts at which other nodes and agents reach the node.
  var reachedHosts: [String] {
    let hosts: [String] = [
      cluster?.advertise?.host, HostPort(self.public.address(bound: "0.0.0.0:1"))?.host,
    ].compactMap(\.self)
    return hosts.first == hosts.last ? Array(hosts.prefix(1)) : hosts
  }
}
