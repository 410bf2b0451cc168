import Base
import ClusterMessages
import Codec
import Etcd
import Loop
import Report
import Ring
import Settings

/// Gives the slots of a silent owner to its followers. Every node votes; a node with a keeper also leads failovers, and several
/// may do so at once. On the cluster's loop.
///
/// A failover is a poll that binds nobody, a read of the metadata, the followers' promises, and one change of the map. So no
/// follower turns from its owner unless the failover is about to succeed. A `Switchover` takes the same steps at the owner's
/// request.
final class Failover: @unchecked Sendable {
  @safe unowned(unsafe) let cluster: ClusterHost
  private let loop: EventLoop
  private let patience: Interval
  private var watch: OwnerWatch
  /// The owners whose failover this node leads at the moment.
  private var leading: Set<NodeID> = []
  /// The time of the last promise; nil: no promise binds.
  private var promisedAt: Instant? = .zero
  private var isReopening = false
  /// Counts the slots that this node has taken by failover. From any thread.
  let taken = Guarded(0)
  let switchover: Switchover
  /// The time of each owner's last switchover that this node took part in; for logs, metrics and the console alone.
  private var plannedAt: [NodeID: Instant] = [:]

  /// Before the node listens for others.
  init(cluster: ClusterHost) {
    self.cluster = cluster
    loop = cluster.loop
    patience = cluster.settings.failoverAfter
    watch = OwnerWatch(own: cluster.own, patience: patience)
    switchover = Switchover(cluster: cluster)
    cluster.observers.append { [self] in watch.receive($0, at: now) }
    cluster.calls.serve("Vote") { [self] _, bytes, reply in
      guard let request = try? ClusterVoteRequest(decoding: bytes),
        let slots = try? SlotList.read(request.slots)
      else { return reply(.failure(Fault(.badRequest))) }
      loop.post { [self] in vote(request, slots, reply) }
    }
    cluster.calls.serve("Reopen") { [self] _, bytes, reply in
      guard let request = try? ClusterReopenRequest(decoding: bytes) else {
        return reply(.failure(Fault(.badRequest)))
      }
      loop.post { [self] in reopen(request.version, reply) }
    }
    cluster.calls.serve(Switchover.method) { [self] from, bytes, reply in
      guard let request = try? ClusterSwitchoverRequest(decoding: bytes),
        let slots = try? SlotList.read(request.slots)
      else { return reply(.failure(Fault(.badRequest))) }
      loop.post { [self] in lead(request, Set(slots), of: from, reply) }
    }
    loop.post { [self] in tick() }
  }

  private var now: Instant { loop.now.monotonic }

  /// The node runs on a directory that the cluster knows, and belongs to the cluster.
  var isFit: Bool {
    cluster.proof.phase == .proved && !cluster.exile.isOn && !cluster.isSealed
  }

  func receiveWord(of owner: NodeID) { watch.receiveWord(of: owner, at: now) }

  func notePlanned(_ owner: NodeID) { plannedAt[owner] = now }

  /// Whether slots that the owner loses now leave at its own request.
  func isPlanned(_ owner: NodeID) -> Bool {
    plannedAt[owner].map { now < $0 + patience + .milliseconds(Limits.etcdRequestMilliseconds) }
      ?? false
  }

  private func tick() {
    if cluster.isSealed { return }
    if !isFit { watch.excuse(at: now) }
    for owner in watch.receiveTick(at: now) where !leading.contains(owner) { lead(owner) }
    reopenIfDue()
    loop.schedule(after: .milliseconds(Limits.failoverTickMilliseconds)) { [self] in tick() }
  }

  private func isSilent(_ owner: NodeID) -> Bool {
    watch.isSilent(owner, at: now) && cluster.copyKeeper?.isBusy(with: owner) == false
  }

  // MARK: the leader

  private func lead(_ owner: NodeID) {
    guard isSilent(owner), let keeper = cluster.keeper,
      cluster.copyKeeper?.hasVouchedCopy(of: owner) == true
    else { return watch.receiveTried(owner, at: now) }
    leading.insert(owner)
    collect(FailoverBallot(owner: owner, in: keeper.now.ledger), promises: false) { [self] poll in
      let slots = Set(poll.heirs.keys)
      if slots.isEmpty { return end(owner, "too few followers vote") }
      keeper.refresh { [self] fault in
        if let fault { return end(owner, "\(fault)") }
        guard isSilent(owner) else { return end(owner, nil) }
        let ballot = FailoverBallot(owner: owner, among: slots, in: keeper.now.ledger)
        commit(ballot, isPlanned: false, by: keeper) { [self] result in
          switch result {
          case .failure(let fault): return end(owner, "\(fault)")
          case .success(0): break
          case .success(let count):
            cluster.node.log.warn(
              "the slots of a silent node fail over",
              ["peer": .of(name(owner)), "slots": .of(count)])
          }
          end(owner, nil)
        }
      }
    }
  }

  /// Leads the poll or the commit of an owner's switchover.
  private func lead(
    _ request: ClusterSwitchoverRequest, _ slots: Set<UInt16>, of owner: NodeID,
    _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let keeper = cluster.keeper, isFit, patience.nanoseconds > 0 else {
      return reply(.failure(Fault(.unavailable, "\(cluster.name) leads no failover")))
    }
    keeper.refresh { [self] fault in
      if let fault { return reply(.failure(fault)) }
      let ballot = FailoverBallot(owner: owner, among: slots, in: keeper.now.ledger)
      guard request.commits else {
        return collect(ballot, promises: false, isPlanned: true) { poll in
          let found = poll.switchover(requiresSpace: request.requiresSpace)
          let answer = ClusterSwitchoverResponse(
            slots: SlotList.write(found.ready), outranked: SlotList.write(found.outranked))
          reply(.success(answer.encoded()))
        }
      }
      notePlanned(owner)
      commit(ballot, isPlanned: true, by: keeper) { result in
        let answer = ClusterSwitchoverResponse(revision: keeper.now.ledger.current.revision)
        reply(result.map { _ in answer.encoded() })
      }
    }
  }

  /// Collects the promises and changes the map. `done` gets the number of slots that have failed over.
  private func commit(
    _ blank: FailoverBallot, isPlanned: Bool, by keeper: RingKeeper,
    _ done: @escaping (Result<Int, Fault>) -> Void
  ) {
    // A voter that gets a new disk after this moment no longer knows its promise.
    let losses = keeper.now.relays.mapValues(\.losses)
    collect(blank, promises: true, isPlanned: isPlanned) { ballot in
      var count = 0
      keeper.change({ draft in
        let areKept = ballot.voters.allSatisfy { draft.relays[$0]?.losses == losses[$0] }
        count = areKept ? draft.ledger.failOver(by: ballot) : 0
      }) { result in done(result.map { _ in count }) }
    }
  }

  /// `obstacle`: the reason why slots stay with the silent owner.
  private func end(_ owner: NodeID, _ obstacle: String?) {
    leading.remove(owner)
    watch.receiveTried(owner, at: now)
    // The other followers may notice the silence a moment later.
    guard let obstacle, watch.isSilent(owner, at: now, times: 2),
      cluster.silence.isNews("failover \(owner)", at: now)
    else { return }
    cluster.node.log.warn(
      "the slots of a silent node cannot fail over",
      ["peer": .of(name(owner)), "why": .of(obstacle)])
  }

  private func name(_ id: NodeID) -> String { cluster.relays[id]?.name ?? "\(id)" }

  /// Asks all voters, and calls `done` once they have answered or every slot has an heir.
  private func collect(
    _ ballot: FailoverBallot, promises: Bool, isPlanned: Bool = false,
    _ done: @escaping (FailoverBallot) -> Void
  ) {
    let voters = ballot.voters
    if voters.isEmpty { return done(ballot) }
    let request = ClusterVoteRequest(
      owner: ballot.owner.value, version: ballot.map.version, revision: ballot.map.revision,
      slots: SlotList.write(ballot.slots), promises: promises, planned: isPlanned
    ).encoded()
    // The owner waits for its switchover no longer than for a failover, and one silent voter must not use that time up.
    let timeout = isPlanned ? Interval(nanoseconds: patience.nanoseconds / 2) : patience
    let gathering = VoteGathering(ballot, left: voters.count, done)
    for voter in voters {
      cluster.calls.ask(voter, "Vote", request, timeout: timeout) { result in
        let answer = (try? result.get()).flatMap { try? ClusterVoteResponse(decoding: $0) }
        gathering.receive(answer ?? ClusterVoteResponse(), from: voter)
      }
    }
  }

  // MARK: the voter

  private func vote(
    _ request: ClusterVoteRequest, _ slots: [UInt16], _ reply: @escaping ClusterCalls.Reply
  ) {
    let (owner, map) = (NodeID(request.owner), cluster.map.value)
    let lacksSpace = switchover.lacksSpace
    let answer: @Sendable (Result<[FailoverVote], Fault>) -> Void = { result in
      reply(
        result.map {
          ClusterVoteResponse(votes: $0.map(ClusterVote.init), lacksSpace: lacksSpace).encoded()
        })
    }
    if map.revision < request.revision { cluster.wantMap(after: map.revision) }
    guard isFit, patience.nanoseconds > 0, map.version == request.version,
      let copies = cluster.copyKeeper
    else { return answer(.success([])) }
    // Slots gain nothing by leaving one node that stops for another.
    if request.planned, switchover.isStopping { return answer(.success([])) }
    guard request.promises else {
      let agrees = request.planned || isSilent(owner)
      return answer(.success(agrees ? copies.votes(on: slots, of: owner) : []))
    }
    plannedAt[owner] = request.planned ? now : nil
    copies.whenIdle(with: owner) { [self] in
      promisedAt = now
      copies.promise(slots, of: owner, version: request.version, answer)
    }
  }

  /// Ends promises whose failover has not come, once their owner is back.
  private func reopenIfDue() {
    guard let since = promisedAt, !isReopening, isFit, let copies = cluster.copyKeeper,
      now - since >= .milliseconds(Limits.failoverPromiseMilliseconds)
    else { return }
    let owners = copies.promisedOwners
    // The owner of a switchover speaks throughout, so its commit gets all the time that the owner waits for it.
    if now - since < patience, owners.contains(where: isPlanned) { return }
    promisedAt = owners.isEmpty ? nil : now
    guard owners.contains(where: { watch.isHeard($0, after: since) }) else { return }
    isReopening = true
    let request = ClusterReopenRequest(version: cluster.map.value.version).encoded()
    let asked = cluster.usesEtcd ? cluster.own : cluster.host
    cluster.calls.ask(asked, "Reopen", request, timeout: cluster.patience) { [self] _ in
      isReopening = false
    }
  }

  private func reopen(_ version: UInt64, _ reply: @escaping ClusterCalls.Reply) {
    guard let keeper = cluster.keeper, !cluster.isSealed else {
      return reply(.failure(Fault(.unavailable, "\(cluster.name) does not host the metadata")))
    }
    keeper.change({ $0.ledger.reopen(version: version) }) { reply($0.map { _ in [] }) }
  }
}

/// Counts the answers to one request for votes. On the cluster's loop.
private final class VoteGathering: @unchecked Sendable {
  private var ballot: FailoverBallot
  private var left: Int
  private var done: ((FailoverBallot) -> Void)?
  init(_ ballot: FailoverBallot, left: Int, _ done: @escaping (FailoverBallot) -> Void) {
    self.ballot = ballot
    self.left = left
    self.done = done
  }

  func receive(_ answer: ClusterVoteResponse, from voter: NodeID) {
    if done == nil { return }
    ballot.receive(answer.votes.map(FailoverVote.init), from: voter)
    if answer.lacksSpace { ballot.lackingSpace.insert(voter) }
    left -= 1
    if left == 0 || ballot.heirs.count == ballot.slots.count { done.take()?(ballot) }
  }
}
