import ClusterMessages
import ControlPlane
import Etcd
package import NodeCore
import PeerRpc
import Replication
import SlotStore

/// Hosts the `Election`: makes its calls to voters and to the metadata, and gives this node's votes.
package final class ElectionHost: @unchecked Sendable {
  private unowned let host: SlotHost
  private unowned let cluster: ClusterHost
  private let loop: EventLoop
  private let timeout: Interval
  private var election: Election
  /// The owners' requests for the rounds under way.
  private var requests:
    [UInt64: (
      requiresSpace: Bool, isOrdered: Bool, reply: ClusterCalls.Answer<ClusterSwitchoverResponse>
    )] = [:]
  private var isReopening = false
  /// An operator's call must outlast the wait for a voter, whatever `cluster.failover_after` is.
  private static let orderedVoteTimeout = Interval.seconds(2)

  /// Before the node listens for others.
  init(host: SlotHost) {
    self.host = host
    cluster = host.cluster
    loop = host.cluster.loop
    timeout = cluster.settings.failoverAfter
    election = Election(
      own: cluster.own, timeout: timeout,
      commitTimeout: .milliseconds(Limits.etcdRequestMilliseconds))
    cluster.observers.append { [self] in election.watch.receive($0, at: now) }
    cluster.serve(ClusterService.vote) { [self] request, _, reply throws(Fault) in
      vote(request, on: try SlotList.read(request.slots), reply)
    }
    cluster.serve(ClusterService.reopen) { [self] request, _, reply throws(Fault) in
      try cluster.requireKeeper().change({ $0.ledger.reopen(version: request.version) }) {
        reply($0.map { _ in ClusterEmpty() })
      }
    }
    cluster.serve(ClusterService.switchover) { [self] request, caller, reply throws(Fault) in
      let isOrdered = request.givenUp != 0 && caller == cluster.own
      let owner = isOrdered ? NodeID(request.givenUp) : caller
      guard isOrdered || timeout.nanoseconds > 0 else {
        throw Fault(.unimplemented, "\(cluster.name) has failovers off")
      }
      guard isOrdered || host.isFit, cluster.keeper != nil else {
        throw Fault(.unavailable, "\(cluster.name) leads no failover")
      }
      let slots = Set(try SlotList.read(request.slots))
      requests[election.begin(request.commits ? .request : .poll, of: slots, owner: owner)] = (
        request.requiresSpace, isOrdered, reply
      )
      update { _ in }
    }
  }

  private var now: Instant { loop.now.monotonic }

  func notePromise(to owner: NodeID) { election.notePromise(to: owner, isPlanned: true, at: now) }
  func notePlanned(_ owner: NodeID) { election.notePlanned(owner, at: now) }

  /// Whether slots that the owner loses at this time leave at its own request.
  package func isPlanned(_ owner: NodeID) -> Bool { election.isPlanned(owner, at: now) }

  /// Gives the engine the owners' last words and one input, and carries out its effects.
  private func update(_ input: (inout Election) -> Void) {
    loop.assertCurrent()
    for word in host.follower.takeWords(at: now) {
      election.watch.receiveWord(of: word.owner, at: word.at)
    }
    input(&election)
    for effect in exchange(&election.effects, with: []) { carry(effect) }
  }

  /// Looks for silent owners, from here on at every interval.
  func tick() {
    if cluster.isSealed { return }
    host.follower.refresh()
    followSlowdown()
    update { election in
      if !host.isFit { election.watch.excuse(at: now) }
      election.receiveTick(at: now) { owner in
        let map = cluster.map.value
        guard let keeper = cluster.keeper,
          host.follower.read({ $0.hasMarkedReplica(of: owner, in: map) })
        else { return nil }
        return Election.Metadata(keeper.now)
      }
    }
    reopenIfDue()
    loop.schedule(after: .milliseconds(Limits.failoverTickMilliseconds)) { [self] in tick() }
  }

  private func followSlowdown() {
    election.watch.slowdown = loop.slowdown
    guard loop.slowdown > 1, cluster.silence.isNews("slowdown", at: now) else { return }
    cluster.node.log.warn("this node lacks processor time; its timeouts are extended")
  }

  // MARK: the leader

  private func carry(_ effect: Election.Effect) {
    switch effect {
    case .read(let round):
      func receive(_ result: Result<Election.Metadata, Fault>) {
        update { $0.receiveMetadata(result, round: round, at: now) }
      }
      do throws(Fault) {
        let keeper = try cluster.requireKeeper()
        keeper.refresh {
          receive($0.map { .failure($0) } ?? .success(Election.Metadata(keeper.now)))
        }
      } catch { receive(.failure(error)) }
    case .ask(let round, let ballot, let promises, let isPlanned):
      ask(ballot, round: round, promises: promises, isPlanned: isPlanned)
    case .commit(let round, let decision):
      func receive(_ result: Result<Int, Fault>) {
        update { $0.receiveCommit(result, round: round, at: now) }
      }
      var count = 0
      let highest = cluster.node.highestBase.value
      do throws(Fault) {
        try cluster.requireKeeper().change({ draft in
          var metadata = Election.Metadata(draft)
          count = decision.apply(to: &metadata, highest: highest)
          draft.ledger = metadata.ledger
        }) { receive($0.map { _ in count }) }
      } catch { receive(.failure(error)) }
    case .end(let round, let owner, let outcome):
      guard let request = requests.removeValue(forKey: round) else {
        return log(outcome, of: owner)
      }
      request.reply(answer(outcome, requiresSpace: request.requiresSpace))
    }
  }

  private func ask(_ ballot: FailoverBallot, round: UInt64, promises: Bool, isPlanned: Bool) {
    let isOrdered = requests[round]?.isOrdered == true
    let request = ClusterVoteRequest(
      owner: ballot.owner.value, version: ballot.map.version, revision: ballot.map.revision,
      slots: SlotList.write(ballot.slots), promises: promises, planned: isPlanned,
      ordered: isOrdered)
    // The owner waits for its switchover no longer than for a failover, and one silent voter must not use that time up.
    var limit = isPlanned ? Interval(nanoseconds: timeout.nanoseconds / 2) : timeout
    if isOrdered { limit = Self.orderedVoteTimeout }
    for voter in ballot.voters {
      cluster.calls.ask(voter, ClusterService.vote, request, timeout: limit) { [self] result in
        let answer = try? result.get()
        let micros = Int64(answer?.roundTripMicros ?? 0)
        update {
          $0.receiveVotes(
            answer?.votes.map(FailoverVote.init) ?? [], arePromises: promises, from: voter,
            lacksSpace: answer?.lacksSpace == true,
            roundTrip: micros > 0 ? Interval(nanoseconds: micros * 1_000) : nil, round: round,
            at: now)
        }
      }
    }
  }

  private func answer(_ outcome: Election.Outcome, requiresSpace: Bool) -> Result<
    ClusterSwitchoverResponse, Fault
  > {
    switch outcome {
    case .failed(let fault): return .failure(fault)
    case .failedOver(_, let missedVoter):
      return .success(
        ClusterSwitchoverResponse(
          revision: cluster.keeper?.now.ledger.current.revision ?? 0, missedVoter: missedVoter))
    case .polled(let ballot):
      let found = ballot.switchover(requiresSpace: requiresSpace)
      return .success(
        ClusterSwitchoverResponse(
          slots: SlotList.write(found.ready), outranked: SlotList.write(found.outranked)))
    }
  }

  private func log(_ outcome: Election.Outcome, of owner: NodeID) {
    let log = cluster.node.log
    let name = cluster.roster.name(of: owner)
    if case .failedOver(let count, _) = outcome, count > 0 {
      log.warn("the slots of a silent node fail over", ["peer": .of(name), "slots": .of(count)])
    }
    // The other followers may notice the silence a moment later.
    if case .failed(let fault) = outcome, election.watch.isSilent(owner, at: now, times: 2),
      cluster.silence.isNews("failover \(owner)", at: now)
    {
      log.warn(
        "the slots of a silent node cannot fail over", ["peer": .of(name), "why": .of(fault)])
    }
  }

  // MARK: the voter

  private func vote(
    _ request: ClusterVoteRequest, on slots: [UInt16],
    _ reply: @escaping ClusterCalls.Answer<ClusterVoteResponse>
  ) {
    let owner = NodeID(request.owner)
    let map = cluster.map.value
    let follower = host.follower!
    let lacksSpace = host.switchover.lacksSpace
    let micros = roundTripMicros(toRegionOf: owner)
    @Sendable func answer(_ votes: [FailoverVote]) {
      let response = ClusterVoteResponse(
        votes: votes.map(ClusterVote.init), lacksSpace: lacksSpace, roundTripMicros: micros)
      reply(.success(response))
    }
    if map.revision < request.revision { cluster.maps.wantMap(after: map.revision) }
    update { _ in }
    guard host.isFit, map.version == request.version,
      election.agrees(
        on: owner, promises: request.promises, isPlanned: request.planned,
        isOrdered: request.ordered, isStopping: host.switchover.isStopping, at: now)
    else { return answer([]) }
    guard request.promises else {
      let view = follower.view
      return answer(follower.read { $0.votes(on: slots, of: owner, in: view) })
    }
    follower.whenIdle(with: owner) { [self] in
      if cluster.isSealed { return answer([]) }
      election.notePromise(to: owner, isPlanned: request.planned, at: now)
      let view = follower.view
      let cast = Guarded<[FailoverVote]>([])
      follower.persist {
        cast.value = $0.promise(slots, of: owner, version: request.version, in: view)
        return cast.value.map(\.slot)
      } then: {
        if let fault = $0 { reply(.failure(fault)) } else { answer(cast.value) }
      }
      // A failover that rests on this promise is a proof of its own.
      host.recovery.forget(cast.value.map(\.slot), keepingDoubts: true)
    }
  }

  /// The median of the round trips that membership has measured to the nodes of the owner's region; 0: there is none.
  private func roundTripMicros(toRegionOf owner: NodeID) -> UInt32 {
    let standing = cluster.standing.value
    let region = standing.nodes[owner]?.region
    let trips = standing.roundTrips.filter { standing.nodes[$0.key]?.region == region }
      .map(\.value.median).sorted()
    return trips.isEmpty ? 0 : UInt32(clamping: trips[trips.count / 2] / 1_000)
  }

  private func reopenIfDue() {
    let map = cluster.map.value
    guard !isReopening, host.isFit,
      election.shouldReopen(
        at: now, promised: { host.follower.read { $0.promisedOwners(in: map) } })
    else { return }
    isReopening = true
    let request = ClusterReopenRequest(version: map.version)
    cluster.calls.ask(host.keeperNode, ClusterService.reopen, request, timeout: cluster.callTimeout)
    { [self] _ in
      isReopening = false
    }
  }
}

extension Election.Metadata {
  fileprivate init(_ draft: RingKeeper.Draft) {
    self.init(ledger: draft.ledger, losses: draft.relays.mapValues(\.losses))
  }
}
