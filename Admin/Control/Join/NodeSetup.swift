internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Json
internal import Loop
internal import ManagedTls
internal import Settings

/// The steps that `cluster create` and `cluster join` share. `cluster.toml` is written last, and each step can be repeated.
struct NodeSetup {
  let call: Call
  let node: NodeLauncher
  let certificates: CertificateDirectory
  /// The directory's roster before this command.
  let roster: KeyRoster?
  var choices: NodeChoices
  private let stored: Settings?

  init(_ call: Call, _ node: NodeLauncher) throws(Fault) {
    self.call = call
    self.node = node
    _ = try call.timeout()
    let overrides: Settings = try node.overrides()
    certificates = CertificateDirectory(data: node.data)
    roster = try node.asOwner { [certificates] () throws(Fault) in
      certificates.hasRoster ? try certificates.roster() : nil
    }
    stored = try ClusterLayer.read(in: node.data, schema: overrides.schema)
    choices = try NodeChoices(call, overrides: overrides, stored: stored)
  }

  var starts: Bool { !call.parsed.has("--no-start") }
  var hasSettings: Bool { stored != nil }

  /// Throws if the options of a repeated command differ from the stored settings.
  mutating func requireSameChoices() throws(Fault) {
    if let host = choices.host { try choices.complete(host: host) }
    for old in stored?.all ?? [] where choices.layer[old.key.name].value != old.value {
      throw Fault(
        .conflict,
        "the node is already set up with \(old.key.name) = \"\(old.value.text)\": "
          + "edit \(ClusterLayer.path(in: node.data)) to change that"
      )
    }
  }

  /// Returns the facts of a directory that this command may set up.
  func examineDirectory() throws(Fault) -> AdminDirectoryFacts {
    if starts { try node.requireStartable() }
    if node.isRunning, !node.isService {
      throw Fault(.conflict, "a node is running on \(node.data): stop it first")
    }
    return try node.describeDirectory()
  }

  /// Returns the node's settings, after testing that its host name resolves and that its ports are free.
  func checkedSettings() throws(Fault) -> NodeSettings {
    let settings: NodeSettings = try choices.settings()
    guard starts else { return settings }
    if let place = settings.cluster?.advertise, !place.isNumeric {
      try Self.requireAddress(of: place.host)
    }
    var wanted: [(place: HostPort?, remedy: String)] = [
      (
        settings.cluster?.listen,
        "check --host and --cluster-port; behind NAT, add --listen 0.0.0.0"
      )
    ]
    // The service or its socket unit may hold the ports of its configuration.
    if try node.overrides().address("edge_tls") == nil || !node.isService {
      wanted.append((settings.edgeTls, "check --edge-port"))
    }
    for (key, place) in [
      ("grpc", settings.grpc), ("http", settings.http),
      ("registry.listen", settings.registryAddress),
    ]
    where !node.isService {
      wanted.append(
        (
          place,
          "add --set \(key)=127.0.0.1:0, or use sudo if the posthoused service is to be this node"
        ))
    }
    var sockets: [ListenSocket] = []
    defer { for socket in sockets { socket.close() } }
    for case (let place?, let remedy) in wanted {
      do {
        sockets.append(try ListenSocket(.tcp(host: place.host, port: place.port)))
      } catch {
        throw Fault(.conflict, "\(error): \(remedy)")
      }
    }
    return settings
  }

  private static func requireAddress(of host: String) throws(Fault) {
    do throws(SocketError) {
      let loop: EventLoop = try EventLoop.start(index: 0, name: "lookup")
      defer { loop.stop() }
      let answers: Handoff<NameLookup.Answer> = Handoff()
      loop.post { NameLookup.find(host, on: loop) { answers.put($0) } }
      if case .element(.failure(let error)) = answers.take(timeout: .seconds(30)) { throw error }
    } catch {
      throw Fault(.usage, "--host: \(error)")
    }
  }

  func writeSettings() throws(Fault) {
    try node.asOwner { () throws(Fault) in
      try PrivateFile.write(ClusterLayer.path(in: node.data), choices.toml)
    }
  }

  /// Starts the node, unless `--no-start` is given, and describes it.
  func finish(cluster: String, headline: String) throws(Fault) -> NodeLauncher.Run {
    var run: NodeLauncher.Run =
      starts
      ? try node.start(until: .ready)
      : NodeLauncher.Run(notes: [Note("Start the node: \(node.startCommand)")])
    let settings: NodeSettings = try node.settings()
    let url: String =
      settings.edgeTls.map { "https://" + settings.public.address(bound: $0.description) } ?? ""
    let facts: [(title: String, text: String)] = [
      ("Cluster", cluster), ("Node", settings.nodeName), ("URL", url), ("Data", node.data),
    ]
    run.fields.insert(contentsOf: facts.map { Field($0.title, Shown.orDash($0.text)) }, at: 0)
    run.members.insert(contentsOf: facts.map { ($0.title.lowercased(), .string($0.text)) }, at: 0)
    run.notes.insert(Note(headline, .good), at: 0)
    return run
  }
}
