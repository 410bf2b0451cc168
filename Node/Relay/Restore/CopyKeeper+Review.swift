import Base
import ClusterMessages
import Codec
import Engine
import Loop
import Ring
import Settings
import Store

extension CopyKeeper {
  /// Reports the versions of this node's copies to an owner that was restored from a backup.
  func report(_ slots: [UInt16], to owner: NodeID, _ reply: @escaping ClusterCalls.Reply) {
    // The right disk of a doubted node may still come, with newer replicas on it.
    guard cluster.proof.phase == .proved, let review = cluster.review, let moves = cluster.moves
    else { return reply(.failure(Fault(.unavailable, "\(cluster.name) does not serve yet"))) }
    let map = cluster.map.value
    // Rows of the slot's last owner become a copy once that node has the map, and has ended its hand-over.
    let later = Set(
      slots.filter {
        Int($0) >= map.slotCount || map.owner(of: $0) != owner || moves.sources[$0] != nil
      })
    let usable = slots.filter { !later.contains($0) && copies[$0]?.state ?? .partial != .partial }
    let allowsFailover = cluster.settings.failoverAfter.nanoseconds > 0
    let known = usable.map { (slot: $0, rank: copies[$0]!.rank, backup: review.backup(of: $0)) }
    node.store.read { store in
      reply(
        Result { () throws(Fault) in
          let digests = try RestoredRows(store: store).digests(of: usable)
          var holdings = later.sorted().map { ClusterCopyHolding(slot: UInt32($0), later: true) }
          for (slot, rank, backup) in known {
            let base = try SlotLossRows(store: store).loss(of: slot)?.base ?? 0
            var replica = ReviewedReplica(
              version: SlotVersion(base: base, rank: rank, digest: digests[slot]),
              takesOver: allowsFailover)
            // This node's own restore has raised the base of a copy that is no newer for it.
            if let backup, backup.digest == digests[slot] {
              replica = ReviewedReplica(version: backup, takesOver: true)
            }
            holdings.append(ClusterCopyHolding(replica, of: slot))
          }
          return ClusterCopiesResponse(holdings: holdings, reviews: true).encoded()
        })
    }
  }
}
