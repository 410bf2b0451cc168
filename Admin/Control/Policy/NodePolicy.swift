internal import Base
internal import Credentials
internal import TrustMessages

/// A tenant's policy and certificates at a node, as the holder of one root sees them.
struct NodePolicy {
  /// How far a root's valid certificates have got.
  private enum Use: Comparable { case none, issued, signedIn }

  /// Empty: the tenant has no policy.
  let stored: [UInt8]
  /// nil: the node has no policy of this root.
  let shown: TenantPolicy?
  /// The certificates of this root.
  private(set) var known: [KnownCertificate] = []
  /// The agents with valid certificates of other roots. A policy of this root locks them out.
  private(set) var strangers: Set<String> = []
  private var ownUse: Use = .none
  private var otherUse: Use = .none

  init(
    _ stored: [UInt8], verified shown: TenantPolicy?, _ list: TrustSeenCertificates,
    root: String, at now: Int64
  ) {
    self.stored = stored
    self.shown = shown
    for seen in list.certificates {
      guard let certificate = try? AgentCertificate(decoding: seen.certificate) else { continue }
      let isValid: Bool = !seen.isRevoked && certificate.expiresUnix >= now
      let use: Use = !isValid ? .none : seen.lastSeenUnix > 0 ? .signedIn : .issued
      guard certificate.rootFingerprint == root else {
        otherUse = max(otherUse, use)
        if isValid { strangers.insert(certificate.agent.description) }
        continue
      }
      ownUse = max(ownUse, use)
      known.append(
        KnownCertificate(
          certificate: certificate, lastSeenUnix: seen.lastSeenUnix, isRevoked: seen.isRevoked,
          keyID: seen.keyID))
    }
  }

  /// The tenant goes by the root of its policy, or without a policy by the root that its agents use.
  var hasAnotherRoot: Bool { stored.isEmpty ? otherUse > ownUse : shown == nil }

  /// The policy that a change replaces. A policy of another root cannot be verified with this root.
  var replaced: TenantPolicy? { shown ?? (try? TenantPolicy(decoding: stored)) }
}
