internal import Base
internal import CredentialMessages
internal import Credentials
internal import TrustMessages

/// The credentials that an agent's name has had, as a new credential of that name has to regard them.
struct NameHolders {
  /// The certificates of this root and name that the policy does not revoke, and those that it does.
  private let present: [AgentCertificate]
  private let revoked: [AgentCertificate]
  private let revocations: [PolicyTerms.Revocation]
  /// No node has been asked, so a credential that was revoked alone may have had siblings.
  private let isGuess: Bool

  /// `seen` nil: no node has listed its certificates.
  init(
    of name: NamePattern, under policy: TenantPolicy?, root: String, seen: [TrustSeenCertificate]?
  ) {
    // The check of a signature costs more than the decoding.
    let named = seen?.filter { (try? AgentCertificate(recorded: $0.certificate))?.agent == name }
    let own: [AgentCertificate] = (named ?? [])
      .compactMap { try? AgentCertificate(decoding: $0.certificate) }
      .filter { $0.rootFingerprint == root }
    present = own.filter { policy?.revocation(of: Party($0, tenant: $0.tenant)) == nil }
    revoked = own.filter { policy?.revocation(of: Party($0, tenant: $0.tenant)) != nil }
    let all: [PolicyTerms.Revocation] = (policy?.terms.revoked ?? []).filter {
      $0.agent.tenant == policy?.tenant && $0.agent.name.overlaps(name)
    }
    isGuess = seen == nil && all.contains(where: \.isSingle)
    revocations = all.filter { seen != nil || !$0.isSingle }
  }

  /// A replica joins the name's present holder. Without one, the time of the last revocation names the next holder.
  /// `setsGeneration` false: the user has chosen one.
  func assign(to terms: inout CredentialTerms, setsGeneration: Bool) {
    let newest: AgentCertificate? = present.max {
      ($0.claims.holder, $0.generation) < ($1.claims.holder, $1.generation)
    }
    guard let newest else {
      return terms.holder = UInt64(revocations.compactMap(\.issuedBeforeUnix).max() ?? 0)
    }
    terms.holder = newest.claims.holder
    // A revoked credential of this holder has the secrets of the generations before its rotation.
    guard setsGeneration, !revocations.isEmpty else { return }
    terms.startAddedSkills(since: CredentialTerms(agent: terms.agent))
    terms.generations = newest.generation...newest.generation
  }

  /// Whether the thief of a revoked credential may know the agent's present secret under these terms.
  func mayHaveLeaked(_ terms: CredentialTerms) -> Bool {
    isGuess
      || revoked.contains {
        $0.claims.holder == terms.holder && $0.generation >= terms.generations.upperBound
      }
  }

  /// The revocation of a single credential names it by the second of its first issue.
  func hasCredential(issuedAt second: Int64) -> Bool {
    present.contains { $0.firstIssuedUnix == second }
  }
}
