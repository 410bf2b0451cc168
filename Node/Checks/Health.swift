public import AdminMessages
public import Base

/// All that checks judge by: what the asked node says, and what the others say of themselves.
public struct Health: Sendable {
  /// The asked node's own.
  public var status = AdminNodeStatus()
  /// A data directory without a running node.
  public var isOffline = false
  /// The asked node's first. Of a node that is too old to make one, its status alone.
  public var reports: [AdminNodeReport] = []
  /// Nodes that gave none.
  public var missing: [AdminMissingNode] = []
  /// Kept the asked node from gathering reports.
  public var fault: Fault?
  public var tenants = Tenants.notAsked
  /// nil: the asked node is none of several.
  public var members: AdminListNodesResponse?
  public var ring = AdminRing()
  /// By the clock of whoever asks.
  public var wall = Instant.zero

  public enum Tenants: Sendable {
    case notAsked, none, some
    case unknown(Fault)
  }

  /// The asked node's name, as others call it.
  public var name: String { reports.first?.name ?? status.nodeName }

  public init() {}

  /// The value is nil if the cluster has to be asked for its tenants.
  public var tenantsWithoutAsking: Tenants? {
    if status.auth == "open" { return .notAsked }
    // The list would wait once more for the nodes that have not reported.
    guard missing.contains(where: { $0.code != "unimplemented" }) else { return nil }
    let hasSome: Bool = reports.contains { $0.status?.tenants ?? 0 > 0 }
    return hasSome ? Tenants.some : .unknown(Fault(.unavailable, "none on the nodes that answer"))
  }

  /// One node gathers all reports for the metrics: the first by name that is up. Each version has its own such node, because
  /// version 0.3.0 gathers none.
  public var isComparingNode: Bool {
    guard let nodes = members?.nodes, let own = nodes.first(where: { $0.member == "self" }) else {
      return true
    }
    return !nodes.contains {
      $0.member == "alive" && !$0.forgotten && $0.version == own.version && $0.name < own.name
    }
  }

  /// Runs every check and returns one line for each that applies.
  public func judge() -> [CheckLine] {
    let findings = Check.all.flatMap { $0.look(self) }
    return CheckLine.lines(RegionOutage(self).map { findings.map($0.makeSafe) } ?? findings, self)
  }
}
