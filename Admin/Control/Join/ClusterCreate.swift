internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Json
internal import ManagedTls
internal import Report
internal import Settings

enum ClusterCreate: Command {
  private static let defaultName: String = "posthouse"
  /// The command prints a token for each node that the cluster lacks to survive the loss of one.
  private static let wantedNodes: Int = 3

  static let form: CommandForm = CommandForm(
    "cluster create",
    "Create a cluster with TLS, and start its first node here. "
      + "A single node keeps its tenants and jobs. Where systemd runs, the node becomes a service; otherwise, or for "
      + "a directory in /tmp, it is a background process. Repeat the command to complete an interrupted setup, or to "
      + "start the node.",
    options: [
      CommandOption(
        "--host", value: "HOST",
        "The name or address at which other nodes reach this one. Required."),
      CommandOption("--name", value: "CLUSTER", "The cluster's name. Default: \(defaultName)."),
      CommandOption(
        "--certificate-life", value: "DURATION",
        "The life of the certificates, which renew themselves. Default: 30d."),
    ] + NodeChoices.options,
    examples: [
      "posthouse cluster create --host 10.0.0.1",
      "posthouse cluster create --host n1.example.org --name prod --zone a",
    ])

  static func run(_ call: Call) throws(Fault) {
    let host: String = try CertificateFiles.required(call, "--host", "HOST")
    let life: Interval? = try call.interval("--certificate-life")
    let node: NodeLauncher = try NodeLauncher(call)
    try node.withLock { () throws(Fault) in
      var setup: NodeSetup = try NodeSetup(call, node)
      if let old = setup.roster,
        call.parsed.value("--name") ?? old.cluster != old.cluster
          || life ?? old.certificateLife != old.certificateLife
      {
        throw Fault(
          .conflict,
          "\(node.data) already has the cluster \(old.cluster), whose certificates last \(SettingText.text(old.certificateLife))"
        )
      }
      if let roster = setup.roster, setup.hasSettings {
        try setup.requireSameChoices()
        return try finish(setup, roster, headline: "The cluster already exists.")
      }
      try setup.choices.complete(host: host)
      try finish(
        setup, prepare(setup, life: life ?? KeyRoster.defaultLife),
        headline: "The cluster is created.")
    }
  }

  private static func prepare(_ setup: NodeSetup, life: Interval) throws(Fault) -> KeyRoster {
    guard !setup.hasSettings, setup.roster?.members.count ?? 1 == 1,
      try setup.examineDirectory().nodeID == 0
    else {
      throw Fault(
        .conflict,
        "\(setup.node.data) belongs to a node of an existing cluster: use `posthouse cluster join`, or an empty directory"
      )
    }
    let settings: NodeSettings = try setup.checkedSettings()
    let roster: KeyRoster = try setup.node.asOwner { () throws(Fault) in
      if let begun = setup.roster { return begun }
      return try setup.certificates.create(
        cluster: setup.call.parsed.value("--name") ?? defaultName,
        node: NodeID(max(1, Random.uint64())), name: settings.nodeName,
        hosts: settings.reachedHosts, life: life, at: Timestamp.now())
    }
    for own in roster.members
    where own.name != settings.nodeName || Set(own.hosts) != Set(settings.reachedHosts) {
      throw Fault(
        .conflict,
        "an earlier attempt has created \(own.name) at \(Shown.list(own.hosts)): repeat it with the same options"
      )
    }
    try setup.writeSettings()
    return roster
  }

  private static func finish(_ setup: NodeSetup, _ roster: KeyRoster, headline: String)
    throws(Fault)
  {
    var run: NodeLauncher.Run = try setup.finish(cluster: roster.cluster, headline: headline)
    var tokens: [AdminJoinToken] = []
    if setup.starts {
      let link: any AdminLink = try setup.node.link()
      defer { link.close() }
      while roster.admitted.count + tokens.count < wantedNodes {
        let made: AdminJoinToken = try link.call(
          AdminService.createJoinToken,
          AdminCreateJoinTokenRequest(lifeSeconds: JoinToken.defaultLife.wholeSeconds),
          timeout: setup.call.timeout())
        tokens.append(made)
      }
    }
    if tokens.isEmpty {
      run.notes.append(Note("To add a node: \(setup.call.again("posthouse cluster token"))"))
    } else {
      run.notes += [
        Note(""),
        Note(
          "Keep these tokens secret, and run one line on each further machine, within \(SettingText.text(JoinToken.defaultLife)):"
        ),
      ]
      run.notes += JoinCommandLine.notes(for: tokens, setup.call)
    }
    setup.call.renderer.show(
      .record(
        run.fields, .object(run.members + [("tokens", .strings(tokens.map(\.token)))]),
        name: roster.cluster,
        notes: run.notes))
  }
}
