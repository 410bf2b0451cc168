internal import Base
internal import Credentials
internal import Json
internal import Settings
internal import TrustMessages

enum PolicyApply: Command {
  static let form = CommandForm(
    "policy apply",
    """
    Sign a policy file. The command shows the difference before it applies it.

    The file is TOML, as `posthouse policy show` prints it. It replaces the partners
    and the callers, but undoes no revocation and lowers no generation. A policy
    holds about 20,000 rules.

    With `tenant`, the file is refused for another tenant's root. With `follows`, it
    is refused if the policy has changed since `policy show` wrote that value. With
    `require_certificates = true`, only agents with a credential can call or serve;
    upgrade older SDKs first.

    Each entry of `revoked` has an `agent`, which loses its credentials from before
    `issued_before`, the one from `issued_at`, or else all for good. `partners` has
    up to 8 root fingerprints for each tenant.

    A table `skills.NAME` has all `callers`, each a name or a table with `who` and
    `rate`. It can also have the active `generation`, and the `next_generation` that
    is being distributed.

    If every copy of the policy is lost, apply the file with --after-serial, and
    repeat the revocations that it lacks.
    """,
    arguments: [CommandArgument("FILE")],
    options: PolicyEditor.options + [Call.yes, PolicyEditor.force] + PolicyEditor.breaks,
    examples: ["posthouse policy apply acme.toml --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    let editor = try PolicyEditor(call)
    let path: String = call.word(0)
    let saved: [UInt8] = try SecretInput.bytes(path, limit: TomlDocument.maximumBytes)
    if SecretText.kind(of: String(decoding: saved.prefix(256), as: UTF8.self)) != nil {
      throw Fault(.usage, "\(path) is a root or a credential, not a policy")
    }
    let file = try PolicyFile(saved, name: path, owner: editor.root.tenant, at: unixNow())
    try editor.run(asks: true, follows: file.follows) { change throws(Fault) in
      try change.replace(with: file.terms)
    }
  }
}

enum PolicyPush: Command {
  static let form = CommandForm(
    "policy push",
    """
    Upload this machine's copy of the policy. Use it after a restore, or to see that
    all nodes have it.

    The copy is in ~/.config/posthouse/policies. The node's revocations stay. If the
    restored policy has been changed meanwhile, the command shows the other changes
    that you have to repeat.

    Until the node has the policy, agents whose credentials name a later serial
    wait.
    """,
    options: PolicyEditor.options + [Call.yes] + PolicyEditor.breaks,
    examples: ["posthouse policy push --root acme.root"])

  static func run(_ call: Call) throws(Fault) { try PolicyEditor(call).push() }
}

enum PolicyShow: Command {
  static let form = CommandForm(
    "policy show", "Show a tenant's policy. `policy apply` accepts the output.",
    arguments: [CommandArgument("TENANT", required: false)],
    options: [CommandOption("--root", value: "FILE", "Verify the policy with the tenant's root.")]
      + Call.tenantAccess,
    examples: ["posthouse policy show --root acme.root"])

  static func run(_ call: Call) throws(Fault) {
    let root: TenantRoot? = call.parsed.has("--root") ? try SecretInput.root(of: call) : nil
    let copy: PolicyCopy? = root.map { PolicyCopy(of: $0, call) }
    let own: TenantPolicy? = try copy?.read()
    let stored: [UInt8] = try call.policyService(of: call.parsed.argument(0) ?? root?.tenant)
      .policy()
    if let copy {
      let shown: TenantPolicy? = copy.verified(stored)
      guard shown != nil || stored.isEmpty else {
        throw Fault(.conflict, "the node's policy is not signed by this root")
      }
      try copy.require(own, at: shown)
    }
    guard !stored.isEmpty else {
      throw Fault(
        .notFound,
        "the tenant has no policy: `posthouse policy apply`, `admit` or `revoke` creates one")
    }
    let view = PolicyView(
      policy: try checked { () throws(CredentialError) in try TenantPolicy(decoding: stored) })
    let isText: Bool = [.table, .wide].contains(call.renderer.form)
    call.renderer.show(
      isText
        ? .text(view.toml, member: "policy") : .record([], view.json, name: "\(view.policy.serial)")
    )
  }
}

enum PolicyExplain: Command {
  static let form = CommandForm(
    "policy explain", "Explain why an agent may or may not call a skill.",
    arguments: [CommandArgument("AGENT"), CommandArgument("SKILL")],
    options: [
      CommandOption("--root", value: "FILE", "Names the skill's tenant, if SKILL does not.")
    ] + Call.tenantAccess,
    examples: [
      "posthouse policy explain billing acme/quote",
      "posthouse policy explain globex@b.example/buyer-1 acme/quote",
    ])

  static func run(_ call: Call) throws(Fault) {
    var skill: String = call.word(1)
    if !skill.contains("/"), call.parsed.has("--root") {
      skill = "\(try SecretInput.root(of: call).tenant)/\(skill)"
    }
    guard let queue = QueueName(skill), queue.lane == nil else {
      throw Fault(
        .usage, "write the skill as TENANT/SKILL; a peer's skill can be explained only at that peer"
      )
    }
    let agent: AgentPattern = try checked { () throws(CredentialError) in
      try AgentPattern(typed: call.word(0), owner: queue.tenant, PolicyTerms())
    }
    let found: TrustExplanation = try call.policyService(of: queue.tenant).explain(
      TrustExplainQuery(skill: skill, tenant: agent.tenant, agent: agent.name.description))
    let rate: Double? = CredentialLimits.callerRates.contains(found.rate) ? found.rate : nil
    let verdict: String = found.isAllowed ? "allowed" : "refused"
    let fields: [Field] = [
      Field("Agent", agent.description), Field("Skill", skill), Field("Call", verdict),
      Field("Because", found.rule),
      Field("Rate", rate.map { "\(rateText($0)) a second" } ?? "no limit", wide: rate == nil),
    ]
    let json: JsonValue = .object([
      ("agent", .string(agent.description)), ("skill", .string(skill)),
      ("allowed", .bool(found.isAllowed)),
      ("rule", .string(found.rule)), ("rate", PolicyView.json(rate: rate)),
      ("notes", .strings(found.notes)),
    ])
    call.renderer.show(.record(fields, json, name: verdict, notes: found.notes.map { Note($0) }))
  }
}
