import ClusterMessages
import Membership
import NodeCore
import PeerRpc
import Replication
import SlotStore

/// The new owners of slots whose owner an operator gives up.
struct Successors: Sendable {
  /// Decides the slots that are not in `clean`.
  var ballot: ForcedBallot
  /// The slots that can fail over, or have: they lose no acknowledged change.
  var clean: Set<UInt16> = []

  /// The slots that continue from replicas.
  var slots: Set<UInt16> { ballot.slots.union(clean) }
}

/// Collects the votes for `node forget`, `node replace` and `ring apply`, on the cluster's loop of a node with a keeper.
///
/// Slots fail over where they can, also in a cluster whose failovers are off: the followers' promises fence the owner, which
/// makes the election clean. The remaining slots are left to a `ForcedBallot`.
struct SuccessorPoll: Sendable {
  unowned let local: LocalNode
  unowned let roster: Roster
  unowned let members: MembershipHost
  let keeper: RingKeeper

  private enum Answer {
    case replicas(NodeID, Result<ClusterCopiesResponse, Fault>)
    case canFailOver([UInt16])
  }

  /// Finds successors among the nodes that stay. With `commits` the clean slots have failed over when `done` runs; the caller
  /// applies the ballot. Fails if a node that is up does not answer, as it may have the best replica.
  func run(
    for slots: [UInt16], among nodes: [RingNode], commits: Bool,
    _ done: @escaping (Result<Successors, Fault>) -> Void
  ) {
    let map = keeper.now.ledger.current
    let staying = Set(slots.isEmpty ? [] : nodes.filter { $0.state != .gone }.map(\.id))
    // A follower that is given up too must not win.
    let eligible = slots.filter { map.followerSlice(of: $0).allSatisfy(staying.contains) }
    let byOwner = Dictionary(grouping: eligible, by: map.owner(of:))
    // Both questions are asked at once: each may wait for the nodes of a lost region, and the operator's call must outlast that.
    gather(staying.union(byOwner.keys).sorted()) { id, end in
      if let owned = byOwner[id] {
        orderFailover(of: owned, from: id, commits: false) { end(.canFailOver($0)) }
      } else {
        askForReplicas(of: slots, at: id) { end(.replicas(id, $0)) }
      }
    } then: { (answers: [Answer]) in
      let result = Result { () throws(Fault) in try count(answers, in: map) }
      guard commits, case .success(let found) = result else { return done(result) }
      failOver(found, since: map) { done(.success($0)) }
    }
  }

  private func count(_ answers: [Answer], in map: RingMap) throws(Fault) -> Successors {
    var found = Successors(ballot: ForcedBallot(in: map))
    found.ballot.receive(highestBase: local.node.highestBase.value)
    for answer in answers {
      switch answer {
      case .canFailOver(let slots): found.clean.formUnion(slots)
      case .replicas(let id, .success(let report)):
        found.ballot.receive(highestBase: report.highest)
        for one in report.holdings {
          let rank = ReplicaRank(
            epoch: one.epoch, incarnation: one.incarnation, position: one.position)
          found.ballot.receive(rank, isEmpty: one.empty, of: UInt16(clamping: one.slot), from: id)
        }
      case .replicas(let id, .failure(let fault)):
        // A version without replication has no replicas.
        if fault.code != .unimplemented, isAlive(id) {
          throw Fault(
            .unavailable, "\(roster.name(of: id)) does not report its replicas: try again")
        }
      }
    }
    return found
  }

  /// Fails the clean slots over. The map then says which of them have left their owner without a loss.
  private func failOver(
    _ polled: Successors, since before: RingMap, _ done: @escaping (Successors) -> Void
  ) {
    let byOwner = Dictionary(grouping: polled.clean.sorted(), by: before.owner(of:))
    gather(byOwner.sorted { $0.key < $1.key }) { owned, end in
      orderFailover(of: owned.value, from: owned.key, commits: true, end)
    } then: { (_: [[UInt16]]) in
      let map = keeper.now.ledger.current
      var found = polled
      found.clean = polled.slots.filter {
        map.owner(of: $0) != before.owner(of: $0)
          && map.succession(of: $0, since: before.epoch(of: $0)) <= .clean
      }
      done(found)
    }
  }

  /// Has this node lead a failover. After a poll, `done` gets the slots that could fail over.
  private func orderFailover(
    of slots: [UInt16], from owner: NodeID, commits: Bool,
    _ done: @escaping @Sendable ([UInt16]) -> Void
  ) {
    var request = ClusterSwitchoverRequest(slots: SlotList.write(slots), commits: commits)
    request.givenUp = owner.value
    local.calls.ask(local.own, ClusterService.switchover, request, timeout: local.callTimeout) {
      result in
      let answer = (try? result.get()) ?? ClusterSwitchoverResponse()
      done([answer.slots, answer.outranked].flatMap { (try? SlotList.read($0)) ?? [] })
    }
  }

  private func askForReplicas(
    of slots: [UInt16], at id: NodeID,
    _ done: @escaping @Sendable (Result<ClusterCopiesResponse, Fault>) -> Void
  ) {
    let request = ClusterCopiesRequest(slots: SlotList.write(slots))
    let timeout = isAlive(id) ? local.callTimeout : .seconds(2)
    local.calls.ask(id, ClusterService.copies, request, timeout: timeout) { done($0) }
  }

  private func isAlive(_ id: NodeID) -> Bool {
    id == local.own || members.membership?.member(id)?.state == .alive
  }
}
