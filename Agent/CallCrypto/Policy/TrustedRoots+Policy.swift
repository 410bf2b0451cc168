package import AgentBase
import Base
package import Credentials

/// The policies of the trusted roots (docs/specification/policy.md).
extension TrustedRoots {
  package enum PolicyReceipt: Equatable {
    case accepted
    /// The agent has this policy already, or has no use for it.
    case ignored
    /// The agent's own tenant has a newer policy than the one shown, or a rival of it.
    case outdated
    /// The policy is accepted, but lacks something of the agent's earlier one, which has become its rival.
    case forked
    /// The policy is a newer one of the agent's own tenant, but lacks its rules.
    case incomplete
    /// The agent trusts another root for the policy's tenant.
    case foreign
  }

  /// The complete policy of the credential's tenant.
  package var ownPolicy: TenantPolicy? {
    guard let own, let policy = policies.entry(ofTrusted: own).policy, policy.isComplete else {
      return nil
    }
    return policy
  }

  /// Returns the accepted policy. Among those of a partner's several roots, that is the last one signed.
  package func policy(of tenant: String) -> TenantPolicy? {
    acceptedPolicies(of: tenant).max { $0.signedUnix < $1.signedUnix }
  }

  private func acceptedPolicies(of tenant: String) -> [TenantPolicy] {
    ((try? all(of: tenant)) ?? []).compactMap { root in
      let signer = KnownPolicies.Signer(tenant: tenant, root: root)
      return policies.entry(ofTrusted: signer).policy.flatMap { isDistrusted(root) ? nil : $0 }
    }
  }

  /// Takes a policy that the relay shows for `tenant`.
  package func receive(_ policy: TenantPolicy, of tenant: String) -> PolicyReceipt {
    let signer = KnownPolicies.Signer(of: policy)
    if isDistrusted(signer.root) { return .foreign }
    if signer == own { return receiveOwn(policy) }
    let trusted: [String] = (try? all(of: tenant)) ?? []
    let isTrusted: Bool = trusted.contains {
      KnownPolicies.Signer(tenant: tenant, root: $0) == signer
    }
    if isTrusted { _ = policies.entry(ofTrusted: signer) }
    if policies.add(policy) { return .accepted }
    return isTrusted || trusted.isEmpty ? .ignored : .foreign
  }

  private func receiveOwn(_ policy: TenantPolicy) -> PolicyReceipt {
    let held: TenantPolicy? = ownPolicy
    let next: TenantPolicy = held?.joined(with: policy) ?? policy
    if next == held {
      let isSame: Bool = policy.encoded == (policy.isComplete ? next.encoded : next.encodedHead)
      return isSame ? .ignored : .outdated
    }
    guard next.isComplete else { return .incomplete }
    let before: [String: [String]] = held?.terms.partners ?? [:]
    // The marks come first, so that no crash leaves a removed partner to trust on first use.
    for (tenant, roots) in before where next.terms.partners[tenant] == nil {
      do throws(AgentError) {
        try markAsFormerPartner(tenant, root: roots.first)
      } catch {
        warn("cannot persist that \(tenant) is no longer a partner: \(error.text)")
      }
    }
    guard policies.add(policy) else { return .ignored }
    for tenant in Set(before.keys).union(next.terms.partners.keys).sorted()
    where before[tenant] != next.terms.partners[tenant] {
      warnOfGivenRoot(of: tenant, wasPartner: true)
    }
    return next == policy ? .accepted : .forked
  }

  /// Warns if the policy and the agent's configuration disagree about a tenant's root.
  func warnOfGivenRoot(of tenant: String, wasPartner: Bool = false) {
    guard let given = try? givenRoot(of: tenant) else { return }
    let listed: [String]? = partnerRoots(of: tenant)
    if listed?.contains(given) == false {
      warn("the root \(given) is not trusted for \(tenant), because the policy names other roots")
    } else if listed == nil, wasPartner {
      warn(
        "the policy no longer names \(tenant) as a partner, but this agent's own settings still trust the root \(given)"
      )
    }
  }

  /// Returns nil unless the agent's own policy names the tenant as a partner.
  func partnerRoots(of tenant: String) -> [String]? {
    tenant == own?.tenant ? nil : ownPolicy?.terms.partners[tenant]
  }

  /// Returns the sentence by which the agent's own policy, or that of `tenant`, revokes a certificate.
  /// `name` nil: the certificate's own name or pattern.
  func revocation(of certificate: AgentCertificate, in tenant: String, name: String? = nil)
    -> String?
  {
    let party = Party(certificate, tenant: tenant, name: name)
    for policy in acceptedPolicies(of: tenant) {
      if let entry = policy.revocation(ofAgent: party.name, issuedUnix: party.issuedUnix) {
        return Ruling.revoked(by: tenant, entry).text(for: party, skill: "")
      }
    }
    guard let policy = ownPolicy, let entry = policy.revocation(of: party) else { return nil }
    return Ruling.revoked(by: policy.tenant, entry).text(for: party, skill: "")
  }

  // MARK: floors

  /// Only the agent's own root and its partners' roots set floors, as workers get no other tenant's policy.
  func setsFloor(_ certificate: AgentCertificate, of tenant: String) -> Bool {
    let signer = KnownPolicies.Signer(of: certificate)
    if signer == own { return true }
    guard signer == KnownPolicies.Signer(tenant: tenant, root: signer.root),
      partnerRoots(of: tenant)?.contains(signer.root) == true
    else { return false }
    // The relay stores one policy for a tenant. After a change of root, the earlier root's policy would never come.
    guard let latest = policy(of: tenant), latest.rootFingerprint != signer.root else {
      return true
    }
    return latest.signedUnix < certificate.issuedUnix
  }

  /// Returns why the agent cannot judge a certificate yet: its policy of that root is below the floor.
  package func missingPolicy(for certificate: AgentCertificate, of tenant: String) -> AgentError? {
    guard setsFloor(certificate, of: tenant) else { return nil }
    policies.raiseFloor(to: certificate)
    let signer = KnownPolicies.Signer(of: certificate)
    let entry: KnownPolicies.Entry = policies.entry(ofTrusted: signer)
    let held: UInt64 = (signer == own ? ownPolicy : entry.policy)?.serial ?? 0
    guard held < max(entry.floor, certificate.policySerial) else { return nil }
    return AgentError(
      .transport, "unavailable",
      "the policy of \(tenant) has at least the serial \(max(entry.floor, certificate.policySerial)), but the relay has shown "
        + (held == 0 ? "none" : "only the serial \(held)"),
      remedy: "the holder of that tenant's root runs `posthouse policy push`")
  }
}
