package import AgentBase
import Base
import Credentials

/// Checks and stores the fingerprints that a program trusts or distrusts, as people paste them.
package struct GivenTrust {
  private let roots: TrustedRoots
  private let pins: Pins

  package init(_ roots: TrustedRoots, _ store: any HostStore) {
    self.roots = roots
    pins = Pins(store: store)
  }

  /// Pins an agent's key as verified. Returns whether the key was distrusted.
  package func trust(_ name: String, tenant: String, fingerprint: String) throws(AgentError) -> Bool
  {
    let agent = MemberName(tenant: try MemberName.checked(tenant: tenant), name: name)
    let fingerprint: String = try Fingerprint.read(pasted: fingerprint)
    let wasDistrusted: Bool = roots.isDistrusted(fingerprint)
    let former: String? = try pins.fingerprint(of: agent)
    try pins.pin(agent, fingerprint: fingerprint, isVerified: true)
    roots.warnOfReplacing(
      former, by: fingerprint, for: "the agent \(name.debugDescription) of \(tenant)",
      advice: " (a name has one trusted key: give replicas a credential, or names of their own)")
    // The distrust ends last, so that a retry after a failed write still reports it.
    try roots.endDistrust(of: fingerprint)
    return wasDistrusted
  }

  package func trust(tenant: String, root: String) throws(AgentError) {
    try roots.trust(
      tenant: MemberName.checked(tenant: tenant), root: Fingerprint.read(pasted: root))
  }

  package func distrust(_ fingerprint: String) throws(AgentError) {
    try roots.distrust(Fingerprint.read(pasted: fingerprint))
  }
}

extension MemberName {
  package static func checked(tenant: String) throws(AgentError) -> String {
    guard ChannelName(tenant + "/a/b") != nil,
      !tenant.contains(where: { $0 == "/" || $0.isWhitespace })
    else {
      throw AgentError(.runtime, "bad_request", "\(tenant.debugDescription) is no tenant's name")
    }
    return tenant
  }
}
