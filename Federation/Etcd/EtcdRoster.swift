internal import Base
public import ClusterMessages
internal import Codec

/// Decides which nodes run etcd's members, one step at a time. A pure value.
public struct EtcdRoster: Sendable {
  public struct Node: Sendable {
    public var zone: String
    /// nil: the node does not answer.
    public var report: ClusterEtcdReport?

    public init(zone: String, report: ClusterEtcdReport?) {
      self.zone = zone
      self.report = report
    }
  }

  public enum Step: Equatable, Sendable {
    case add(node: UInt64)
    case promote(ClusterEtcdMember)
    case remove(ClusterEtcdMember)
  }

  private let members: [ClusterEtcdMember]
  private let nodes: [UInt64: Node]

  /// `nodes`: all that are not forgotten, by id.
  public init(members: [ClusterEtcdMember], nodes: [UInt64: Node]) {
    self.members = members
    self.nodes = nodes
  }

  /// The member's health by its node's report. A report about an earlier member on that node does not count.
  public func health(of member: ClusterEtcdMember) -> ClusterEtcdReportHealth {
    guard let report = nodes[member.node]?.report,
      report.etcd?.members.contains(where: { $0.nonce == member.nonce }) == true
    else { return .unspecified }
    return report.health
  }

  private func isWell(_ member: ClusterEtcdMember) -> Bool {
    [.follows, .leads].contains(health(of: member))
  }

  /// True for a member that will never work again. A voter that is only away keeps its place.
  private func isSpent(_ member: ClusterEtcdMember) -> Bool {
    guard let node = nodes[member.node] else { return true }
    return [.lost, .fails].contains(health(of: member)) || (!member.votes && node.report == nil)
  }

  /// True when so many voters have lost their data that no majority can ever form again.
  public var isBeyondRepair: Bool {
    let voters = members.filter(\.votes)
    return !voters.isEmpty && voters.filter { health(of: $0) != .lost }.count * 2 <= voters.count
  }

  /// The next step; nil when nothing is needed or no step is safe.
  public var next: Step? {
    let spent = members.filter(isSpent)
    for member in spent {
      let rest = members.filter { $0.votes && $0 != member }
      if !member.votes || rest.filter(isWell).count * 2 > rest.count { return .remove(member) }
    }
    // etcd 3.4 allows one learner at a time.
    if let learner = members.first(where: { !$0.votes }) {
      return isWell(learner) ? .promote(learner) : nil
    }
    guard members.count - spent.count < Limits.etcdMembers else { return nil }
    let zones = Set(members.compactMap { nodes[$0.node]?.zone })
    let free = nodes.filter { id, node in
      node.report?.canRun == true && !members.contains { $0.node == id }
    }
    let apart = free.filter { !zones.contains($0.value.zone) }
    return (apart.keys.min() ?? free.keys.min()).map { .add(node: $0) }
  }
}

extension ClusterEtcd {
  public func isNewer(than other: ClusterEtcd?) -> Bool {
    guard let other else { return true }
    return (generation, id, revision) > (other.generation, other.id, other.revision)
  }
}
