internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Digest
internal import Glibc
internal import Json
internal import Loop
internal import ManagedTls
internal import Report
internal import Settings

enum ClusterJoin: Command {
  static let form: CommandForm = CommandForm(
    "cluster join",
    "Join a cluster, and start the node here. TOKEN is a join token, its file, or - for standard input. "
      + "The last two keep the token out of the process list. A directory that has tenants or jobs is refused. Repeat "
      + "the command to complete an interrupted setup, or to start the node.",
    arguments: [CommandArgument("TOKEN")],
    options: [
      CommandOption(
        "--host", value: "HOST",
        "The name or address at which other nodes reach this one. Default: the address that the cluster sees."
      ), Call.yes,
    ] + NodeChoices.options,
    examples: [
      "posthouse cluster join join.token",
      "posthouse cluster join - --host n2.example.org --zone b",
    ])

  static func run(_ call: Call) throws(Fault) {
    let token: JoinToken = try read(call.word(0))
    let node: NodeLauncher = try NodeLauncher(call)
    try node.withLock { () throws(Fault) in
      var setup: NodeSetup = try NodeSetup(call, node)
      if let roster = setup.roster, !roster.admitted.contains(where: { $0.key == token.nodeKey }) {
        throw Fault(
          .conflict,
          "\(node.data) belongs to a cluster (\(roster.cluster)) that does not know the token's node: use an empty directory"
        )
      }
      let run: NodeLauncher.Run
      if let roster = setup.roster, setup.hasSettings {
        try setup.requireSameChoices()
        run = try setup.finish(
          cluster: roster.cluster,
          headline:
            "The node has joined before, so the token was not sent. An evicted node requires an empty directory."
        )
      } else {
        let roster: KeyRoster = try join(&setup, with: token)
        run = try setup.finish(cluster: roster.cluster, headline: "The node has joined.")
      }
      call.renderer.show(
        .record(run.fields, .object(run.members), name: setup.choices.name, notes: run.notes))
    }
  }

  /// Errors do not repeat the argument, which may be a token that has lost its beginning.
  private static func read(_ argument: String) throws(Fault) -> JoinToken {
    if argument.includes(JoinToken.prefix) { return try JoinToken(parsing: argument) }
    guard argument == "-" || CertificateFiles.exists(argument) else {
      throw Fault(
        .usage, "TOKEN is neither a file nor a join token, which begins with \(JoinToken.prefix)")
    }
    let bytes: [UInt8] = try SecretInput.bytes(argument, limit: 4 * JoinToken.textBytes)
    return try JoinToken(parsing: String(decoding: SavedText.utf8(bytes) ?? [], as: UTF8.self))
  }

  /// Consumes the token only after a trial and all local checks have passed.
  private static func join(_ setup: inout NodeSetup, with token: JoinToken) throws(Fault)
    -> KeyRoster
  {
    guard let sponsor = HostPort(token.address) else {
      throw Fault(.usage, "the join token names no node")
    }
    var request: AdminJoinRequest = AdminJoinRequest(
      secret: token.secret, name: setup.choices.name, isTrial: true)
    request.directory = try setup.examineDirectory()
    let certificates: CertificateDirectory = setup.certificates
    try setup.node.asOwner { () throws(Fault) in
      request.key = try certificates.prepareKey()
      let path: String = certificates.nodeKey
      guard let key = try PrivateFile.read(path, limit: Limits.certificateFileBytes) else {
        throw Fault(.notFound, "\(path) has vanished")
      }
      request.proof = hmacSHA256(key: key, token.secret)
    }
    let terms: AdminJoinResponse = try ask(sponsor, request, pin: token.nodeKey, setup.call)
    try adopt(terms, from: sponsor, &setup)
    let settings: NodeSettings = try setup.checkedSettings()
    // The token's maker has already confirmed its region.
    if let region = settings.cluster?.region, region.isEmpty || region != terms.region {
      try IntentGuard(setup.call).confirm(region: region, of: terms.name, among: terms.regions)
    }
    request.hosts = settings.reachedHosts
    request.isTrial = false
    let roster: KeyRoster = try KeyRoster(
      decoding: ask(sponsor, request, pin: token.nodeKey, setup.call).roster)
    guard try roster.trustedCAs().contains(where: { $0.fingerprint == token.caFingerprint }) else {
      throw Fault(
        .forbidden, "the cluster at \(sponsor) does not have the CA that the join token pins")
    }
    _ = try setup.node.asOwner { () throws(Fault) in
      try certificates.install(roster, at: Timestamp.now())
    }
    try setup.writeSettings()
    return roster
  }

  private static func adopt(
    _ terms: AdminJoinResponse, from sponsor: HostPort, _ setup: inout NodeSetup
  ) throws(Fault) {
    if let asked = setup.call.parsed.value("--node-name"), asked != terms.name {
      throw Fault(
        .conflict,
        "the token or an earlier attempt has named this node \(terms.name): omit --node-name")
    }
    try setup.choices.set("node_name", terms.name)
    try setup.choices.set("cluster.seeds", terms.seeds.joined(separator: ","))
    try setup.choices.setDefault("cluster.profile", terms.profile)
    try setup.choices.setDefault("cluster.zone", terms.zone)
    try setup.choices.setDefault("cluster.region", terms.region)
    guard let host = setup.choices.host ?? ownAddresses().first(where: { $0 == terms.seenHost })
    else {
      throw Fault(
        .usage,
        "the cluster sees this machine as \(terms.seenHost), which is none of its addresses: add --host HOST"
      )
    }
    if HostPort(host: host, port: 1).isLoopback, !HostPort(host: terms.seenHost, port: 1).isLoopback
    {
      throw Fault(
        .usage, "the node at \(sponsor) cannot reach \(host): give --host an address in its network"
      )
    }
    try setup.choices.complete(host: host)
    guard let own = try setup.choices.settings().cluster?.advertise,
      !terms.seeds.contains(own.description)
    else {
      throw Fault(
        .conflict,
        "another node has this address: --host names the machine that joins, "
          + "and a node that has lost its disk requires `cluster token --replace`"
      )
    }
  }

  /// Repeats the request while the node is starting or busy, or has not yet noticed that a replaced node is down.
  private static func ask(
    _ sponsor: HostPort, _ request: AdminJoinRequest, pin: [UInt8], _ call: Call
  ) throws(Fault) -> AdminJoinResponse {
    let deadline: Instant = Timestamp.monotonic() + (try call.timeout())
    while true {
      let link: GrpcLink = try GrpcLink.joining(sponsor, pin: pin)
      defer { link.close() }
      do throws(Fault) {
        return try link.call(JoinService.join, request, timeout: call.timeout())
      } catch {
        if error.reason == .untrustedCertificate {
          throw Fault(
            .forbidden,
            "the server at \(sponsor) is not the node that made the join token, so the token was not sent"
          )
        }
        guard error.code == .unavailable, Timestamp.monotonic() < deadline else {
          throw Fault(error.code, error.detail)
        }
        call.renderer.progress("Waiting: \(error.detail)")
        usleep(500_000)
      }
    }
  }
}
