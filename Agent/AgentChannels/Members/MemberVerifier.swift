import Base
package import CallCrypto
package import Credentials

/// What an agent's trusted roots say about a member's key. Agents trust different roots and have different clocks, so no verdict
/// on a commit may depend on it.
package enum Standing: Equatable {
  /// A credential under the trusted root of the member's tenant proves its name and key.
  case certified
  /// With the reason. A secret, a fingerprint or an admin may still verify the key.
  case uncertified(String)
  /// With the reason. Nothing verifies the key.
  case distrusted(String)

  package var isDistrusted: Bool { if case .distrusted = self { true } else { false } }

  /// Why the key is not certified; nil: it is.
  package var problem: String? {
    switch self {
    case .certified: nil
    case .uncertified(let reason), .distrusted(let reason): reason
    }
  }
}

/// Judges the keys in one channel by an agent's trusted roots. Its callers name tenants as the channel's roster does.
package struct MemberVerifier: Sendable {
  let roots: TrustedRoots
  /// The agent's own.
  package var credential: AgentCredential?
  /// The peer cluster that has the channel; nil: the agent's own cluster has it.
  package var peer: String?
  var ownCluster: String?
  /// The time at which certificates must be valid. The engine keeps it current.
  var unixSeconds: UInt64

  package init(
    roots: TrustedRoots, credential: AgentCredential? = nil, peer: String? = nil,
    ownCluster: String? = nil, unixSeconds: UInt64
  ) {
    self.roots = roots
    self.credential = credential
    self.peer = peer
    self.ownCluster = ownCluster
    self.unixSeconds = unixSeconds
  }

  /// The tenant as the agent's program names it. `ownCluster` is the relay's word, so a root for the full name comes first.
  package func localName(of tenant: String) -> String {
    if peer != nil, let guest = QualifiedName(tenant), guest.cluster == ownCluster,
      (try? roots.root(of: tenant)) == nil
    {
      return guest.name
    }
    return MemberName.qualified(tenant, at: peer)
  }

  package func standing(of leaf: Leaf, in tenant: String?) -> Standing {
    standing(of: leaf.key, MemberProof(leaf.proof, of: leaf), in: tenant)
  }

  package func standing(of key: [UInt8], _ proof: MemberProof?, in tenant: String?) -> Standing {
    let chain = proof.map { [$0.certificate.fingerprint, $0.certificate.rootFingerprint] } ?? []
    if let found = (chain + [Fingerprint.of(key)]).first(where: roots.isDistrusted) {
      return .distrusted("the fingerprint \(found) is distrusted")
    }
    guard let proof else { return .uncertified("no credential proves its name and key") }
    guard let tenant else { return .uncertified("its tenant is unknown") }
    return standing(of: proof.certificate, name: proof.name, in: tenant)
  }

  /// Whether the agent's own credential is a valid one of this tenant.
  package func isCertified(in tenant: String) -> Bool {
    credential.map { standing(of: $0.certificate, in: tenant) } == .certified
  }

  private func standing(of certificate: AgentCertificate, name: String? = nil, in tenant: String)
    -> Standing
  {
    let local = localName(of: tenant)
    return
      switch roots.judge(certificate, of: local, name: name, at: Int64(clamping: unixSeconds))
    {
    case .verified: .certified
    case .unknownTenant: .uncertified("no root is trusted for the tenant \(local)")
    case .refused(let reason): .uncertified(reason)
    case .revoked(let reason): .distrusted(reason)
    }
  }
}
