/// The list has every line of `posthouse check`. Each is a series of `posthouse_check_status`, on which the supplied rules alert,
/// and has a runbook in docs/operating/runbooks/README.md. Tests/System/operations/check_list.py keeps them in step.
public enum CheckName: String, CaseIterable, Sendable {
  case node, restart, reload, disk, shares, memory, auth, redacted, files, certificates, ca
  case backups, restore, data, repaired, damage, database, chains
  case signingKey = "signing-key"
  case accessLog = "access log"
  case members, failover, metadata, etcd, slots, copies, recovery, rollback, versions, ring
  case setAside = "set-aside"
  case regions, reports, links, clocks, relays, federation, imports
  case peerPolicies = "peer policies"
  case backlog, failing, channels, catalogue, rotation, fork
  case deadLetters = "dead-letters"
  case tenants, limits, retention, erasure, issuers, credentials, policies, bans

  /// The line requires the reports of all nodes. Every other line can be judged by each node for itself.
  public var comparesNodes: Bool { [.regions, .reports, .links, .relays, .tenants].contains(self) }

  /// The console's view and card show the line's subject.
  public var card: String {
    switch self {
    case .slots, .copies, .ring: "cluster/ring"
    case .regions: "regions/region-list"
    case .links: "network/links"
    case .relays: "network/gossip"
    case .federation, .imports, .peerPolicies: "peers/peers"
    case .backlog, .failing, .deadLetters, .catalogue, .rotation: "queues/queues"
    case .channels: "traffic/channels"
    case .tenants, .limits, .shares, .retention, .erasure, .issuers, .credentials, .bans, .fork:
      "traffic/tenants"
    default: "cluster/nodes"
    }
  }
}
