internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum SigningKeyRotate: Command {
  static let form = CommandForm(
    "signing-key rotate",
    "Sign JWTs with a new key on all nodes. Tokens of the replaced key stay valid. Tokens of the key before it become "
      + "invalid: if any of those has not expired, --yes is required.",
    options: [Call.yes], examples: ["posthouse signing-key rotate"])

  static func run(_ call: Call) throws(Fault) {
    // A new key waits until every node has it.
    let made: AdminRotateSigningKeyResponse = try call.link().call(
      AdminService.rotateSigningKey,
      AdminRotateSigningKeyRequest(spareLiveTokens: !call.parsed.has("--yes")),
      timeout: try call.timeout())
    call.renderer.show(
      .record(
        [Field("Key", made.kid)], .object([JsonMember("kid", .string(made.kid))]), name: made.kid))
  }
}
