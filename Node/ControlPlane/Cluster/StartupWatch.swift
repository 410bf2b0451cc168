import ClusterMessages
import Etcd
import NodeCore
import PeerRpc

/// Finds out, for `/startupz`, when a node has caught up after its start, so that a rolling upgrade may stop the next one.
/// Nodes that are down are not waited for: this one must then serve all the more.
///
/// A node has caught up when its replicas are in sync, its slots are back and its etcd member votes. A node with a full disk
/// does not wait.
package final class StartupWatch: ClusterPart, @unchecked Sendable {
  /// The reason why the node has not caught up; nil for good once it has.
  private let obstacle = Guarded<String?>("asking the other nodes")
  /// The watch asks nothing before the first probe.
  private let isWanted = Guarded(false)
  private var isAsking = false
  private var goodRounds = 0
  /// The time at which the node got its map.
  private var since: Instant?

  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let etcd: EtcdHost
  private unowned let poll: BootstrapPoll

  init(
    _ local: LocalNode, metadata: MetadataState, roster: Roster, etcd: EtcdHost, poll: BootstrapPoll
  ) {
    self.metadata = metadata
    self.roster = roster
    self.etcd = etcd
    self.poll = poll
    super.init(local)
  }

  /// Returns the reason to wait. From any thread.
  package func probe() -> String? {
    isWanted.value = true
    return obstacle.value
  }

  /// Before the node listens for others.
  func serveCalls() {
    local.serve(ClusterService.lag) { [unowned self] _, from, reply in
      reply(.success(ClusterLagResponse(replicas: UInt32(local.slots?.lag(of: from) ?? 0))))
    }
  }

  func everySecond() {
    guard let last = obstacle.value, !isAsking, map.value.version > 0 else { return }
    let began = since ?? loop.now.monotonic
    since = began
    if loop.now.monotonic - began >= node.settings.probes.catchUp {
      if isWanted.value { node.log.warn("probes.catch_up has expired", ["why": .of(last)]) }
      return obstacle.value = nil
    }
    guard isWanted.value else { return }
    isAsking = true
    let timeout = Interval.milliseconds(Limits.clusterProofMilliseconds)
    gather(roster.linked.keys.filter { map.value.node($0) != nil }) { id, end in
      calls.ask(id, ClusterService.lag, ClusterEmpty(), timeout: timeout) { result in
        // An older version cannot say; the return of this node's slots stands for its answer.
        end(result.fault?.code == .unimplemented ? 0 : (try? result.get()).map { Int($0.replicas) })
      }
    } then: { [self] (lags: [Int?]) in
      isAsking = false
      receiveRound(lags)
    }
  }

  /// `lags`: of each other node; nil: it does not answer.
  private func receiveRound(_ lags: [Int?]) {
    let areAllUp = !lags.contains(nil)
    let lag = lags.reduce(0) { $0 + ($1 ?? 0) }
    let found =
      lag > 0 ? "\(lag) replicas on this node are out of sync" : areAllUp ? unfinishedChange : nil
    // A node with a full disk cannot catch up, and can serve readers.
    if let found, !node.readiness.isDiskFull {
      goodRounds = 0
      return obstacle.value = found
    }
    goodRounds += 1
    guard goodRounds >= (areAllUp ? NodeLimits.startupRounds : NodeLimits.startupSilentRounds)
    else {
      return
    }
    obstacle.value = nil
    node.log.info("this node has caught up")
  }

  /// The change of the cluster that this node's start has caused, and that is still under way.
  private var unfinishedChange: String? {
    let map = map.value
    if status.phase != .proved { return "the data directory is not accepted yet" }
    let incoming = map.movingSlots.count { map.move(of: $0)?.target.owner == own }
    if incoming > 0 { return "\(incoming) slots are moving to this node" }
    if poll.hasVoted {
      if map.nodes.count < settings.expect {
        return "\(map.nodes.count) of \(settings.expect) nodes have joined"
      }
      let willMove =
        metadata.backend.movesWithGrowth(settings.metadata)
        && etcd.programs.isInstalled
      if willMove, map.nodes.count >= Limits.etcdMembers {
        return "the metadata is moving to etcd"
      }
    }
    return etcd.isMemberDue ? "etcd does not have all its voters" : nil
  }
}
