import Base

/// An agent as a policy judges it.
public struct Party: Sendable, Equatable {
  /// `tenant`, or `tenant@cluster`.
  public var tenant: String
  /// The name that the agent's certificate or its bound key proves; empty: nothing proves a name.
  public var name: String
  /// The time at which its certificate was first issued, or without one its key; 0: unknown, and so before every revocation.
  public var issuedUnix: Int64
  /// The fingerprint of its certificate's root; empty: the agent has shown no certificate.
  public var root: String
  /// The expiry of its certificate; 0: there is none.
  public var expiresUnix: Int64

  public init(
    tenant: String, name: String = "", issuedUnix: Int64 = 0, root: String = "",
    expiresUnix: Int64 = 0
  ) {
    self.tenant = tenant
    self.name = name
    self.issuedUnix = issuedUnix
    self.root = root
    self.expiresUnix = expiresUnix
  }

  /// `name` nil: the certificate's own name or pattern.
  public init(_ certificate: AgentCertificate, tenant: String, name: String? = nil) {
    self.init(
      tenant: tenant, name: name ?? certificate.agent.description,
      issuedUnix: certificate.firstIssuedUnix, root: certificate.rootFingerprint,
      expiresUnix: certificate.expiresUnix)
  }

  public var isOfPeer: Bool { tenant.utf8.contains(UInt8(ascii: "@")) }

  /// The agent as errors name it.
  public var text: String { name.isEmpty ? "an unnamed agent of \(tenant)" : "\(tenant)/\(name)" }

  public static func == (a: Party, b: Party) -> Bool {
    a.tenant == b.tenant && isSameText(a.name, b.name) && a.issuedUnix == b.issuedUnix
      && a.root == b.root && a.expiresUnix == b.expiresUnix
  }
}
