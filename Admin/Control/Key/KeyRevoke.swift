internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum KeyRevoke: Command {
  static let form = CommandForm(
    "key revoke",
    "Revoke an API key and its open invites. KEY_ID may be the key itself. Its streams close within 5 seconds.",
    arguments: [CommandArgument("KEY_ID")], options: [Call.yes],
    examples: ["posthouse key revoke rtslc2zcwwejjkugyqq6q5m56m"])

  static func run(_ call: Call) throws(Fault) {
    let id = try publicID(call.word(0))
    try call.confirm("Revoking key \(id)", name: id)
    let key: AdminKey = try call.link().call(
      AdminService.revokeKey, AdminRevokeKeyRequest(keyID: id), timeout: try call.timeout())
    call.renderer.show(
      .record(KeyView.fields(key), .object(KeyView.members(key)), name: key.keyID))
    if key.wasRevoked { call.reportUnchanged("key \(key.keyID) was revoked already") }
    call.reportSpread(of: key.tenant)
    guard key.label == KeyRights.label else { return }
    call.remark(
      "This is a credential's key. Its certificate stays valid, and its stored jobs still run. "
        + "To revoke the agent: posthouse policy revoke \(key.binding?.agent ?? "AGENT") --root FILE"
    )
  }

  /// Returns the id of a pasted key. No text that may hold a secret is shown or sent to a node.
  private static func publicID(_ given: String) throws(Fault) -> String {
    // A copy from a mail or a file may have line breaks and quotes.
    let text = given.filter { !$0.isWhitespace && !"\"'`".contains($0) }
    if let id = keyID(of: text) { return id }
    guard given.utf8.count < 32, !text.hasPrefix("sk_") else {
      throw Fault(
        .notFound,
        "no such key: the argument is neither a key's id nor one whole API key (sk_live_...)")
    }
    return given
  }
}
