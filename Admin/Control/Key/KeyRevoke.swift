internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum KeyRevoke: Command {
  static let form = CommandForm(
    "key revoke", "Revoke an API key and its open invites. Its streams close within 5 seconds.",
    arguments: [CommandArgument("KEY_ID")], options: [Call.yes],
    examples: ["posthouse key revoke rtslc2zcwwejjkugyqq6q5m56m"])

  static func run(_ call: Call) throws(Fault) {
    let id = call.word(0)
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
}
