import ClusterMessages
import Membership
import NodeCore
import PeerRpc
import SlotStore

/// Hosts the `BootstrapElection` of a node with `cluster.expect`: polls every address of the seeds until the node has a map.
final class BootstrapPoll: ClusterPart, @unchecked Sendable {
  private struct Answer: Sendable {
    var place: HostPort
    var node: NodeID?
    var result: Result<ClusterBallot, Fault>

    /// An older version takes part in no election, and only a cluster refuses a node as forgotten.
    var hasCluster: Bool {
      switch result {
      case .success(let ballot): ballot.hasCluster
      case .failure(let fault): fault.code == .unimplemented || fault.code == .forbidden
      }
    }

    var ballot: BootstrapElection.Ballot? {
      guard let node, case .success(let said) = result, said.expected > 0 else { return nil }
      return .init(node: node, run: said.run, expected: Int(said.expected), vote: NodeID(said.vote))
    }
  }

  /// nil: this run takes part in no election.
  private var election: BootstrapElection?

  private unowned let roster: Roster
  private unowned let seeds: Seeds
  private unowned let maps: MapReceiver
  private unowned let bootstrap: Bootstrap
  private unowned let syncer: SyncHost

  init(
    _ local: LocalNode, roster: Roster, seeds: Seeds, maps: MapReceiver, bootstrap: Bootstrap,
    syncer: SyncHost
  ) {
    self.roster = roster
    self.seeds = seeds
    self.maps = maps
    self.bootstrap = bootstrap
    self.syncer = syncer
    super.init(local)
  }

  private var isOn: Bool { election != nil && !hasCluster && !isSealed }
  /// This run has helped to bootstrap the cluster.
  var hasVoted: Bool { election.map { $0.own.vote != .none } ?? false }

  private var hasCluster: Bool { maps.newest.version > 0 || status.isFirstNode }
  /// An answer that is under way may make this node a member, so it must not vote.
  private var isJoining: Bool {
    syncer.isSyncing || bootstrap.isLearning || roster.host != .none
  }

  /// Before the node listens for others.
  func serveCalls() {
    local.serve(ClusterService.elect) { [unowned self] _, _, reply in
      var ballot = ClusterBallot(hasCluster: hasCluster)
      if let own = election?.own, !hasCluster, !isJoining {
        ballot.run = own.run
        ballot.expected = UInt32(own.expected)
        ballot.vote = own.vote.value
      }
      reply(.success(ballot))
    }
  }

  func begin() {
    guard syncer.checkUnused() else { return }
    do throws(Fault) {
      election = BootstrapElection(
        .init(
          node: own, run: status.dataDirectory.run, expected: settings.expect, vote: try rows.vote()
        )
      )
    } catch {
      return standing.change { $0.fault = error }
    }
    syncer.limitSeeds(to: [])
    poll()
  }

  private func poll() {
    guard isOn else { return }
    let timeout = Interval.milliseconds(Limits.clusterProofMilliseconds)
    seeds.refresh { [self] in
      gather(seeds.addresses) { place, end in
        calls.ask(at: place, ClusterService.elect, ClusterEmpty(), timeout: timeout) {
          end(Answer(place: place, node: $1, result: $0))
        }
      } then: { [self] (answers: [Answer]) in
        guard isOn else { return }
        receiveRound(answers)
        loop.schedule(after: NodeLimits.bootstrapPollPause) { [unowned self] in poll() }
      }
    }
  }

  private func receiveRound(_ answers: [Answer]) {
    loop.assertCurrent()
    let inCluster = answers.filter(\.hasCluster).map(\.place)
    syncer.limitSeeds(to: inCluster)
    if isJoining || status.isAside { return }
    if !inCluster.isEmpty { return syncer.sync() }
    switch election?.receiveRound(answers.compactMap(\.ballot)) {
    case .awaitNodes(let found, let expected):
      let fault = answers.compactMap(\.result.fault).first
      let cause = seeds.failure ?? fault.map { "\($0)" }
      report("found \(found) of \(expected) nodes (cluster.expect)", cause: cause, fault: fault)
    case .awaitTwin(let id): report("two nodes have the id \(id): give each its own certificate")
    case .vote(let candidate):
      do throws(Fault) {
        try rows.keep(vote: candidate)
        election?.receivePersisted(vote: candidate)
      } catch {
        report("cannot persist this node's vote", cause: "\(error)")
      }
    case .awaitVotes(let candidate): report("node \(candidate) is collecting votes")
    case .bootstrap: bootstrap.found { _ in }
    case nil: break
    }
  }

  private func report(_ state: String, cause: String? = nil, fault: Fault? = nil) {
    let why = state + (cause.map { "; \($0)" } ?? "")
    node.readiness.setWaiting("not in the cluster yet: \(why)", after: fault)
    guard local.silence.isNews("bootstrap \(state)", at: loop.now.monotonic) else { return }
    node.log.info("waiting to bootstrap or join a cluster", ["why": .of(why)])
  }
}
