/// A tenant, channel or skill with the cluster that is its home: `name@cluster`.
public struct QualifiedName: Hashable, Sendable, CustomStringConvertible {
  /// The name at its home.
  public let name: String
  public let cluster: String

  public init(_ name: String, at cluster: String) {
    self.name = name
    self.cluster = cluster
  }

  /// nil: the text does not end in `@` and a cluster's name.
  public init?(_ text: String) {
    guard let at = text.utf8.lastIndex(of: UInt8(ascii: "@")) else { return nil }
    name = String(decoding: text.utf8[..<at], as: UTF8.self)
    cluster = String(decoding: text.utf8[at...].dropFirst(), as: UTF8.self)
    guard isClusterName(cluster) else { return nil }
  }

  public var description: String { "\(name)@\(cluster)" }
}

/// Names of clusters: like host names, in small letters, of at most 100 bytes.
public func isClusterName(_ text: String) -> Bool {
  text.utf8.count <= 100
    && text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy {
      isOrgName(String($0))
    }
}

/// A tenant of this cluster, or `tenant@cluster`.
public func isTenantName(_ text: String) -> Bool { isOrgName(QualifiedName(text)?.name ?? text) }

/// The account that has a tenant's keys and limits: its own, or `@cluster` for all tenants of a peer.
public func accountName(of tenant: String) -> String {
  guard let guest = QualifiedName(tenant), isOrgName(guest.name) else { return tenant }
  return "@" + guest.cluster
}
