package import AgentBase
internal import AgentProcess
internal import Base
internal import CallCrypto
public import Credentials
internal import RelayAccess

extension AgentSettings {
  /// Settings that take all they can from a credential; the agent finds the relay by itself. Channels require verified members.
  /// - Parameters:
  ///   - identity: the agent's name; nil: the credential's, which must be no pattern.
  ///   - directory: the agent's state; nil: it is in memory, and the agent has no channels.
  public init(credential: AgentCredential, identity: String? = nil, directory: String? = nil) {
    self.init(relays: [], apis: [], identity: identity ?? "", directory: directory ?? "")
    self.credential = credential
    requiresVerified = true
  }

  /// Adds the entries of `TENANT=FINGERPRINT,...` and `FINGERPRINT,...`. A tenant's last entry counts.
  package mutating func addTrust(roots: String?, distrusted more: String?) throws(AgentError) {
    for entry in Self.addresses(roots ?? "") {
      let parts = entry.split(separator: "=").map({ $0.trimmed })
      guard parts.count == 2 else { throw Self.badTrustedRoot }
      trustedRoots[parts[0]] = parts[1]
    }
    distrusted += Self.addresses(more ?? "")
  }

  /// A channel's keys exist only in the agent's state, so an agent in memory would lose the channel when it exits.
  package func requireDirectory() throws(AgentError) {
    guard directory.isEmpty else { return }
    throw AgentError(
      .runtime, "bad_request",
      "channels require a directory, and this agent has its state in memory",
      remedy: "name a lasting directory in POSTHOUSE_DATA_DIR or in the agent's settings")
  }

  /// Set if an address without TLS, as from a leftover variable, has replaced the credential's address with TLS.
  var plaintextWarning: String? {
    func isPlain(_ text: String) -> Bool { (try? ServiceAddress(text))?.isSecure == false }
    guard let url = credential?.terms.url, !Self.addresses(url).contains(where: isPlain),
      let plain = (apis + relays).first(where: isPlain)
    else { return nil }
    return "the agent signs in at \(plain) without TLS, although its credential names \(url) "
      + "(check POSTHOUSE_URL and POSTHOUSE_RELAY)"
  }

  // MARK: steps of `cleaned`

  /// The relay, a log or other agents would see a credential that was passed as another setting.
  func refuseMisplacedCredential() throws(AgentError) {
    let others: KeyValuePairs<String, String?> = [
      "name": identity, "URL": api, "relay": relay, "API key": apiKey, "skill secret": skillSecret,
      "directory": directory, "CA file": authority, "registry": registry, "contact": contact,
      "tenant": issuerToken?.tenant,
    ]
    for (name, value) in others where SecretText.kind(of: value ?? "") != nil {
      throw .unusableCredential(
        "a credential or a tenant root was passed as the agent's \(name)",
        remedy: "pass a credential as `credential`, or in POSTHOUSE_CREDENTIAL")
    }
  }

  mutating func cleanSkillSecret() throws(AgentError) {
    skillSecret = skillSecret?.trimmed
    if let skillSecretFile {
      let saved = try SecretFile.skillSecret.read(skillSecretFile)
      guard skillSecret ?? saved == saved else {
        throw AgentError(
          .runtime, "bad_request", "the skill secret differs from that in the skill secret's file",
          remedy: "set only one of POSTHOUSE_SKILL_SECRET and POSTHOUSE_SKILL_SECRET_FILE")
      }
      skillSecret = saved
      try refuseMisplacedCredential()
    } else if let skillSecret, skillSecretOrigin == .configured,
      PathShape.matches(skillSecret) || ProcessFacts.fileExists(skillSecret)
    {
      throw AgentError(
        .runtime, "bad_request", "the skill secret looks like a file's path",
        remedy:
          "name the file in POSTHOUSE_SKILL_SECRET_FILE; if a skill is already served with this very text, "
          + "save the text in a new file and name that one")
    }
    if skillSecret?.count ?? .max < 32 {
      throw AgentError(
        .runtime, "bad_request", "a skill secret has at least 32 characters",
        remedy: "copy it again")
    }
  }

  /// Fills in the settings that are not given, and checks the others against the certificate.
  mutating func adopt(_ credential: AgentCredential) throws(AgentError) {
    let certificate = credential.certificate
    let terms = credential.terms
    guard ProcessFacts.unixSeconds <= certificate.expiresUnix else { throw credential.expiredError }
    self.credential = credential
    if let earlier = exchange(&adoptedTerms, with: terms) {
      clear(whatDiffers: earlier, from: terms)
    }
    if identity.isEmpty { identity = certificate.agent.name ?? "" }
    guard !identity.isEmpty, certificate.agent.matches(identity) else {
      let found = identity.isEmpty ? "has no name" : "is named \(identity.debugDescription)"
      throw .unusableCredential(
        "the credential is for \(certificate.agent), and the agent \(found)",
        remedy: "give the agent a name that matches, or a credential of its own")
    }
    if apis.isEmpty { api = terms.url ?? Self.localApi }
    if apiKey == nil, issuerToken == nil {
      apiKey = terms.apiKey
      if let file = terms.tokenFile {
        issuerToken = IssuerToken(tenant: certificate.tenant, file: try Self.expanded(file))
        hasAdoptedTokenFile = true
      }
    }
    if let tenant = issuerToken?.tenant.trimmed, tenant != certificate.tenant {
      throw .unusableCredential(
        "the credential belongs to the tenant \(certificate.tenant), and the issuer's token is for \(tenant)",
        remedy: "correct the token's tenant, or unset POSTHOUSE_TENANT")
    }
  }

  /// Clears the settings that an earlier credential has filled in, and that its successor changes.
  private mutating func clear(whatDiffers earlier: CredentialTerms, from terms: CredentialTerms) {
    if apiKey == earlier.apiKey, terms.apiKey != earlier.apiKey { apiKey = nil }
    if hasAdoptedTokenFile { issuerToken = nil }
    guard terms.url != nil, terms.url != earlier.url,
      apis == Self.addresses(earlier.url ?? Self.localApi)
    else { return }
    apis = []
    if location.take() != nil { relays = [] }
  }

  mutating func cleanTrust() throws(AgentError) {
    for (given, pasted) in exchange(&trustedRoots, with: [:]) {
      let tenant = given.trimmed
      guard isTenantName(tenant), let root = Fingerprint.parse(pasted),
        trustedRoots[tenant] ?? root == root
      else { throw Self.badTrustedRoot }
      trustedRoots[tenant] = root
    }
    if let own = credential?.certificate, let root = trustedRoots[own.tenant],
      root != own.rootFingerprint
    {
      throw .unusableCredential(
        "the credential is from the root \(own.rootFingerprint), but the trusted root of \(own.tenant) is \(root)",
        remedy: "remove the agent's own tenant from the trusted roots")
    }
    let fingerprints = distrusted.compactMap(Fingerprint.parse)
    guard fingerprints.count == distrusted.count else {
      throw AgentError(
        .runtime, "bad_request", "a distrusted fingerprint must have 64 hexadecimal digits",
        remedy: "write POSTHOUSE_DISTRUSTED as FINGERPRINT,FINGERPRINT")
    }
    distrusted = fingerprints
    guard (.zero...Self.longestReplayWindow).contains(replayWindow) else {
      throw AgentError(.runtime, "bad_request", "the replay window must be 0 to 7 days")
    }
  }

  private static let badTrustedRoot = AgentError(
    .runtime, "bad_request",
    "a trusted root must be a tenant's name with one fingerprint of 64 hexadecimal digits",
    remedy: "write POSTHOUSE_TRUSTED_ROOTS as TENANT=FINGERPRINT,TENANT=FINGERPRINT")
}
