internal import Base
internal import Credentials
internal import Loop
internal import Rights
internal import Settings

// Each of these commands changes one rule, and needs no editor.

enum PolicyRevoke: Command {
  static let form = CommandForm(
    "policy revoke",
    """
    Revoke an agent. Its streams close, and its stored jobs are cancelled.

    The revocation covers the agent's credentials so far, their renewals and its API
    keys. It does not cover a shared API key that you have put into a credential. It
    reaches peer clusters, but a region that is cut off applies the policy that it
    has.

    A call whose state the agent has saved is cancelled, and the skill's abort hook
    does not run.

    To let the agent in again, use `posthouse credential rotate`. `credential
    create` makes a new holder of the name, who cannot find the former one's calls.
    """,
    arguments: [CommandArgument("AGENT", required: false)],
    options: PolicyEditor.options + [
      CommandOption(
        "--credential", value: "FILE", "In place of AGENT: only this credential, or fingerprint.")
    ],
    examples: [
      "posthouse policy revoke ada --root acme.root",
      "posthouse policy revoke 'globex@b.example/*' --root acme.root",
    ])

  static func run(_ call: Call) throws(Fault) {
    let leaked: String? = call.parsed.value("--credential")
    guard call.parsed.arguments.isEmpty == (leaked != nil) else {
      throw Fault(.usage, "name either an AGENT or a --credential")
    }
    let editor = try PolicyEditor(call)
    let fingerprint: String? = leaked.flatMap(Fingerprint.parse)
    var given: AgentCertificate?
    if let leaked, fingerprint == nil {
      given = try SecretInput.credential(leaked).certificate
      guard given?.rootFingerprint == editor.root.fingerprint else {
        throw Fault(.conflict, "\(leaked) was signed by another root")
      }
    }
    let keys = leaked == nil ? try editor.service.boundKeys() : []
    try editor.run { change throws(Fault) in
      if leaked == nil { return change.revoke(try change.agent(call.word(0)), keys: keys) }
      let known = change.known.map(\.certificate).first { $0.fingerprint == fingerprint }
      guard let certificate = given ?? known else {
        throw Fault(
          .notFound,
          "the relay knows no credential with that fingerprint: see `posthouse credential ls`")
      }
      try change.revoke(alone: certificate)
    }
    // The revocation covers the present second, and must not cover a key or a credential that the next command makes.
    awaitNextSecond()
  }
}

func awaitNextSecond() {
  let second: Int64 = unixNow()
  while unixNow() == second { _ = Handoff<Bool>().take(timeout: .milliseconds(20)) }
}

enum PolicyUnrevoke: Command {
  static let form = CommandForm(
    "policy unrevoke", "Remove a revocation from the policy.",
    arguments: [CommandArgument("AGENT")], options: PolicyEditor.options,
    examples: ["posthouse policy unrevoke 'globex@b.example/*' --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    try PolicyEditor(call).run { change throws(Fault) in
      try change.unrevoke(change.agent(call.word(0)))
    }
  }
}

enum PolicyAdmit: Command {
  static let form = CommandForm(
    "policy admit",
    """
    Let an agent or a partner call a skill. WHO is NAME or TENANT/NAME, and may end
    in *.

    Without --only, a skill's first list also names all who could call before. If an
    operator has exported the skill to a peer cluster, write the first list with
    `posthouse policy apply`.

    Names are compared byte by byte, and only those of your own agents are checked
    for typing errors. A name with a slash requires its tenant, as in acme/team/ada.
    A rate is shared by all agents of WHO, and further calls fail with `overloaded`.
    """,
    arguments: [CommandArgument("WHO")],
    options: PolicyEditor.options + [
      skillOption,
      CommandOption("--fingerprint", value: "ROOT", "Trust this root for the partner."),
      CommandOption("--rate", value: "N", "At most N calls a second, or none. Default: as before."),
      CommandOption("--only", "Remove the skill's other callers."), Call.yes,
    ],
    examples: [
      "posthouse policy admit billing --skill refund --only --root acme.root",
      "posthouse policy admit 'globex@b.example/*' --skill quote --fingerprint $FINGERPRINT --rate 10 --root acme.root",
    ])

  static func run(_ call: Call) throws(Fault) {
    let root: String? = try call.parsed.value("--fingerprint").map(CredentialOptions.fingerprint)
    let rate: Double?? = try call.parsed.value("--rate").map(Self.rate)
    let isOnly: Bool = call.parsed.has("--only")
    // With a root, a name alone can only be a tenant's.
    let text: String = call.word(0) + (root != nil && isTenantName(call.word(0)) ? "/*" : "")
    let editor = try PolicyEditor(call)
    try editor.run(asks: isOnly) { change throws(Fault) in
      let who: AgentPattern = try change.agent(text)
      if let root { try change.trust(who.tenant, root: root, replacing: false) }
      for skill in try change.skills(call) {
        let others: [PolicyTerms.Caller] =
          isOnly ? [] : try callers(of: skill, beside: who, change, editor)
        change.admit(who, rate: rate, to: skill, beside: others)
      }
    }
  }

  private static func rate(_ text: String) throws(Fault) -> Double? {
    if text == "none" { return nil }
    let rate: Double = Double(text) ?? 0
    try checked("--rate") { () throws(CredentialError) in try PolicyTerms.check(rate: rate) }
    return rate
  }

  /// A list refuses everybody else, so a skill's first list begins with all who can call the skill.
  private static func callers(
    of skill: NamePattern, beside who: AgentPattern, _ change: PolicyChange, _ editor: PolicyEditor
  )
    throws(Fault) -> [PolicyTerms.Caller]
  {
    if let list = change.callers(of: skill) { return list }
    let remedy: String = "list all callers with `posthouse policy apply`, or say --only"
    guard let name = skill.name else {
      throw Fault(.conflict, "the skills of \(skill) may have other callers: \(remedy)")
    }
    let tenants: [String] = Set(try editor.otherTenants(of: name) + [change.owner]).sorted()
    if let peer = tenants.first(where: { $0.contains("@") && $0 != who.tenant }) {
      throw Fault(
        .conflict,
        "\(skill) is exported to \(peer), and a rule would outlast that export: \(remedy)")
    }
    return try tenants.map { tenant throws(Fault) in
      PolicyTerms.Caller(who: try change.agent(tenant + "/*"))
    }
  }
}

enum PolicyDeny: Command {
  static let form = CommandForm(
    "policy deny", "Remove a caller of a skill. Its stored jobs there are cancelled.",
    arguments: [CommandArgument("WHO")], options: PolicyEditor.options + [skillOption],
    examples: ["posthouse policy deny 'globex/*' --skill quote --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    try PolicyEditor(call).run { change throws(Fault) in
      for skill in try change.skills(call) {
        try change.deny(change.agent(call.word(0)), from: skill)
      }
    }
  }
}

enum PolicyTrust: Command {
  static let form = CommandForm(
    "policy trust", "Trust another tenant's root. Agents then verify its skills and its callers.",
    arguments: [CommandArgument("TENANT"), CommandArgument("FINGERPRINT")],
    options: PolicyEditor.options + [
      CommandOption("--replace", "Replace the root that the policy has for the tenant.")
    ],
    examples: ["posthouse policy trust acme@a.example $FINGERPRINT --root globex.root"])

  static func run(_ call: Call) throws(Fault) {
    let root: String = try CredentialOptions.fingerprint(call.word(1))
    try PolicyEditor(call).run { change throws(Fault) in
      try change.trust(call.word(0), root: root, replacing: call.parsed.has("--replace"))
    }
  }
}

enum PolicyUntrust: Command {
  static let form = CommandForm(
    "policy untrust", "Remove another tenant's root from the policy.",
    arguments: [CommandArgument("TENANT")], options: PolicyEditor.options,
    examples: ["posthouse policy untrust globex --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    try PolicyEditor(call).run { change throws(Fault) in
      try change.untrust(call.word(0))
    }
  }
}

enum PolicyRotate: Command {
  static let form = CommandForm(
    "policy rotate",
    "Begin to replace a skill's secret. Renewed credentials then hold the next one.",
    arguments: [CommandArgument("SKILL")],
    options: PolicyEditor.options + [
      CommandOption("--generation", value: "N", "Choose at least this generation.")
    ],
    examples: ["posthouse policy rotate quote --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    let least: UInt32? = try call.number(
      "--generation", in: 2...Int(CredentialLimits.highestGeneration))
    try PolicyEditor(call).run { change throws(Fault) in
      change.rotate(try change.skill(call.word(0)), atLeast: least ?? 2)
    }
  }
}

enum PolicyActivate: Command {
  static let form = CommandForm(
    "policy activate", "Switch a skill to its next secret.",
    arguments: [CommandArgument("SKILL")], options: PolicyEditor.options + [PolicyEditor.force],
    examples: ["posthouse policy activate quote --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    try PolicyEditor(call).run { change throws(Fault) in
      try change.activate(change.skill(call.word(0)))
    }
  }
}

private let skillOption = CommandOption(
  "--skill", value: "SKILL", "The skill, or a prefix and *. Required.", repeats: true)

extension PolicyChange {
  fileprivate func agent(_ text: String) throws(Fault) -> AgentPattern {
    try checked { () throws(CredentialError) in try AgentPattern(typed: text, owner: owner, terms) }
  }

  fileprivate func skill(_ text: String) throws(Fault) -> NamePattern {
    try checked { () throws(CredentialError) in
      try PolicyTerms.skill(String(text.trimmingPrefix(owner + "/")))
    }
  }

  fileprivate func skills(_ call: Call) throws(Fault) -> [NamePattern] {
    guard call.parsed.has("--skill") else { throw Fault(.usage, "--skill is required") }
    return try call.parsed.values("--skill").map(skill)
  }
}
