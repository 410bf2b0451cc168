internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum AdminToken: Command {
  static let form = CommandForm(
    "admin token",
    "Create an admin token for remote use, which is shown once. "
      + "It works on every node, and survives one rotation of the signing key. A token that is made with another "
      + "token expires no later, and is revoked with it.",
    options: [
      CommandOption(
        "--ttl", value: "DURATION", "Its life. Default: 1h; at most 30d, or 3650d if read-only."),
      CommandOption("--name", value: "NAME", "Its name in `admin ls` and in the audit log."),
      CommandOption("--read-only", "For metrics, the console and commands that change nothing."),
    ],
    examples: [
      "export POSTHOUSE_ADMIN_TOKEN=$(posthouse admin token -o name)",
      "posthouse admin token --name prometheus --read-only --ttl 365d",
    ])

  static func run(_ call: Call) throws(Fault) {
    let request = AdminCreateAdminTokenRequest(
      ttlSeconds: try call.seconds("--ttl") ?? 0, name: call.parsed.value("--name") ?? "",
      readOnly: call.parsed.has("--read-only"))
    let made: AdminCreateAdminTokenResponse = try call.link().call(
      AdminService.createAdminToken, request, timeout: try call.timeout())
    if made.id.isEmpty, request.readOnly || !request.name.isEmpty {
      throw Fault(.unimplemented, "the node runs a version without named or read-only admin tokens")
    }
    let opens = request.readOnly ? "changes nothing" : "opens everything"
    let view = View.record(
      [
        Field("Admin token", made.token), Field("Id", Shown.orDash(made.id)),
        Field("Name", Shown.orDash(request.name)), Field("Expires", Shown.time(made.expiresUnixNs)),
      ],
      .object([
        JsonMember("token", .string(made.token)),
        JsonMember("expires", Shown.timeJson(made.expiresUnixNs)),
        JsonMember("id", .string(made.id)), JsonMember("name", .string(request.name)),
        JsonMember("read_only", .bool(request.readOnly)),
      ]), name: made.token, notes: [Note("Keep it: it is shown this once and \(opens).")])
    let once = OnceShown("admin token", made.token, isName: true)
    // An older node cannot revoke it.
    if made.id.isEmpty { return try call.show(view, once: once, takingBack: nil) }
    try call.show(view, once: once) { () throws(Fault) in
      _ = try AdminTokenRevoke.revoke(made.token, call)
      return "admin token \(made.id) was revoked again"
    }
  }
}

enum AdminTokenList: Command {
  static let form = CommandForm(
    "admin ls", "List the admin tokens that have not expired.",
    examples: ["posthouse admin ls"])

  static func run(_ call: Call) throws(Fault) {
    let found: AdminListAdminTokensResponse = try call.link().call(
      AdminService.listAdminTokens, AdminListAdminTokensRequest(), timeout: try call.timeout())
    call.renderer.show(.list(columns, found.tokens.map(row)))
  }

  static let columns: [Column] = [
    .left("ID"), .left("NAME"), .left("ACCESS"), .left("STATE"), .left("EXPIRES"), .wide("CREATED"),
    .wide("MADE WITH"),
  ]

  static func row(_ t: AdminTokenInfo) -> ViewRow {
    let state = t.revokedUnixNs == 0 ? "active" : "revoked"
    return ViewRow(
      cells: [
        t.id, Shown.orDash(t.name), t.readOnly ? "read-only" : "full", state,
        Shown.time(t.expiresUnixNs), Shown.time(t.createdUnixNs), t.ancestors.last ?? "-",
      ],
      json: .object([
        JsonMember("id", .string(t.id)), JsonMember("name", .string(t.name)),
        JsonMember("read_only", .bool(t.readOnly)), JsonMember("state", .string(state)),
        JsonMember("created", Shown.timeJson(t.createdUnixNs)),
        JsonMember("expires", Shown.timeJson(t.expiresUnixNs)),
        JsonMember("revoked", Shown.timeJson(t.revokedUnixNs)),
        JsonMember("made_with", t.ancestors.last.map { .string($0) } ?? .null),
      ]), name: t.id)
  }
}

enum AdminTokenRevoke: Command {
  static let form = CommandForm(
    "admin revoke",
    "Revoke an admin token, and those made with it. TOKEN: its id, its name or the token itself. "
      + "If a node does not confirm, the command exits with 5, and that node accepts the token until it reaches "
      + "another node.",
    arguments: [CommandArgument("TOKEN")], options: [Call.yes],
    examples: ["posthouse admin revoke prometheus"])

  static func run(_ call: Call) throws(Fault) {
    try call.confirm("Revoking an admin token", name: "revoke")
    let done = try revoke(call.word(0), call)
    let row = AdminTokenList.row(done.token ?? AdminTokenInfo())
    call.renderer.show(
      .record(
        [Field("Id", row.cells[0]), Field("Name", row.cells[1]), Field("State", row.cells[3])],
        row.json, name: row.name))
    if done.missing.isEmpty { return }
    call.renderer.showMissing(done.missing.map { ($0.name, $0.why) }, "not yet revoked on")
    call.outcome = .unreachable
  }

  static func revoke(_ token: String, _ call: Call) throws(Fault) -> AdminRevokeAdminTokenResponse {
    try call.link().call(
      AdminService.revokeAdminToken, AdminRevokeAdminTokenRequest(token: token),
      timeout: try call.timeout())
  }
}
