import Base

/// A tenant and a name. The name is compared by its bytes, as in pins and in the relay's grants.
package struct MemberName: Hashable, Sendable {
  package var tenant: String
  package var name: String

  package init(tenant: String, name: String) {
    self.tenant = tenant
    self.name = name
  }

  /// A roster names tenants as the channel's cluster does. Those of a peer must not pass for the agent's own.
  package static func qualified(_ tenant: String, at peer: String?) -> String {
    peer.map { tenant.contains("@") ? tenant : "\(tenant)@\($0)" } ?? tenant
  }

  package static func == (a: Self, b: Self) -> Bool {
    a.tenant == b.tenant && AgentName(a.name) == AgentName(b.name)
  }
}
