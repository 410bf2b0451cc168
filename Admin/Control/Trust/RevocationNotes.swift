internal import AdminMessages
internal import Base
internal import Json
internal import TrustMessages

// A revoking command writes these notes to standard error. They change neither its output nor its exit code.
extension Call {
  /// Names the nodes and peers that have not confirmed the revocations of a tenant or `@cluster`.
  func reportSpread(of account: String) {
    do throws(Fault) {
      let spread: TrustSpread = try ask(AdminService.awaitRevocations, TrustFilter(name: account))
      if !spread.unconfirmed.isEmpty {
        remark(
          "Not confirmed by \(spread.unconfirmed.joined(separator: ", ")): streams and stored jobs may go on there "
            + "until the revocation arrives.", [("unconfirmed", .strings(spread.unconfirmed))])
      }
    } catch {
      let isOlder: Bool = error.code == .unimplemented || error.code == .badRequest
      let why: String = isOlder ? "a node runs an older version" : "\(error)"
      remark("Cannot tell which nodes have confirmed the revocation: \(why).")
    }
  }

  /// The same for the tenant that grants a channel.
  func reportSpread(ofChannel name: String) {
    let tenant = String(name.prefix { $0 != "/" })
    if isOrgName(tenant) { reportSpread(of: tenant) }
  }

  func reportUnchanged(_ why: String) {
    remark("Nothing was revoked: \(why).", [("changed", .bool(false))])
  }

  /// With `-o json` or `jsonl`, the note is an object of one line.
  func remark(_ text: String, _ members: [JsonMember] = []) {
    guard [.json, .jsonl].contains(renderer.form) else { return renderer.note(text) }
    renderer.note(JsonValue.object([("note", .string(Printable.text(text)))] + members).compact)
  }
}
