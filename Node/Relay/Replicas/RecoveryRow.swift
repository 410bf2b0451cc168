import Base
import ClusterMessages
import Codec
import Ownership
import Replication
import Ring
import Store

/// The row `lu` in table `meta` (`ClusterRecovery`): whether the last run stopped cleanly, and the ranks of the slots that it
/// has not compared with their replicas. A directory without the row counts as stopped cleanly.
struct RecoveryRow {
  var ranks: [UInt16: ReplicaRank] = [:]
  var isClean = true

  private static let key = Array("lu".utf8)

  var set: WriteSet {
    let slots = ranks.sorted { $0.key < $1.key }.map {
      ClusterCopyHolding(ReplicaTestimony(rank: $1), of: $0, in: [$0])
    }
    var set = WriteSet()
    set.put(
      .meta, key: Self.key, value: ClusterRecovery(uncompared: slots, clean: isClean).encoded())
    return set
  }

  /// Ranks every slot as the disk has it, and notes that a run has begun. Before the run takes its incarnation.
  /// `isRestored`: the directory is a backup, whose slots have a review instead.
  static func begin(in store: Store, isRestored: Bool) throws(Fault) -> RecoveryRow {
    var (row, kept) = (RecoveryRow(), [UInt16: ReplicaRank]())
    if let value = try store.get(.meta, key: key) {
      guard let last = try? ClusterRecovery(decoding: value) else {
        throw Fault(.damaged, "the row that says how the last run stopped cannot be read")
      }
      row.isClean = last.clean
      for one in last.uncompared { kept[UInt16(clamping: one.slot)] = one.rank }
    }
    let cluster = ClusterRows(store: store)
    if !isRestored, let own = try cluster.identity()?.node, let map = try cluster.map(),
      map.version > 0
    {
      let (replicas, incarnation) = (
        try ReplicaRows.all(in: store), try cluster.incarnationOfLastRun(of: own)
      )
      // A hand-over that is complete has all of its epoch, and so has what its source keeps.
      func handedOver(in epoch: UInt64) -> ReplicaRank {
        ReplicaRank(epoch: epoch + 1, incarnation: 0, position: 0)
      }
      for slot in 0..<UInt16(clamping: map.slotCount) {
        if let replica = replicas[slot] {
          row.ranks[slot] = replica.state == .sealed ? handedOver(in: replica.epoch) : replica.rank
        } else if map.owner(of: slot) == own {
          row.ranks[slot] =
            kept[slot]
            ?? ReplicaRank(
              epoch: map.epoch(of: slot), incarnation: incarnation,
              position: store.recoveredSequence)
        } else {
          row.ranks[slot] = ReplicaRank.none
        }
      }
      for arrival in try SlotMoveRow.all(in: store).copies where arrival.complete != nil {
        row.ranks[arrival.id.slot] = max(
          row.ranks[arrival.id.slot] ?? .none, handedOver(in: arrival.id.epoch))
      }
    }
    try store.write(RecoveryRow(ranks: row.ranks, isClean: false).set, synced: false)
    return row
  }
}
