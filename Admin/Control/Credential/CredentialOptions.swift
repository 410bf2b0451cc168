internal import Base
internal import BaseCrypto
internal import Credentials
internal import Http
internal import Settings
internal import Trust

/// The options of `credential create`, `renew` and `rotate`, and their effect on a credential's terms.
struct CredentialOptions {
  static let common = [
    CommandOption("--root", value: "FILE", "The tenant's root. Required."),
    CommandOption("--out", value: "FILE", "Write the credential here. Default: standard output."),
    CommandOption(
      "--serve", value: "SKILL", "Add a skill that the agent may serve, or a prefix and *.",
      repeats: true),
    CommandOption("--expires", value: "DURATION", "The lifetime. Default: 365d, or as before."),
    CommandOption(
      "--url", value: "URL", "The token API as agents reach it; several with commas."),
    CommandOption("--ca", value: "FILE", "The relay's CA, for this command and for the agent."),
    CommandOption(
      "--tenant-key-file", value: "FILE",
      "Get a new API key at --url with this key of the tenant, not as an operator."),
    CommandOption(
      "--publish", value: "PATTERN",
      "Limit the new API key to calling this TENANT/SKILL, or to publishing in these channels.",
      repeats: true),
    CommandOption(
      "--read", value: "PATTERN", "Limit the new API key to reading here, and to its own skills.",
      repeats: true),
    CommandOption("--api-key-file", value: "FILE", "Include this API key; no node is asked."),
    CommandOption(
      "--token-file", value: "PATH", "The agent signs in with the issuer's token at this path."),
    CommandOption("--no-key", "Include neither an API key nor a token's path."),
    CommandOption(
      "--trust", value: "TENANT=FINGERPRINT", "Trust another tenant's root.", repeats: true),
    CommandOption(
      "--distrust", value: "FINGERPRINT", "Withdraw trust from a root, a credential or a key.",
      repeats: true),
    CommandOption(
      "--import-secret-file", value: "FILE",
      "The skill secret that the agent has used with a plain API key."),
    CommandOption("--verified-only", "Refuse unverified callers under an imported secret, too."),
    CommandOption(
      "--generation", value: "N", "The generation of the secrets; a skill's workers need the same."),
    CommandOption("--drop-earlier", "Stop accepting calls and results of earlier generations."),
  ]

  /// Options that require an existing credential.
  static let changes = [
    CommandOption(
      "--new-key", "Get a new API key with the old one's rights. The old one stays valid."),
    CommandOption("--unserve", value: "SKILL", "Remove a --serve.", repeats: true),
    CommandOption("--untrust", value: "TENANT", "Remove a --trust.", repeats: true),
    CommandOption("--undistrust", value: "FINGERPRINT", "Remove a --distrust.", repeats: true),
    CommandOption("--no-ca", "Remove the CA, so that the agent uses the system's."),
    CommandOption("--offline", "Do not ask a node for the policy, or tell it of the renewal."),
  ]

  let call: Call
  /// Whether the credential has no predecessor.
  let isFirst: Bool

  private var parsed: CommandSyntax.Parsed { call.parsed }
  private var givenKeys: [String] {
    ["--api-key-file", "--token-file", "--no-key"].filter(parsed.has)
  }

  /// Whether a node is to make an API key.
  var makesKey: Bool {
    givenKeys.isEmpty && (isFirst || parsed.has("--new-key") || parsed.has("--tenant-key-file"))
  }

  /// Returns the skills of an option, without the tenant.
  func skills(_ option: String, _ root: TenantRoot) -> [String] {
    parsed.values(option).map { String($0.trimmingPrefix(root.tenant + "/")) }
  }

  func apply(to terms: inout CredentialTerms, root: TenantRoot) throws(Fault) {
    if let seconds = try call.seconds("--expires") { terms.lifeSeconds = seconds }
    try Self.edit(
      &terms.skills, adding: skills("--serve", root), removing: skills("--unserve", root))
    try applyTrust(to: &terms, root: root)
    try applySecrets(to: &terms)
    try applyRelay(to: &terms)
    try applyKey(to: &terms)
  }

  private func applyTrust(to terms: inout CredentialTerms, root: TenantRoot) throws(Fault) {
    for tenant in parsed.values("--untrust") {
      guard terms.trustedRoots.removeValue(forKey: tenant) != nil else {
        throw Fault(.usage, "the credential trusts no root of \(tenant)")
      }
    }
    for (tenant, text) in try call.pairs("--trust") {
      terms.trustedRoots[tenant] = try Self.fingerprint(text)
    }
    try Self.edit(
      &terms.distrusted, adding: try parsed.values("--distrust").map(Self.fingerprint),
      removing: try parsed.values("--undistrust").map(Self.fingerprint))
    if terms.distrusted.contains(root.fingerprint) {
      throw Fault(.usage, "--distrust names the root that signs this credential")
    }
  }

  private func applySecrets(to terms: inout CredentialTerms) throws(Fault) {
    if let path = parsed.value("--import-secret-file") {
      let secret = try SecretInput.skillSecret(path)
      guard terms.importedSecret ?? secret == secret else {
        throw Fault(.conflict, "the credential has another imported secret, which would be lost")
      }
      terms.importedSecret = secret
    }
    if parsed.has("--verified-only") { terms.isVerifiedOnly = true }

    let least = terms.generations.upperBound
    let highest = Int(CredentialLimits.highestGeneration)
    let newest = try call.number("--generation", in: 1...highest) ?? least
    guard newest >= least else { throw Fault(.usage, "--generation must be at least \(least)") }
    let most = UInt32(CredentialLimits.acceptedGenerations)
    var oldest = parsed.has("--drop-earlier") ? newest : terms.generations.lowerBound
    if newest - oldest >= most {
      guard isFirst else {
        throw Fault(
          .usage,
          "a credential accepts at most \(most) generations: renew it with --drop-earlier first")
      }
      oldest = newest - most + 1
    }
    terms.generations = oldest...newest
    if parsed.has("--generation") {
      terms.skillGenerations = terms.skillGenerations.mapValues { max($0, newest) }
    }
  }

  private func applyRelay(to terms: inout CredentialTerms) throws(Fault) {
    if let text = parsed.value("--url") {
      terms.url = try RelayUrl.parse(text).map(RelayUrl.text).joined(separator: ",")
    }
    if parsed.has("--no-ca") {
      terms.authorityPem = nil
    } else if let path = parsed.value("--ca") {
      // Only the certificates: the file may hold a private key too.
      terms.authorityPem = CACertificates.pem(try CertificateFile.certificates(path).map(\.der))
    }
  }

  private func applyKey(to terms: inout CredentialTerms) throws(Fault) {
    let forNewKey = ["--new-key", "--tenant-key-file", "--publish", "--read"].filter(parsed.has)
    if makesKey, parsed.has("--offline") {
      throw Fault(.usage, "a new API key requires a node: omit --offline")
    }
    guard let given = givenKeys.first else {
      if !makesKey, let option = forNewKey.first {
        throw Fault(.usage, "\(option) requires --new-key")
      }
      if makesKey { terms.tokenFile = nil }
      return
    }
    if let other = (givenKeys + forNewKey).dropFirst().first {
      throw Fault(.usage, "\(given) and \(other) exclude each other")
    }
    terms.apiKey = try parsed.value("--api-key-file").map(SecretInput.apiKey)
    terms.tokenFile = parsed.value("--token-file")
    if terms.tokenFile?.hasPrefix("/") == false {
      throw Fault(
        .usage, "--token-file requires the absolute path at which the agent finds its token")
    }
  }

  private static func edit(_ list: inout [String], adding: [String], removing: [String])
    throws(Fault)
  {
    if let absent = removing.first(where: { !list.contains($0) }) {
      throw Fault(.usage, "cannot remove \(absent): the credential does not list it")
    }
    list.removeAll(where: removing.contains)
    for item in adding where !list.contains(item) { list.append(item) }
  }

  static func fingerprint(_ text: String) throws(Fault) -> String {
    guard let fingerprint = Fingerprint.parse(text) else {
      throw Fault(
        .usage,
        "a fingerprint has 64 hexadecimal digits, as `root show` and `credential show` print it")
    }
    return fingerprint
  }
}
