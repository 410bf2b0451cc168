internal import AdminMessages
internal import Base
internal import Json
internal import ManagedTls
internal import Settings

enum JoinTokenCreate: Command {
  static let form: CommandForm = CommandForm(
    "cluster token",
    "Create a token with which one machine joins the cluster. "
      + "Only this node knows the token, so it must be up for the join. Evicting a node or replacing the CA cancels "
      + "all open tokens, and a token expires or is revoked with the admin token that made it.",
    options: [
      CommandOption(
        "--life", value: "DURATION", "The time until it expires, at most 24h. Default: 15m."),
      CommandOption(
        "--replace", value: "NODE",
        "The machine replaces this node, which has lost its disk or was restored. It must be down."),
      CommandOption(
        "--region", value: "REGION", "The machine's region, unless `cluster join` names another."),
      Call.yes,
    ],
    examples: [
      "posthouse cluster token --region eu", "posthouse cluster token --replace n2 -o name",
    ])

  static func run(_ call: Call) throws(Fault) {
    try SecretInput.refuseSecrets(in: call.parsed)
    let request: AdminCreateJoinTokenRequest = AdminCreateJoinTokenRequest(
      lifeSeconds: try call.seconds("--life") ?? JoinToken.defaultLife.wholeSeconds,
      replaces: call.parsed.value("--replace") ?? "", region: try region(call))
    let made: AdminJoinToken = try call.ask(AdminService.createJoinToken, request)
    let view: View = .record(
      [Field("Id", made.id), Field("Expires", Shown.time(made.expiresUnixNs))]
        + (made.region.isEmpty ? [] : [Field("Region", made.region)]),
      .object(made.members + [("token", .string(made.token))]), name: made.token,
      notes: [Note("Keep the token secret, and run this on the machine that joins:")]
        + JoinCommandLine.notes(for: [made], call))
    try call.show(view, once: OnceShown("join token", made.token, isName: true)) {
      () throws(Fault) in
      let _: AdminJoinToken = try call.ask(
        AdminService.revokeJoinToken, AdminRevokeJoinTokenRequest(id: made.id))
      return "join token \(made.id) was revoked again"
    }
  }

  /// Returns the confirmed value of `--region`, which is empty without that option.
  private static func region(_ call: Call) throws(Fault) -> String {
    guard let region = call.parsed.value("--region") else { return "" }
    if region.isEmpty { throw Fault(.usage, "--region requires the name of a region") }
    let ring: AdminRing = try call.ask(AdminService.getRing, AdminGetRingRequest(here: true))
    guard let intent = ring.intent else {
      throw Fault(
        .unimplemented,
        "the tokens of \(ring.shownBy) carry no region before version 0.5.0: give --region to cluster join"
      )
    }
    try IntentGuard(call).confirm(region: region, of: "the token", among: intent.regions)
    return region
  }
}

enum JoinTokenList: Command {
  static let form: CommandForm = CommandForm(
    "cluster tokens", "List the join tokens that this node has made.",
    examples: ["posthouse cluster tokens"])

  static func run(_ call: Call) throws(Fault) {
    let all: AdminJoinTokens = try call.ask(
      AdminService.listJoinTokens, AdminListJoinTokensRequest())
    let rows: [ViewRow] = all.tokens.map {
      ViewRow(
        cells: [$0.id, $0.state, Shown.time($0.expiresUnixNs), Shown.orDash($0.node)],
        json: .object($0.members), name: $0.id)
    }
    call.renderer.show(.list([.left("ID"), .left("STATE"), .left("EXPIRES"), .left("NODE")], rows))
  }
}

enum JoinTokenRevoke: Command {
  static let form: CommandForm = CommandForm(
    "cluster revoke",
    "Revoke a join token that this node has made. ID is its id, or the token itself.",
    arguments: [CommandArgument("ID")], examples: ["posthouse cluster revoke 3fa1c09b77de"])

  static func run(_ call: Call) throws(Fault) {
    let id: String =
      call.word(0).hasPrefix(JoinToken.prefix)
      ? try JoinToken(parsing: call.word(0)).id : call.word(0)
    let token: AdminJoinToken = try call.ask(
      AdminService.revokeJoinToken, AdminRevokeJoinTokenRequest(id: id))
    if token.state == "used" {
      throw Fault(
        .conflict,
        "\(token.node) has already joined with this token; to remove it: "
          + call.again("posthouse node evict \(Shown.shellWord(token.node))")
      )
    }
    call.renderer.show(
      .record(
        [Field("Id", token.id), Field("State", token.state)], .object(token.members),
        name: token.id, notes: []))
  }
}

extension AdminJoinToken {
  fileprivate var members: [JsonMember] {
    [
      ("id", .string(id)), ("state", .string(state)), ("expires", Shown.timeJson(expiresUnixNs)),
      ("node", node.isEmpty ? .null : .string(node)),
      ("region", region.isEmpty ? .null : .string(region)),
    ]
  }
}
