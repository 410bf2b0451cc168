import ClusterMessages
import ControlPlane
import NodeCore
import Ownership
import PeerRpc
import Replication
import SlotStore

/// Deletes the replicas that no map needs on this node any more, once their owners agree.
///
/// An owner agrees when all replicas that the map assigns are in sync. A slot that moves away leaves such a surplus replica
/// behind.
final class ReplicaSweeper: @unchecked Sendable {
  private unowned let host: SlotHost
  private var isAsking = false

  private static let timeout: Interval = .seconds(5)

  /// Before the node listens for others.
  init(host: SlotHost) {
    self.host = host
    host.cluster.serve(ClusterService.copied) { [self] request, holder, reply throws(Fault) in
      let slots = try SlotList.read(request.slots).filter { isSurplus($0, at: holder) }
      setAsideLateReplicas(of: slots, at: holder) { [self] fault in
        if let fault { return reply(.failure(fault)) }
        let agreed: [UInt16] = slots.filter { isSurplus($0, at: holder) }
        reply(.success(ClusterCopiedResponse(slots: SlotList.write(agreed))))
      }
    }
  }

  /// Asks one owner.
  func sweep() {
    let cluster = host.cluster
    cluster.loop.assertCurrent()
    let map = cluster.map.value
    guard !isAsking,
      let (owner, slots) = host.follower.read({ $0.surplus(in: map) }).randomElement(),
      owner != .none
    else { return }
    isAsking = true
    let request = ClusterCopiedRequest(slots: SlotList.write(slots))
    cluster.calls.ask(owner, ClusterService.copied, request, timeout: Self.timeout) {
      [self] result in
      isAsking = false
      guard let agreed = try? SlotList.read(result.get().slots),
        cluster.map.value == map
      else { return }
      for slot in agreed where slots.contains(slot) { drop(slot, by: map) }
    }
  }

  /// Whether this node owns the slot, and does without its replica on `holder`.
  private func isSurplus(_ slot: UInt16, at holder: NodeID) -> Bool {
    let map = host.cluster.map.value
    guard Int(slot) < map.slotCount, map.owner(of: slot) == host.cluster.own, !host.isPinned(slot)
    else { return false }
    // A replica that is sent no changes is worth less each day.
    if !host.cluster.settings.replicates { return true }
    let followers = map.followerSlice(of: slot)
    return !followers.contains(holder)
      && (followers.isEmpty || host.leader.facts.value.isReplicated[slot] == true)
  }

  /// Has `holder` take a backup if its replicas have messages that this disk lacks. `done` is called on the cluster's loop.
  private func setAsideLateReplicas(
    of slots: [UInt16], at holder: NodeID, _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    if slots.isEmpty { return done(nil) }
    let cluster: ClusterHost = host.cluster
    let request: ClusterCopiesRequest = ClusterCopiesRequest(slots: SlotList.write(slots))
    cluster.calls.ask(holder, ClusterService.copies, request, timeout: Self.timeout) { result in
      guard let answer = try? result.get() else { return done(result.fault) }
      cluster.node.store.read { store in
        // Retention can shorten this log below a surplus replica's, so only a missed base counts, as with a quorum.
        let late: [UInt16] = answer.holdings.prefix(slots.count).map { ReplicaHolding($0) }
          .filter { $0.isLate(for: store, hasQuorum: true) }.map(\.slot)
        cluster.loop.post {
          if late.isEmpty { return done(nil) }
          let order: ClusterSetAsideRequest = ClusterSetAsideRequest(slots: SlotList.write(late))
          cluster.calls.ask(holder, ClusterService.setAside, order, timeout: Self.timeout) {
            done($0.fault)
          }
        }
      }
    }
  }

  private func drop(_ slot: UInt16, by map: RingMap) {
    let moves = host.moves!
    guard moves.isIdle(slot),
      host.follower.read({ $0.replicas[slot]?.standing.isPromised(slot, in: map) }) != true
    else { return }
    moves.states.begin(.changing, slot)
    var set = WriteSet()
    let replica = host.follower.giveUp(slot, into: &set)
    host.follower.whenIdle(with: replica?.owner ?? .none) { [set] in
      moves.erase(SlotRows.copied(slot), set) { _ in
        moves.states.end(slot)
        moves.freed(slot)
      }
    }
  }
}
