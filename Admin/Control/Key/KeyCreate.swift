internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum KeyCreate: Command {
  static let form = CommandForm(
    "key create", "Create an API key, which is shown once. For an agent, use `credential create`.",
    arguments: [CommandArgument("TENANT")],
    options: [
      CommandOption("--label", value: "TEXT", "What it is for."),
      CommandOption(
        "--scope", value: "SCOPE", "Allow this only; may be given again.", repeats: true),
      CommandOption("--ttl", value: "DURATION", "Life of the key. Default: for ever."),
      CommandOption("--agent", value: "NAME", "Bind the key to this agent."),
      CommandOption(
        "--publish", value: "PATTERN",
        "With --agent: a skill that it may call, or channels that it may publish to and change; may be given again.",
        repeats: true),
      CommandOption(
        "--read", value: "PATTERN",
        "With --agent: a skill that it may serve, or channels that it may read and join; may be given again.",
        repeats: true),
    ],
    examples: ["posthouse key create acme --label ci --ttl 30d"])

  static func run(_ call: Call) throws(Fault) {
    let request = AdminCreateKeyRequest(
      tenant: call.word(0), label: call.parsed.value("--label") ?? "",
      scopes: call.parsed.values("--scope"), ttlSeconds: try call.seconds("--ttl") ?? 0)
    let made: AdminCreateKeyResponse = try create(request, call)
    let key = made.key ?? AdminKey()
    let view = View.record(
      [Field("API key", made.apiKey)] + KeyView.fields(key),
      .object([JsonMember("api_key", .string(made.apiKey))] + KeyView.members(key)),
      name: key.keyID, notes: [Note("Keep the key: it is shown this once.")])
    try call.show(view, once: OnceShown("API key", made.apiKey)) { () throws(Fault) in
      let _: AdminKey = try call.link().call(
        AdminService.revokeKey, AdminRevokeKeyRequest(keyID: key.keyID),
        timeout: try call.timeout())
      return "key \(key.keyID) was revoked again"
    }
  }

  private static func create(
    _ request: AdminCreateKeyRequest, _ call: Call
  ) throws(Fault) -> AdminCreateKeyResponse {
    let publish = KeyPattern.stored(of: "--publish", in: call.parsed)
    let read = KeyPattern.stored(of: "--read", in: call.parsed)
    guard let agent = call.parsed.value("--agent") else {
      guard publish.isEmpty, read.isEmpty else {
        throw Fault(.badRequest, "--publish and --read require --agent")
      }
      return try call.link().call(AdminService.createKey, request, timeout: try call.timeout())
    }
    let binding = AdminKeyBinding(agent: agent, publish: publish, read: read)
    return try call.link().call(
      AdminService.createBoundKey, AdminCreateBoundKeyRequest(key: request, binding: binding),
      timeout: try call.timeout())
  }
}
