internal import Base
internal import Credentials
internal import Json

/// How a credential looks in every command. Only `secretLine` has a secret in it.
struct CredentialView {
  private let credential: AgentCredential

  init(_ credential: AgentCredential) { self.credential = credential }

  private var certificate: AgentCertificate { credential.certificate }
  private var terms: CredentialTerms { credential.terms }
  var expiry: String { Shown.time(certificate.expiresUnix * 1_000_000_000) }

  /// Unix nanoseconds; 0: the credential has no CA.
  private var caExpiry: Int64 { ((try? RelaySite(terms))?.caExpiresUnix ?? 0) * 1_000_000_000 }

  private enum State: String { case valid, expiring, expired }

  private var state: State {
    let now = unixNow()
    if now >= certificate.expiresUnix { return .expired }
    return certificate.expiresSoon(at: now) ? .expiring : .valid
  }

  /// Returns the public facts. `file`: where the credential has just been written.
  func record(file: String? = nil) -> View {
    var members = members
    var notes: [Note] = []
    if let file {
      members.append(("file", .string(file)))
      notes.append(Note("Give the agent POSTHOUSE_CREDENTIAL_FILE=\(Shown.shellWord(file))"))
    } else if state != .valid {
      notes.append(Note("Next: posthouse credential renew FILE --root FILE", .bad))
    }
    return .record(fields, .object(members), name: certificate.fingerprint, notes: notes)
  }

  /// Returns the credential itself; in JSON it stands beside the public facts.
  func secretLine(_ form: OutputForm) -> View {
    guard form == .json || form == .jsonl else {
      return .text(credential.text, member: "credential")
    }
    return .record([], .object([("credential", .string(credential.text))] + members), name: "")
  }

  private var fields: [Field] {
    let key = terms.apiKey.map { "API key \(keyID(of: $0) ?? "of an unknown form")" }
    let earlier =
      terms.generations.count > 1 ? " (accepts from \(terms.generations.lowerBound))" : ""
    let imported = terms.isVerifiedOnly ? "yes, verified callers only" : "yes, any caller"
    let bySkill: [String] = terms.acceptedBySkill.inOrder.map {
      "\($0.key) accepts \($0.value.lowerBound) to \($0.value.upperBound)"
    }
    let hasImport = terms.importedSecret != nil
    return [
      Field("Tenant", certificate.tenant), Field("Agent", terms.agent),
      Field("Serves", Shown.list(terms.skills)),
      Field("Fingerprint", certificate.fingerprint), Field("Root", certificate.rootFingerprint),
      Field("Generation", "\(certificate.generation)\(earlier)"),
      Field("By skill", Shown.list(bySkill), wide: bySkill.isEmpty),
      Field("Policy serial", "\(certificate.policySerial)", wide: true),
      Field("Issued", Shown.time(certificate.issuedUnix * 1_000_000_000), wide: true),
      Field("Expires", "\(expiry) (\(state.rawValue))"),
      Field("URL", terms.url ?? "-"),
      Field(
        "CA", terms.authorityPem == nil ? "-" : "included, expires \(Shown.time(caExpiry))",
        wide: terms.authorityPem == nil),
      Field("Sign-in", key ?? terms.tokenFile.map { "token in \($0)" } ?? "-"),
      Field("Imported secret", hasImport ? imported : "no", wide: !hasImport),
      Field("Trusts", Shown.pairs(terms.trustedRoots), wide: terms.trustedRoots.isEmpty),
      Field("Distrusts", Shown.list(terms.distrusted), wide: terms.distrusted.isEmpty),
    ]
  }

  private var members: [JsonMember] {
    func optional(_ text: String?) -> JsonValue { text.map { .string($0) } ?? .null }
    let trusted = terms.trustedRoots.sorted { $0.key < $1.key }.map {
      JsonMember($0.key, .string($0.value))
    }
    return [
      ("tenant", .string(certificate.tenant)), ("agent", .string(terms.agent)),
      ("skills", .strings(terms.skills)), ("fingerprint", .string(certificate.fingerprint)),
      ("root_fingerprint", .string(certificate.rootFingerprint)),
      ("generation", .count(certificate.generation)),
      ("oldest_generation", .count(terms.generations.lowerBound)),
      ("issued", Shown.timeJson(certificate.issuedUnix * 1_000_000_000)),
      ("expires", Shown.timeJson(certificate.expiresUnix * 1_000_000_000)),
      ("state", .string(state.rawValue)), ("url", optional(terms.url)),
      ("has_ca", .bool(terms.authorityPem != nil)),
      ("ca_expires", Shown.timeJson(caExpiry)),
      ("policy_serial", .unsigned(certificate.policySerial)),
      ("highest_generation", .count(certificate.highestGeneration)),
      ("key_id", optional(terms.apiKey.flatMap(keyID))), ("token_file", optional(terms.tokenFile)),
      ("has_imported_secret", .bool(terms.importedSecret != nil)),
      ("verified_only", .bool(terms.isVerifiedOnly || terms.importedSecret == nil)),
      ("trusted_roots", .object(trusted)), ("distrusted", .strings(terms.distrusted)),
    ]
  }
}
