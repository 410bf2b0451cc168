internal import Base
internal import Json
internal import Rights
internal import Settings

/// A policy as `policy show` prints it.
struct PolicyView {
  let policy: TenantPolicy

  private var terms: PolicyTerms { policy.terms }
  private var partners: [(key: String, value: [String])] {
    terms.partners.sorted { $0.key < $1.key }
  }

  private var skills: [NamePattern] {
    Set(terms.callers.keys).union(terms.generations.keys).sorted { $0.description < $1.description }
  }

  /// The text that `policy apply` reads back.
  var toml: String {
    var lines: [String] = [
      "# Serial \(policy.serial), signed at \(timeText(policy.signedUnix)) by the root \(policy.rootFingerprint).",
      "tenant = \(quoted(policy.tenant))",
    ]
    // The output for a policy of version 0.4.0 stays one that 0.4.0 reads.
    if !policy.ancestors.isEmpty { lines.append("follows = \"\(policy.name)\"") }
    if terms.requiresCertificates { lines.append("require_certificates = true") }
    if !terms.revoked.isEmpty {
      let entries: [String] = terms.revoked.map { entry in
        let time: String =
          entry.issuedAtUnix.map { ", issued_at = \(timeText($0))" }
          ?? entry.issuedBeforeUnix.map { ", issued_before = \(timeText($0))" } ?? ""
        return "  {agent = \(quoted(text(entry.agent)))\(time)},"
      }
      lines += ["revoked = ["] + entries + ["]"]
    }
    if !partners.isEmpty { lines += ["", "[partners]"] }
    for (tenant, roots) in partners {
      lines.append("\(key(tenant)) = [\(roots.map(quoted).joined(separator: ", "))]")
    }
    for skill in skills {
      lines += ["", "[skills.\(key(skill.description))]"]
      if let callers = terms.callers[skill] {
        let entries: [String] = callers.map { rule in
          "  {who = \(quoted(text(rule.who)))\(rule.rate.map { ", rate = \(rateText($0))" } ?? "")},"
        }
        lines += ["callers = ["] + entries + ["]"]
      }
      guard let entry = terms.generations[skill] else { continue }
      lines.append("generation = \(entry.active)")
      if let next = entry.next { lines.append("next_generation = \(next)") }
    }
    return lines.joined(separator: "\n")
  }

  var json: JsonValue {
    let revoked: [JsonValue] = terms.revoked.map { entry in
      .object(
        [
          ("agent", .string(text(entry.agent))),
          ("issued_before", entry.issuedBeforeUnix.map { .string(timeText($0)) } ?? .null),
        ] + (entry.issuedAtUnix.map { [("issued_at", .string(timeText($0)))] } ?? []))
    }
    return .object([
      ("tenant", .string(policy.tenant)), ("serial", .unsigned(policy.serial)),
      ("signed", .string(timeText(policy.signedUnix))),
      ("root_fingerprint", .string(policy.rootFingerprint)),
      ("require_certificates", .bool(terms.requiresCertificates)), ("revoked", .array(revoked)),
      ("partners", .object(partners.map { JsonMember($0.key, .strings($0.value)) })),
      ("skills", .object(skills.map { JsonMember($0.description, json(of: $0)) })),
    ])
  }

  private func json(of skill: NamePattern) -> JsonValue {
    let callers: [JsonValue]? = terms.callers[skill]?.map { rule in
      .object([("who", .string(text(rule.who))), ("rate", Self.json(rate: rule.rate))])
    }
    let entry: PolicyTerms.Generation = terms.generations[skill] ?? PolicyTerms.Generation()
    return .object([
      ("callers", callers.map { .array($0) } ?? .null), ("generation", .count(entry.active)),
      ("next_generation", entry.next.map { .count($0) } ?? .null),
    ])
  }

  static func json(rate: Double?) -> JsonValue {
    rate.flatMap { JsonValue(parsing: Array(rateText($0).utf8)) } ?? .null
  }

  /// Returns the short form of a name, unless that could be taken for a tenant.
  private func text(_ agent: AgentPattern) -> String {
    let short: String = agent.text(owner: policy.tenant)
    return (try? AgentPattern(typed: short, owner: policy.tenant, terms)) == nil
      ? agent.description : short
  }

  private func key(_ text: String) -> String { TomlNode.isBare(text) ? text : quoted(text) }

  /// Escapes all but ASCII, because names are compared as bytes and an editor may normalise the file.
  private func quoted(_ text: String) -> String {
    let parts: [String] = text.unicodeScalars.map { scalar in
      if scalar == "\"" || scalar == "\\" { return "\\\(scalar)" }
      return scalar.isASCII ? "\(scalar)" : "\\U" + Text.hex(bigEndianBytes(scalar.value))
    }
    return "\"\(parts.joined())\""
  }
}
