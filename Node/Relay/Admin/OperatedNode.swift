import AdminMessages
import Base
import BaseCrypto
import Engine
import Loop
import Report
import Ring
import Settings
import Store
import Tls

/// A whole node, as operators' calls, the console and metrics see it.
protocol OperatedNode: AnyObject, Sendable {
  var context: NodeContext { get }
  var settings: NodeSettings { get }
  var log: Log { get }
  var plane: DataPlaneHost { get }
  var authority: Authority! { get }
  var cluster: ClusterHost? { get }
  var registryHost: RegistryHost? { get }
  var console: ConsoleHost? { get }
  var addresses: NodeAddresses { get }
  var certificates: [CertificateInUse] { get }
  var replicationReport: AdminReplicationReport? { get }
  /// Whether a node has given its slots up on purpose.
  func isSwitchedOver(_ id: NodeID) -> Bool
  /// Has whoever runs this node drain it. False: it drains already.
  func requestDrain(_ order: DrainOrder) -> Bool
}

extension OperatedNode {
  var loops: [EventLoop] { context.loops }
  var shardCount: Int { context.shardCount }
  var store: Store! { context.store }
  var audit: AuditLog! { context.audit }
  var metrics: Metrics { context.metrics }
  var readiness: Readiness { context.readiness }
  var troubles: Troubles { context.troubles }
  var regions: Guarded<RingRegions> { context.regions }
  var shards: [Shard] { plane.shards }
  var links: LinkHost? { plane.links }
  var adminTokens: AdminTokens { authority.adminTokens }
}

/// How a node ends.
struct DrainOrder: Sendable {
  enum Reason: Sendable {
    /// No other node takes over: streams end with UNAVAILABLE.
    case ending
    /// An operator, or a supervisor that keeps the sockets, will have another node serve: streams end with
    /// OK, upon which SLIM apps connect anew.
    case moving
    /// As `moving`, and the successor has the sockets already, the admin socket's path too.
    case successor
  }
  var reason: Reason
  /// The time for calls under way.
  var grace: Interval
  /// The reason, for the log.
  var why: String

  init(_ reason: Reason, grace: Interval, why: String) {
    self.reason = reason
    self.grace = grace
    self.why = why
  }
}
