package import AgentBase
import Base
package import Credentials

/// The tenant roots that an agent trusts, and the fingerprints that it distrusts. Tenants are named as the agent's program names
/// them: `tenant`, or `tenant@cluster`.
///
/// The partners in the agent's own policy take precedence over its configuration (the credential and the settings), and that over
/// the directory, so replicas agree. Copies of this value share their policies.
package struct TrustedRoots: Sendable {
  package enum Verdict: Equatable {
    case verified
    /// No root is trusted for the tenant, so the certificate proves nothing.
    case unknownTenant
    /// The text completes "... is not verified: ".
    case refused(String)
    /// A policy revokes the certificate, whatever else verifies its holder.
    case revoked(String)
  }

  let policies: KnownPolicies
  /// The tenant and the root of the agent's credential.
  let own: KnownPolicies.Signer?
  let warn: @Sendable (String) -> Void
  private let store: any HostStore
  private let current: CurrentCredential?
  private let ofSettings: (roots: [String: String], distrusted: Set<String>)

  private var configured: [String: String] {
    guard let credential = current?.value else { return ofSettings.roots }
    var roots: [String: String] = credential.terms.trustedRoots
    for (tenant, root) in ofSettings.roots { roots[tenant] = root }
    roots[credential.certificate.tenant] = credential.certificate.rootFingerprint
    return roots
  }

  private var distrusted: Set<String> {
    ofSettings.distrusted.union(current?.value.terms.distrusted ?? [])
  }

  /// `settings`: cleaned.
  package init(_ settings: CallSettings, _ store: any HostStore) {
    self.store = store
    own = settings.credential.map { KnownPolicies.Signer(of: $0.certificate) }
    warn = { settings.warn($0) }
    policies = KnownPolicies(store, warn: warn)
    current = settings.current
    ofSettings = (settings.trustedRoots, Set(settings.distrusted))
  }

  /// Returns the fingerprint of one of a tenant's roots. A distrusted root stays the tenant's, as does that of a former partner:
  /// otherwise its skills would fall back to trust on first use.
  package func root(of tenant: String) throws(AgentError) -> String? {
    if let root = try all(of: tenant).first { return root }
    return try store.text(in: "/former partner/" + tenant)
  }

  func markAsFormerPartner(_ tenant: String, root: String?) throws(AgentError) {
    try store.set("/former partner/" + tenant, to: root)
  }

  /// Returns the roots that verify a tenant's certificates, unless they are distrusted.
  func all(of tenant: String) throws(AgentError) -> [String] {
    if let listed = partnerRoots(of: tenant) { return listed }
    return try givenRoot(of: tenant).map { [$0] } ?? []
  }

  /// Returns the root that the configuration or the program has given.
  func givenRoot(of tenant: String) throws(AgentError) -> String? {
    if let root = configured[tenant] { return root }
    return try store.text(in: "/root/" + tenant)
  }

  /// The tenants that have a root which is not distrusted, in order.
  func tenants() throws(AgentError) -> [String] {
    var tenants: [String] = []
    let given: Set<String> = Set(try store.rows(under: "/root/")).union(configured.keys)
    for tenant in given.union((ownPolicy?.terms.partners ?? [:]).keys).sorted() {
      if try !all(of: tenant).allSatisfy(isDistrusted) { tenants.append(tenant) }
    }
    return tenants
  }

  /// The trusted roots and the distrusted fingerprints, as lines in a fixed order.
  func rules() throws(AgentError) -> [String] {
    var rules = distrusted.union(try store.rows(under: "/distrusted/")).map { "distrust \($0)" }
    for tenant in try tenants() { rules += try all(of: tenant).map { "root \($0) \(tenant)" } }
    return rules.sorted()
  }

  /// A directory that cannot be read distrusts everything.
  package func isDistrusted(_ fingerprint: String) -> Bool {
    if distrusted.contains(fingerprint) { return true }
    do { return try store.text(in: "/distrusted/" + fingerprint) != nil } catch { return true }
  }

  /// Judges a certificate as one of `tenant`; `unixSeconds` nil: whatever its expiry. The caller checks the name or the skill.
  /// `name`: the name under which the certificate is used; nil: its own name or pattern.
  package func judge(
    _ certificate: AgentCertificate, of tenant: String, name: String? = nil, at unixSeconds: Int64?
  )
    -> Verdict
  {
    guard certificate.tenant == QualifiedName(tenant)?.name ?? tenant else {
      return .refused("its credential belongs to the tenant \(certificate.tenant), not \(tenant)")
    }
    if let found = [certificate.rootFingerprint, certificate.fingerprint].first(where: isDistrusted)
    {
      return .refused("the fingerprint \(found) is distrusted")
    }
    if setsFloor(certificate, of: tenant) { policies.raiseFloor(to: certificate) }
    if let reason = revocation(of: certificate, in: tenant, name: name) { return .revoked(reason) }
    if let unixSeconds, unixSeconds > certificate.expiresUnix + CredentialLimits.clockSkewSeconds {
      return .refused("its credential has expired")
    }
    do throws(AgentError) {
      let roots: [String] = try all(of: tenant)
      if roots.contains(certificate.rootFingerprint) { return .verified }
      guard try root(of: tenant) != nil else { return .unknownTenant }
      if roots.isEmpty { return .refused("the policy no longer names \(tenant) as a partner") }
      let trusted: String = roots.joined(separator: " or ")
      return .refused(
        "its credential is from the root \(certificate.rootFingerprint), but the root of \(tenant) is \(trusted)"
      )
    } catch {
      return .refused(error.text)
    }
  }

  /// - Throws: `conflict` if the configuration says otherwise.
  package func trust(tenant: String, root fingerprint: String) throws(AgentError) {
    if let other = configured[tenant], other != fingerprint {
      throw AgentError(
        .runtime, "conflict", "the agent is configured with the root \(other) for \(tenant)",
        remedy: "change the credential or POSTHOUSE_TRUSTED_ROOTS")
    }
    try endDistrust(of: fingerprint)
    let former: String? = try givenRoot(of: tenant)
    try store.set("/root/" + tenant, to: fingerprint)
    warnOfReplacing(former, by: fingerprint, for: "the root of \(tenant)")
    warnOfGivenRoot(of: tenant)
  }

  /// A new fingerprint replaces the former one, which may have leaked. A program that has meant to trust both has to hear of it.
  func warnOfReplacing(
    _ former: String?, by fingerprint: String, for subject: String, advice: String = ""
  ) {
    guard let former, former != fingerprint else { return }
    warn(
      "the fingerprint \(fingerprint) replaces \(former) for \(subject), so the former is no longer trusted\(advice)"
    )
  }

  package func distrust(_ fingerprint: String) throws(AgentError) {
    try store.set("/distrusted/" + fingerprint, to: "1")
  }

  /// - Throws: `conflict` if the configuration distrusts the fingerprint.
  package func endDistrust(of fingerprint: String) throws(AgentError) {
    if distrusted.contains(fingerprint) {
      throw AgentError(
        .runtime, "conflict", "the agent is configured to distrust \(fingerprint)",
        remedy: "change the credential or POSTHOUSE_DISTRUSTED")
    }
    if isDistrusted(fingerprint) { try store.set("/distrusted/" + fingerprint, to: nil) }
  }
}
