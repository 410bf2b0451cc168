import Base
import ClusterMessages
import Codec
import Loop
import Report
import Ring
import Settings

/// Gives the slots of a silent owner to its followers. Every node votes; a node with a keeper also leads failovers, and several
/// may do so at once. On the cluster's loop.
///
/// A failover is a poll that binds nobody, a read of the metadata, the followers' promises, and one change of the map. So no
/// follower turns from its owner unless the failover is about to succeed.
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

  /// Before the node listens for others.
  init(cluster: ClusterHost) {
    self.cluster = cluster
    loop = cluster.loop
    patience = cluster.settings.failoverAfter
    watch = OwnerWatch(own: cluster.own, patience: patience)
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
    loop.post { [self] in tick() }
  }

  private var now: Instant { loop.now.monotonic }

  /// The node runs on a directory that the cluster knows, and belongs to the cluster.
  private var isFit: Bool {
    cluster.proof.phase == .proved && !cluster.exile.isOn && !cluster.isSealed
  }

  func receiveWord(of owner: NodeID) { watch.receiveWord(of: owner, at: now) }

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
        let losses = keeper.now.relays.mapValues(\.losses)
        collect(ballot, promises: true) { [self] in commit($0, losses, by: keeper) }
      }
    }
  }

  /// `losses`: the nodes' accepted losses before the promises. A voter on a new disk no longer knows its promise.
  private func commit(_ ballot: FailoverBallot, _ losses: [NodeID: UInt64], by keeper: RingKeeper) {
    var count = 0
    keeper.change({ draft in
      let areKept = ballot.voters.allSatisfy { draft.relays[$0]?.losses == losses[$0] }
      count = areKept ? draft.ledger.failOver(by: ballot) : 0
    }) { [self] result in
      if case .failure(let fault) = result { return end(ballot.owner, "\(fault)") }
      if count > 0 {
        cluster.node.log.warn(
          "the slots of a silent node fail over",
          ["peer": .of(name(ballot.owner)), "slots": .of(count)])
      }
      end(ballot.owner, nil)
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
    _ ballot: FailoverBallot, promises: Bool, _ done: @escaping (FailoverBallot) -> Void
  ) {
    let voters = ballot.voters
    if voters.isEmpty { return done(ballot) }
    let request = ClusterVoteRequest(
      owner: ballot.owner.value, version: ballot.map.version, revision: ballot.map.revision,
      slots: SlotList.write(ballot.slots), promises: promises
    ).encoded()
    let gathering = VoteGathering(ballot, left: voters.count, done)
    for voter in voters {
      cluster.calls.ask(voter, "Vote", request, timeout: patience) { result in
        let answer = (try? result.get()).flatMap { try? ClusterVoteResponse(decoding: $0) }
        gathering.receive(answer?.votes.map(FailoverVote.init) ?? [], from: voter)
      }
    }
  }

  // MARK: the voter

  private func vote(
    _ request: ClusterVoteRequest, _ slots: [UInt16], _ reply: @escaping ClusterCalls.Reply
  ) {
    let (owner, map) = (NodeID(request.owner), cluster.map.value)
    let answer: @Sendable (Result<[FailoverVote], Fault>) -> Void = { result in
      reply(result.map { ClusterVoteResponse(votes: $0.map(ClusterVote.init)).encoded() })
    }
    if map.revision < request.revision { cluster.wantMap(after: map.revision) }
    guard isFit, patience.nanoseconds > 0, map.version == request.version,
      let copies = cluster.copyKeeper
    else { return answer(.success([])) }
    guard request.promises else {
      return answer(.success(isSilent(owner) ? copies.votes(on: slots, of: owner) : []))
    }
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

  func receive(_ votes: [FailoverVote], from voter: NodeID) {
    if done == nil { return }
    ballot.receive(votes, from: voter)
    left -= 1
    if left == 0 || ballot.heirs.count == ballot.slots.count { done.take()?(ballot) }
  }
}
