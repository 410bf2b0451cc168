package import AgentBase
import Base
package import Credentials

/// The tenant roots that an agent trusts, and the fingerprints that it distrusts. Tenants are named as the agent's program names
/// them: `tenant`, or `tenant@cluster`.
///
/// Configuration (the credential and the settings) takes precedence over the directory, so replicas agree.
package struct TrustedRoots: Sendable {
  package enum Verdict: Equatable {
    case verified
    /// No root is trusted for the tenant, so the certificate proves nothing.
    case unknownTenant
    /// The text completes "... is not verified: ".
    case refused(String)
  }

  private let store: any HostStore
  private let configured: [String: String]
  private let distrusted: Set<String>

  /// `settings`: cleaned.
  package init(_ settings: CallSettings, _ store: any HostStore) {
    var roots = settings.trustedRoots
    if let credential = settings.credential {
      for (tenant, root) in credential.terms.trustedRoots where roots[tenant] == nil {
        roots[tenant] = root
      }
      roots[credential.certificate.tenant] = credential.certificate.rootFingerprint
    }
    self.store = store
    configured = roots
    distrusted = Set(settings.distrusted + (settings.credential?.terms.distrusted ?? []))
  }

  /// Returns the fingerprint that was given for a tenant's root. A distrusted root stays the tenant's: otherwise its skills would
  /// fall back to trust on first use.
  package func root(of tenant: String) throws(AgentError) -> String? {
    if let root = configured[tenant] { return root }
    return try store.text(in: "/root/" + tenant)
  }

  /// The tenants that have a root which is not distrusted, in order.
  func tenants() throws(AgentError) -> [String] {
    var tenants: [String] = []
    for tenant in Set(try store.rows(under: "/root/")).union(configured.keys).sorted() {
      if let root = try root(of: tenant), !isDistrusted(root) { tenants.append(tenant) }
    }
    return tenants
  }

  /// The trusted roots and the distrusted fingerprints, as lines in a fixed order.
  func rules() throws(AgentError) -> [String] {
    var rules = distrusted.union(try store.rows(under: "/distrusted/")).map { "distrust \($0)" }
    for tenant in try tenants() { rules.append("root \(try root(of: tenant) ?? "") \(tenant)") }
    return rules.sorted()
  }

  /// A directory that cannot be read distrusts everything.
  package func isDistrusted(_ fingerprint: String) -> Bool {
    if distrusted.contains(fingerprint) { return true }
    do { return try store.text(in: "/distrusted/" + fingerprint) != nil } catch { return true }
  }

  /// Judges a certificate as one of `tenant`; `unixSeconds` nil: whatever its expiry. The caller checks the name or the skill.
  package func judge(_ certificate: AgentCertificate, of tenant: String, at unixSeconds: Int64?)
    -> Verdict
  {
    guard certificate.tenant == QualifiedName(tenant)?.name ?? tenant else {
      return .refused("its credential belongs to the tenant \(certificate.tenant), not \(tenant)")
    }
    if let found = [certificate.rootFingerprint, certificate.fingerprint].first(where: isDistrusted)
    {
      return .refused("the fingerprint \(found) is distrusted")
    }
    if let unixSeconds, unixSeconds > certificate.expiresUnix + CredentialLimits.clockSkewSeconds {
      return .refused("its credential has expired")
    }
    do throws(AgentError) {
      guard let trusted = try root(of: tenant) else { return .unknownTenant }
      if trusted == certificate.rootFingerprint { return .verified }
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
    try store.set("/root/" + tenant, to: fingerprint)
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
