import Base

/// The agents that a rule names: `billing`, `job-*`, `globex/*` or `globex@b.example/buyer-*`.
public struct AgentPattern: Sendable, Hashable, CustomStringConvertible {
  /// This tenant stands for all tenants of the policy's own cluster.
  public static let anyTenant: String = "*"

  public let tenant: String
  public let name: NamePattern

  /// A text without a slash names agents of `owner`.
  public init(_ text: String, owner: String) throws(CredentialError) {
    guard let slash = text.utf8.firstIndex(of: UInt8(ascii: "/")) else {
      tenant = owner
      name = try NamePattern(text)
      return
    }
    let tenant = String(decoding: text.utf8[..<slash], as: UTF8.self)
    try require(
      tenant == Self.anyTenant || isTenantName(tenant),
      "\(text.debugDescription) does not begin with a tenant: write AGENT, TENANT/AGENT or TENANT@CLUSTER/AGENT"
    )
    self.tenant = tenant
    name = try NamePattern(String(decoding: text.utf8[slash...].dropFirst(), as: UTF8.self))
  }

  public var description: String { "\(tenant)/\(name)" }

  /// The shortest text that means the same in the policy of `owner`.
  public func text(owner: String) -> String {
    tenant == owner && !name.prefix.contains(UInt8(ascii: "/")) ? name.description : description
  }

  public func matches(_ party: Party) -> Bool {
    (tenant == party.tenant || tenant == Self.anyTenant && !party.isOfPeer)
      && name.matches(party.name)
  }
}
