/// The list has every line of `posthouse check`. Each is a series of `posthouse_check_status`, on which the supplied rules alert,
/// and has a runbook in docs/operating/runbooks/README.md. Tests/System/operations/check_list.py keeps them in step.
///
/// These lines have thresholds:
/// - `disk` warns below 2 GiB or `disk.min_free`.
/// - `memory` warns above 80% of the limit, or two thirds of the budget.
/// - `files` warns for 5 minutes after a refused connection.
/// - `certificates` warns with 30 days or a third of a short lifetime left, and is bad with 7 days or a sixth.
/// - `backups` warns after 7 days, and `restore` warns for 30 days.
/// - `copies` is bad after a minute without progress, and `links` after 5 s without a route.
/// - `clocks` warns from a skew of 1 s, and is bad from a minute. `federation` warns from a skew of 30 s.
/// - `backlog` warns when calls have waited for a minute, also in a paused queue.
/// - `failing` warns if at least three attempts, and at least a tenth, have failed in 5 minutes.
///
/// The lines about skills and channels only warn. Each node judges those that it owns, names three and counts the rest.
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
