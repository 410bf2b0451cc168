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

  /// Runs every check and returns one line for each that applies.
  public func judge() -> [CheckLine] {
    let findings = Check.all.flatMap { $0.look(self) }
    return CheckLine.lines(RegionOutage(self).map { findings.map($0.makeSafe) } ?? findings, self)
  }
}
