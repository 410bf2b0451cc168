internal import Base
internal import Credentials
internal import Json
internal import Settings

enum RootCreate: Command {
  static let form = CommandForm(
    "root create", "Create a tenant's root key. It signs credentials. No node is contacted.",
    arguments: [CommandArgument("TENANT")],
    options: [
      CommandOption(
        "--out", value: "FILE", "The new file, or - for standard output. Default: TENANT.root.")
    ],
    examples: ["posthouse root create acme"])

  static func run(_ call: Call) throws(Fault) {
    try SecretInput.refuseSecrets(in: call.parsed)
    let root = try checked { () throws(CredentialError) in try TenantRoot(tenant: call.word(0)) }
    let path = call.parsed.value("--out") ?? "\(root.tenant).root"
    if path == "-" {
      call.renderer.note("Fingerprint: \(root.fingerprint)")
      let once = OnceShown("root", root.text, isName: true)
      return try call.show(.text(root.text, member: "root"), once: once) { "it was discarded" }
    }
    let output = try SecretOutput(path)
    if output.hasContent { throw Fault(.conflict, "\(path) exists, and is not overwritten") }
    try output.write(root.text)
    let notes = [
      Note("Keep this file secret and back it up: no node has a copy."),
      Note(
        "Keep it out of repositories and images: move it, or list it in .gitignore and .dockerignore."
      ),
      Note("Next: posthouse credential create AGENT --root \(Shown.shellWord(path)) --serve SKILL"),
    ]
    call.renderer.show(RootShow.view(root, path: path, notes: notes))
  }
}

enum RootShow: Command {
  static let form = CommandForm(
    "root show",
    "Show a root's tenant and fingerprint. Other tenants trust the root by that fingerprint.",
    arguments: [CommandArgument("FILE")], examples: ["posthouse root show acme.root -o name"])

  static func run(_ call: Call) throws(Fault) {
    try SecretInput.refuseSecrets(in: call.parsed)
    call.renderer.show(view(try SecretInput.root(call.word(0)), path: call.word(0), notes: []))
  }

  static func view(_ root: TenantRoot, path: String, notes: [Note]) -> View {
    .record(
      [Field("Tenant", root.tenant), Field("Fingerprint", root.fingerprint), Field("File", path)],
      .object([
        ("tenant", .string(root.tenant)), ("fingerprint", .string(root.fingerprint)),
        ("file", .string(path)),
      ]), name: root.fingerprint, notes: notes)
  }
}
