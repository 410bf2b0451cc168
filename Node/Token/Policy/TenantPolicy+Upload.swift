internal import Base
internal import Rights

// The checks and the consequences of an upload that need only the policy.
extension TenantPolicy {
  /// Throws `conflict` if this policy lacks those parts of an earlier one that version 0.4.0 leaves out when it signs.
  func requireNewerParts(of old: TenantPolicy) throws(Fault) {
    let subjects = Set<PolicyTerms.Revocation.Subject>(terms.revoked.map(\.subject))
    let hasRivals: Bool = old.rivals.allSatisfy { lost in
      branches.contains { $0.name == lost.name || $0.ancestors.contains(lost.name) }
    }
    if hasRivals, old.terms.revoked.allSatisfy({ !$0.isSingle || subjects.contains($0.subject) }) {
      return
    }
    throw Fault(
      .conflict,
      "the policy of \(tenant) has revocations that this command would drop: upgrade `posthouse`")
  }

  func requireNoEarlyRevocation(at now: Now) throws(Fault) {
    let latest: Int64 = now.wall.unixSeconds + RightsLimits.aheadSeconds
    if let early = terms.revoked.first(where: { $0.issuedBeforeUnix ?? 0 > latest }) {
      throw Fault(
        .badRequest,
        "issued_before of \(early.agent) is more than \(RightsLimits.aheadSeconds / 60) minutes ahead of the "
          + "node's clock (\(timeText(now.wall.unixSeconds))): leave it out to revoke future credentials too"
      )
    }
  }

  /// Returns the name under which the policy revokes a key's holder. A single credential takes only its own key along.
  func revokedHolder(of key: KeyRecord, named names: [String], usedWith certified: [Party])
    -> String?
  {
    let leaked: Party? = certified.first {
      key.isOfCredential && $0.root == rootFingerprint && revocation(of: $0)?.isSingle == true
    }
    return leaked?.name
      ?? names.first {
        revocation(ofAgent: $0, issuedUnix: key.created.unixSeconds)?.isSingle == false
      }
  }

  func auditValues(since old: TenantPolicy?) -> [AuditValue] {
    var values: [AuditValue] = [
      .change("serial", old: old.map { "\($0.serial)" }, new: "\(serial)"),
      .list(
        "difference", terms.difference(from: old?.terms ?? PolicyTerms(), owner: tenant)),
    ]
    if old?.rootFingerprint != rootFingerprint {
      values.append(.change("root", old: old?.rootFingerprint, new: rootFingerprint))
    }
    return values
  }
}
