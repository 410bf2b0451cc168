import NodeCore

/// The other tenants whose channels one stream has asked for. The policy of each can revoke the stream's agent.
struct ChannelHosts {
  private static let most: Int = 256

  private var tenants: [String] = []

  /// Precedes the stream's use of a channel of `host`.
  mutating func admit(_ guest: Party, to host: String, by rights: NodeRights) throws(Fault) {
    if tenants.contains(host) { return }
    try Self.require(guest, at: host, by: rights.snapshot.table)
    guard tenants.count < Self.most else {
      throw Fault(.tooLarge, "a stream uses the channels of at most \(Self.most) other tenants")
    }
    tenants.append(host)
  }

  /// Follows each change of the rights.
  func review(_ guest: Party, by rights: RightsTable) throws(Fault) {
    for host in tenants { try Self.require(guest, at: host, by: rights) }
  }

  private static func require(_ guest: Party, at host: String, by rights: RightsTable) throws(Fault)
  {
    guard rights.isRevoked(guest, by: host) else { return }
    throw Fault(.revoked, "the policy of \(host) revokes \(guest.text)")
  }
}
