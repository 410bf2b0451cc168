internal import Base
internal import Credentials
internal import Settings

enum CredentialCreate: Command {
  static let form = CommandForm(
    "credential create",
    """
    Create an agent's credential. It is one secret line with all that the agent
    needs.

    Without --url, the credential gets the addresses of the setting public.edges,
    which outlast the nodes, or else nodes of every region. The command chooses no
    address without TLS, except loopback. A credential lasts 10 years at most.

    The new API key is bound to AGENT, and cannot create keys. If AGENT ends in *,
    the key is not bound, and --publish and --read are refused. The key of
    --tenant-key-file requires the scopes keys, channels, invites and tokens.

    With --token-file, the issuer's rule must give the workload the name AGENT. A
    key or a token that you supply keeps its own rights when it is used alone.
    Without a node, the command uses this machine's copy of the policy, which
    `posthouse policy show --root FILE` updates.

    Any input file can be a pipe, or - for standard input. --out creates its file
    with mode 0600.
    """,
    arguments: [CommandArgument("AGENT")], options: CredentialOptions.common,
    examples: [
      "posthouse credential create translator --root acme.root --serve translate --out translator.cred",
      "posthouse credential create tourist --root acme.root --url https://relay.example.org --tenant-key-file acme.key",
      "posthouse credential create 'job-*' --root acme.root --token-file /var/run/posthouse/token",
    ])

  static func run(_ call: Call) throws(Fault) {
    try CredentialWriter(call).write(CredentialTerms(agent: call.word(0)), replacing: nil)
  }
}

enum CredentialRenew: Command {
  static let form = CommandForm(
    "credential renew",
    """
    Reissue a credential with a new expiry. Its shared secrets stay the same.

    The credential keeps whatever no option changes, and may have expired. --out
    replaces FILE atomically, and refuses to overwrite any other file. If no node
    can be reached, the relay learns of the renewal when the agent signs in.

    A running agent adopts the renewed file. It signs in with a new API key, and
    connects again if the URL or the CAs have changed. A removed skill loses its
    running calls to other workers. To replace a CA, first renew with both the old
    and the new one.
    """,
    arguments: [CommandArgument("FILE")],
    options: CredentialOptions.common + CredentialOptions.changes,
    examples: ["posthouse credential renew translator.cred --root acme.root --out translator.cred"])

  static func run(_ call: Call) throws(Fault) {
    let writer = try CredentialWriter(call)
    let old = try writer.read(call.word(0))
    try writer.write(old.terms, replacing: old)
  }
}

enum CredentialRotate: Command {
  static let form = CommandForm(
    "credential rotate",
    "Reissue a credential with new secrets. They are those of the next generation.",
    arguments: [CommandArgument("FILE")],
    options: CredentialOptions.common + CredentialOptions.changes + [
      CommandOption("--skill", value: "SKILL", "Replace only this skill's secret.", repeats: true)
    ],
    examples: [
      "posthouse credential rotate translator.cred --root acme.root --new-key --out translator.cred"
    ])

  static func run(_ call: Call) throws(Fault) {
    let writer = try CredentialWriter(call)
    let old = try writer.read(call.word(0))
    var terms = old.terms
    let skills: [String] = call.parsed.values("--skill").map {
      String($0.trimmingPrefix(old.certificate.tenant + "/"))
    }
    try checked { () throws(CredentialError) in
      if skills.isEmpty { try terms.rotate() }
      for skill in skills { try terms.rotate(skill: skill) }
    }
    try writer.write(terms, replacing: old)
  }
}

enum CredentialShow: Command {
  static let form = CommandForm(
    "credential show",
    """
    Show a credential without its secrets. Default: that of the environment, or of
    `posthouse dev`.

    With -o json, the field `state` is valid, expiring or expired.
    """,
    arguments: [CommandArgument("FILE", required: false)],
    examples: ["posthouse credential show translator.cred -o json"])

  static func run(_ call: Call) throws(Fault) {
    try SecretInput.refuseSecrets(in: call.parsed)
    let credential =
      call.parsed.arguments.isEmpty
      ? try find(in: call.environment) : try SecretInput.credential(call.word(0))
    call.renderer.show(CredentialView(credential).record())
  }

  private static func find(in environment: [String: String]) throws(Fault) -> AgentCredential {
    let line = environment["POSTHOUSE_CREDENTIAL"] ?? ""
    let path = environment["POSTHOUSE_CREDENTIAL_FILE"] ?? ""
    guard line.isEmpty || path.isEmpty else {
      throw Fault(.usage, "POSTHOUSE_CREDENTIAL and POSTHOUSE_CREDENTIAL_FILE are both set")
    }
    if SecretText.kind(of: path) != nil {
      throw Fault(.usage, "POSTHOUSE_CREDENTIAL_FILE holds a secret, not a path")
    }
    if line.contains("/") {
      throw Fault(.usage, "POSTHOUSE_CREDENTIAL holds a path: use POSTHOUSE_CREDENTIAL_FILE")
    }
    if !path.isEmpty { return try SecretInput.credential(path) }
    if !line.isEmpty {
      return try checked("POSTHOUSE_CREDENTIAL") { () throws(CredentialError) in
        try AgentCredential(parsing: line)
      }
    }
    guard let dev = DevDirectory(environment), CertificateFiles.exists(dev.credential) else {
      throw Fault(.usage, "name a FILE, or set POSTHOUSE_CREDENTIAL or POSTHOUSE_CREDENTIAL_FILE")
    }
    return try SecretInput.credential(dev.credential)
  }
}
