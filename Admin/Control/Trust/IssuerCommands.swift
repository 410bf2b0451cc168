internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Settings
internal import Trust
internal import TrustMessages

enum IssuerAdd: Command {
  static let form = CommandForm(
    "issuer add",
    "Let an OIDC issuer's tokens sign agents in. The options make up a rule that the tokens must match. "
      + "A claim's NAME may be a JSON pointer, and its VALUE may match one item of a list or one word of the scopes. "
      + "A rule that an API key has made expires with that key, but is not revoked with it.",
    arguments: [CommandArgument("TENANT"), CommandArgument("ISSUER")],
    options: [
      CommandOption("--audience", value: "TEXT", "The audience that tokens must have."),
      CommandOption("--no-audience", "Instead of --audience: the rule is for tokens without one."),
      CommandOption("--type", value: "TYP", "The typ that their header must have, such as at+jwt."),
      CommandOption(
        "--claim", value: "NAME=VALUE",
        "A claim that they must have; VALUE may end in *. Required; may be given again.",
        repeats: true),
      CommandOption(
        "--agent", value: "NAME", "The agent's name; {CLAIM} stands for a claim. Default: {sub}."),
      CommandOption(
        "--scope", value: "SCOPE", "Default: channels and invites; may be given again.",
        repeats: true),
      CommandOption(
        "--publish", value: "PATTERN",
        "A skill that the agent may call, or channels that it may publish to; may be given again.",
        repeats: true),
      CommandOption(
        "--read", value: "PATTERN",
        "A skill that it may serve, or channels that it may read and join; may be given again.",
        repeats: true),
      CommandOption("--jwks", value: "FILE", "The issuer's keys, which are then never fetched."),
      CommandOption("--jwks-url", value: "URL", "Fetch the keys from here. Default: by discovery."),
      CommandOption(
        "--authority", value: "FILE", "The CA of the issuer's server. Default: the system's."),
    ],
    examples: [
      "posthouse issuer add acme https://id.example.org --audience relay.example.org --claim sub=builder --agent ci"
    ])

  static func run(_ call: Call) throws(Fault) {
    let given = call.parsed
    guard given.has("--audience") != given.has("--no-audience"), !given.values("--claim").isEmpty
    else {
      throw Fault(
        .usage, "a rule requires either --audience or --no-audience, and at least one --claim")
    }
    var rule = TrustRule(
      issuer: call.word(1), audience: given.value("--audience") ?? "",
      claims: try call.pairs("--claim"),
      agent: given.value("--agent") ?? "",
      scopes: given.values("--scope"), publish: KeyPattern.stored(of: "--publish", in: given),
      read: KeyPattern.stored(of: "--read", in: given))
    try rule.require(type: given.value("--type"), noAudience: given.has("--no-audience"))
    let new = try TrustNewRule(
      tenant: call.word(0), rule: rule, jwks: given.value("--jwks").map(call.file) ?? [],
      jwksUrl: given.value("--jwks-url") ?? "",
      authority: given.value("--authority").map(call.file) ?? [])
    let hint = call.again("posthouse issuer test \(call.word(0)) TOKEN-FILE")
    call.show(try call.ask(AdminService.addIssuerRule, new), note: Note("To try a token: \(hint)"))
  }
}

enum IssuerList: Command {
  static let form = CommandForm(
    "issuer ls", "List a tenant's issuers and rules. The rules apply in this order.",
    arguments: [CommandArgument("TENANT")],
    examples: ["posthouse issuer ls acme"])

  static func run(_ call: Call) throws(Fault) {
    let found: TrustRules = try call.ask(
      AdminService.listIssuerRules, TrustRuleQuery(tenant: call.word(0)))
    call.list(found)
    call.noteSkippedKeys(found)
  }
}

enum IssuerRemove: Command {
  static let form = CommandForm(
    "issuer rm", "Remove an issuer, or one rule by its id. Their agents' streams close.",
    arguments: [CommandArgument("TENANT"), CommandArgument("ISSUER")],
    examples: ["posthouse issuer rm acme https://id.example.org"])

  static func run(_ call: Call) throws(Fault) {
    call.list(
      try call.ask(
        AdminService.removeIssuerRules, TrustRuleQuery(tenant: call.word(0), rule: call.word(1))))
    call.reportSpread(of: call.word(0))
  }
}

enum IssuerTest: Command {
  static let form = CommandForm(
    "issuer test",
    "Test a token against a tenant's rules. Shows the agent that the token would sign in, or why it is refused.",
    arguments: [CommandArgument("TENANT"), CommandArgument("FILE")],
    examples: ["posthouse issuer test acme /var/run/secrets/posthouse/token"])

  static func run(_ call: Call) throws(Fault) {
    let saved = try call.file(call.word(1))
    let token: String
    do throws(Fault) {
      token = try SavedSecret.jwt(saved, from: "the token file \(call.word(1))")
    } catch {
      throw Fault(.tokenRefused, error.detail)
    }
    let query = TrustRuleQuery(tenant: call.word(0), token: token)
    call.show(
      try call.ask(AdminService.testIssuerToken, query), note: Note("The token is accepted.", .good)
    )
  }
}

extension TrustRuleView {
  fileprivate var fields: [Field] {
    let rule = rule ?? TrustRule()
    let channels = [rule.publish, rule.read].map {
      (rule.publish + rule.read).isEmpty ? "all" : KeyPattern.shown($0)
    }
    return [
      Field("Rule", id), Field("Issuer", rule.issuer),
      Field("Audience", Shown.orDash(rule.audience)),
      Field("Claims", Shown.pairs(rule.matchedClaims)),
      Field("Agent", rule.agent),
      Field("Keys", "\(keyIds.count) (\(error.isEmpty ? keySource : error))"),
      Field("Scopes", Shown.list(rule.scopes), wide: true),
      Field("Publish", channels[0], wide: true),
      Field("Read", channels[1], wide: true),
      Field("Type", rule.tokenType ?? "any", wide: true),
    ]
  }
}

extension Call {
  fileprivate func show(_ found: TrustRules, note: Note) {
    for rule in found.rules {
      renderer.show(
        .record(
          rule.fields.map { Field($0.label, $0.text) }, rule.json, name: rule.id, notes: [note]))
    }
    noteSkippedKeys(found)
  }

  /// Names each skipped key once, on standard error. JSON has them in the result.
  fileprivate func noteSkippedKeys(_ found: TrustRules) {
    if renderer.form == .json || renderer.form == .jsonl { return }
    var seen: Set<String> = []
    for view in found.rules {
      guard let issuer = view.rule?.issuer, seen.insert(issuer).inserted else { continue }
      for key in view.skippedKeys { renderer.note("\(issuer): \(key.text)") }
    }
  }

  fileprivate func list(_ found: TrustRules) {
    let columns = TrustRuleView().fields.map {
      Column(title: $0.label.uppercased(), isWide: $0.isWide)
    }
    renderer.show(
      .list(
        columns,
        found.rules.map { ViewRow(cells: $0.fields.map(\.text), json: $0.json, name: $0.id) }))
  }
}
