import ClusterMessages
import ControlPlane
import NodeCore
import Ownership
import PeerRpc
import Replication
import SlotStore

/// This node's part in elections that another node holds as a slot's owner, or for an operator.
struct ReplicaReports {
  private unowned let host: SlotHost

  /// Before the node listens for others.
  static func serve(on host: SlotHost) {
    let reports = ReplicaReports(host: host)
    host.cluster.serve(ClusterService.copies) { request, asker, reply throws(Fault) in
      try reports.voteAfterWrites(request, of: asker, reply)
    }
    host.cluster.serve(ClusterService.reviewed) { request, owner, reply throws(Fault) in
      try reports.accept(request, from: owner, reply)
    }
    host.cluster.serve(ClusterService.yield) { request, owner, reply throws(Fault) in
      try reports.commit(request, of: owner, reply)
    }
  }

  /// The last changes of an owner's former run may still be on their way to this disk. The owner keeps an answer, so one without
  /// them would have them set aside if the other follower is lost before the election ends.
  private func voteAfterWrites(
    _ request: ClusterCopiesRequest, of asker: NodeID,
    _ reply: @escaping ClusterCalls.Answer<ClusterCopiesResponse>
  ) throws(Fault) {
    guard request.recovers, host.follower.read({ $0.isBusy(with: asker) }) else {
      return try vote(request, of: asker, reply)
    }
    host.follower.whenIdle(with: asker) {
      do throws(Fault) { try vote(request, of: asker, reply) } catch { reply(.failure(error)) }
    }
  }

  private func vote(
    _ request: ClusterCopiesRequest, of asker: NodeID,
    _ reply: @escaping ClusterCalls.Answer<ClusterCopiesResponse>
  ) throws(Fault) {
    let cluster = host.cluster
    let view = host.follower.view
    let slots = try SlotList.read(request.slots).filter { Int($0) < view.map.slotCount }
    let isOwner = request.recovers || request.reviews
    // The right disk of a doubted node may still come, with newer replicas on it.
    guard !isOwner || cluster.status.phase == .proved else {
      throw Fault(.unavailable, "\(cluster.name) does not serve yet")
    }
    let later = Set(slots.filter { isOwner && !isQuiescent($0, for: asker, request, in: view) })
    let allowsFailover = cluster.settings.failoverAfter.nanoseconds > 0
    let known = host.follower.read { follower in
      slots.map { ($0, follower.testimony(on: $0, allowsFailover: allowsFailover, in: view)) }
    }
    let highest = cluster.node.highestBase.value
    // An owner that holds no election compares logs, before it lets replicas be deleted.
    let compared: Set<UInt16> = Set(slots.filter { !isOwner && view.map.owner(of: $0) == asker })
    cluster.node.store.read { store in
      let answer = Result { () throws(Fault) in
        let used = try SlotRows.used(of: slots, in: store)
        let holdings = known.compactMap { slot, testimony -> ClusterCopyHolding? in
          if later.contains(slot) { return ClusterCopyHolding(slot: UInt32(slot), later: true) }
          // Other callers take every replica in the answer for one that can be served.
          guard request.recovers || !testimony.voter.isPartial else { return nil }
          var holding: ReplicaHolding = ReplicaHolding(slot: slot, isEmpty: !used.contains(slot))
          if compared.contains(slot) { holding.readEnd(hasLog: !holding.isEmpty, in: store) }
          return ClusterCopyHolding(testimony, holding)
        }
        // A replica may have a base that neither this node nor the map has heard of.
        let replicated = (try? SlotLossRows(store: store).bases())?.values.max() ?? 0
        return ClusterCopiesResponse(holdings: holdings, highest: max(highest, replicated))
      }
      reply(answer)
    }
  }

  /// Rows of the slot's last owner become a replica once this node has the map, and has ended its hand-over.
  private func isQuiescent(
    _ slot: UInt16, for owner: NodeID, _ request: ClusterCopiesRequest,
    in view: ReplicaFollower.View
  ) -> Bool {
    guard view.map.owner(of: slot) == owner else { return false }
    if request.reviews { return host.moves.sources[slot] == nil && host.moves.states.isIdle(slot) }
    return view.isIdle(slot) && view.map.followerSlice(of: slot).contains(host.cluster.own)
  }

  /// Promises the slots that this node has won. It may have lost its disk since it has voted.
  private func accept(
    _ request: ClusterYieldRequest, from owner: NodeID,
    _ reply: @escaping ClusterCalls.Answer<ClusterEmpty>
  ) throws(Fault) {
    try host.cluster.node.note(highest: request.highest)
    let won = request.slots.map { (UInt16(clamping: $0.slot), $0.epoch, $0.replica?.rank ?? .none) }
    host.follower.whenIdle(with: owner) { [host] in
      let map = host.cluster.map.value
      guard request.version == 0 || request.version == map.version else {
        return reply(.failure(Fault(.unavailable, "\(host.cluster.name) has another map")))
      }
      guard host.isFit, host.follower.read({ $0.canAccept(won, in: map) }) else {
        let text = "\(host.cluster.name) does not serve, or lacks the replicas"
        return reply(.failure(Fault(.conflict, text)))
      }
      let slots = won.map(\.0)
      host.election.notePromise(to: owner)
      host.recovery.forget(slots, keepingDoubts: true)
      host.follower.persist { follower in
        for slot in slots { follower.promise(slot, in: map) }
        return slots
      } then: {
        reply($0.map { .failure($0) } ?? .success(ClusterEmpty()))
      }
    }
  }

  private func commit(
    _ request: ClusterYieldRequest, of owner: NodeID,
    _ reply: @escaping ClusterCalls.Answer<ClusterEmpty>
  ) throws(Fault) {
    let node = host.cluster.node
    try node.note(highest: request.highest)
    let slots = (request.slots + request.checked).map {
      (UInt16(clamping: $0.slot), $0.epoch, NodeID($0.heir))
    }
    let highest = node.highestBase.value
    let version = request.version == 0 ? nil : request.version
    let outdated = Fault(.unavailable, "the map has changed since the election")
    func record(in ledger: inout RingLedger) -> Bool {
      ledger.yield(slots, of: owner, version: version, isClean: request.clean, highest: highest)
    }
    let keeper = try host.cluster.requireKeeper()
    guard request.checked.isEmpty else {
      return keeper.refresh { fault in
        var copy = keeper.now.ledger
        reply(
          fault == nil && record(in: &copy) ? .success(ClusterEmpty()) : .failure(fault ?? outdated)
        )
      }
    }
    keeper.change({ draft throws(Fault) in
      if !record(in: &draft.ledger) { throw outdated }
    }) { reply($0.map { _ in ClusterEmpty() }) }
  }
}
