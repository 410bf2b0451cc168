internal import AdminMessages
internal import Base
internal import Checks
internal import Json
internal import ManagedTls

/// The last step of `node evict` replaces the CA, and waits for the nodes to replace the signing key. Whatever is unfinished
/// leaves the command's exit code as it is: the output names it, and `posthouse check` warns.
struct SecretReplacement {
  private(set) var notes: [Note] = []
  private(set) var members: [JsonMember] = []

  init(_ call: Call, _ watch: inout RosterWatch) throws(Fault) {
    let caProblem: String? = Self.replaceCA(call, &watch)
    let keyProblem: String? = try Self.awaitSigningKey(call, &watch)
    members = [
      JsonMember("signing_key_problem", keyProblem.map { .string($0) } ?? .null),
      JsonMember("ca_problem", caProblem.map { .string($0) } ?? .null),
    ]
    notes = [
      keyProblem.map { Note("The signing key is not replaced yet: \($0).", .bad) }
        ?? Note("The signing key is replaced.", .good),
      caProblem.map { Note("The evicted node still has the CA's key: \($0)", .bad) }
        ?? Note("The CA is replaced.", .good),
    ]
    addOlderTokens(call)
    guard caProblem == nil else { return }
    let holders = FormerCAHolders.report(call, by: watch.roster, problemKey: "old_ca_problem")
    notes += holders.notes + [TlsReplaceCA.backupAdvice]
    members += holders.members
  }

  /// Names the valid admin tokens whose entries lack the node that has made them.
  private mutating func addOlderTokens(_ call: Call) {
    let list: AdminListAdminTokensResponse? = try? call.link().call(
      AdminService.listAdminTokens, AdminListAdminTokensRequest(), timeout: try call.timeout())
    let ids: [String]? = list?.tokens.filter { $0.nodeID.isEmpty && $0.revokedUnixNs == 0 }
      .map(\.id)
    members.append(JsonMember("older_admin_tokens", ids.map { .strings($0) } ?? .null))
    if ids?.isEmpty == true { return }
    let text: String =
      "Admin tokens from before version 0.5.0 stay valid even if the evicted node has made them. Replace these: "
      + (ids.map { Shown.list($0) } ?? "see posthouse admin ls")
    notes.append(Note(text, .bad))
  }

  /// Returns why the CA is still exposed.
  private static func replaceCA(_ call: Call, _ watch: inout RosterWatch) -> String? {
    guard watch.roster.exposed || watch.roster.replacing else { return nil }
    // Each replacement adds a bridge. The last one is left to the operator, so that a series of evictions locks nobody out.
    if watch.roster.exposed, watch.roster.generation >= KeyRoster.maximumBridges,
      (try? FormerCAHolders(call, by: watch.roster))?.isEmpty != true
    {
      return
        "further CAs could lock out the credentials and peers of posthouse tls replace-ca --status. "
        + "Renew those, and then run: posthouse tls replace-ca"
    }
    do throws(Fault) {
      try TlsReplaceCA.replace(call, &watch)
      return nil
    } catch {
      return "\(error)"
    }
  }

  /// Returns why a node may still accept the exposed key.
  private static func awaitSigningKey(_ call: Call, _ watch: inout RosterWatch) throws(Fault)
    -> String?
  {
    guard watch.roster.replacesSigningKey else {
      return
        "that requires version 0.5.0 on every node. Until then, run posthouse signing-key rotate --yes twice"
    }
    while true {
      let answer: AdminGetReportsResponse? = try? call.link().call(
        AdminService.getReports, AdminGetReportsRequest(), timeout: try call.timeout())
      let admitted: Set<String> = Set(
        watch.roster.keys.filter { $0.status == "admitted" }.map(\.nodeID))
      let exposed: [String] = (answer?.reports ?? []).filter { report in
        report.troubles.contains { $0.check == CheckName.signingKey.rawValue }
      }.map(\.name)
      let silent: [String] = (answer?.missing ?? []).filter { admitted.contains($0.nodeID) }
        .map(\.name)
      if answer != nil, exposed.isEmpty, silent.isEmpty { return nil }
      let names: String =
        answer == nil ? "the nodes" : (exposed + silent).sorted().joined(separator: ", ")
      guard try watch.wait("waiting for the new signing key on \(names)") else {
        return "\(names) did not confirm the new key"
      }
    }
  }
}
