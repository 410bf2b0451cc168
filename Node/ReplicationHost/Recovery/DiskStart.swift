package import NodeCore
import Ownership
import Replication
import SlotStore
import Token

/// The first steps on a data directory, before anything is served. Each can be repeated after a crash.
package enum DiskStart {
  /// The multiples of `Limits.lossStride` between two restores of one backup in a cluster, where each node raises several bases.
  private static let basesPerRestore: UInt64 = 16
  /// Steps beyond about a year of age take one base each, so that the sequences suffice for a backup of any age.
  private static let mostSpacedSteps: UInt64 = 50_000

  /// Notes a restore or a torn tail, and judges the disk.
  /// - Returns: the record for the elections of a cluster's node; nil: the node is alone.
  package static func begin(on node: NodeContext, bootID: String) throws(Fault) -> RecoveryRow? {
    let store = node.store!
    let mark = try BackupMark(in: node.settings.data)
    if let mark { try noteRestore(mark, in: store) }
    var row: RecoveryRow?
    if try ClusterRows(store: store).identity() != nil || node.settings.cluster != nil {
      row = try RecoveryRow(
        beginningIn: store, isBackup: mark != nil,
        isSynced: node.settings.durability.survivesPowerCut, bootID: bootID)
    }
    node.restoration.value = try Restoration(in: store)
    guard mark != nil || !store.openingNotes.isEmpty else { return row }
    // Without a map this disk is the only voter, and wins every slot uncleanly.
    if row?.disk.ranks.isEmpty != false {
      var set = WriteSet()
      let reason: SlotLossReason = mark == nil ? .tornTail : .restored
      let base = try NewBase(for: SlotLossRows.everySlot, reason, by: nil, on: node, into: &set)
      try store.write(set, synced: true)
      if let mark {
        node.log.warn(
          "started on a backup: later data is lost, and channels continue at a new base",
          ["taken": .of(Timestamp.text(mark.taken)), "from_sequence": .of(base.value)])
      }
    } else if let mark {
      node.log.warn(
        "started on a backup: each slot continues from its newest replica",
        ["taken": .of(Timestamp.text(mark.taken))])
    }
    try endKeyPackages(in: store)
    if mark != nil { try BackupMark.remove(from: node.settings.data) }
    return row
  }

  /// Records the restore, and skips the bases that earlier restores of this backup may have used.
  static func noteRestore(_ mark: BackupMark, in store: Store) throws(Fault) {
    let now = Timestamp.now()
    var set = WriteSet()
    set.put(.meta, key: Restoration.key, value: Restoration(taken: mark.taken, begun: now).value)
    set.put(.meta, key: Restoration.reviewedKey, value: bigEndianBytes(now.nanoseconds))
    var skipped = mark.step(at: now) - 1
    let cluster = ClusterRows(store: store)
    if let own = try cluster.identity()?.node, let map = try cluster.map() {
      try abandonMoves(of: own, by: map, in: store, into: &set)
      skipped += (basesPerRestore - 1) * min(skipped, mostSpacedSteps)
    }
    try SlotLossRows(store: store).skip(skipped, into: &set)
    try store.write(set, synced: true)
  }

  /// Turns the hand-overs of the backup into replicas: their other side has gone on since, and would never end them.
  private static func abandonMoves(
    of own: NodeID, by map: RingMap, in store: Store, into set: inout WriteSet
  ) throws(Fault) {
    func keep(_ move: SlotMoveID, as state: Replica.State) {
      let replica = Replica(owner: map.owner(of: move.slot), epoch: move.epoch, state: state)
      ReplicaRows.put(replica, of: move.slot, into: &set)
    }
    let (intents, arrivals) = try SlotMoveRow.all(in: store)
    for move in intents.map(\.move) {
      SlotMoveRow.deleteIntent(of: move.slot, into: &set)
      if map.owner(of: move.slot) != own { keep(move, as: .consistent) }
    }
    for arrival in arrivals {
      set.delete(.meta, key: SlotMoveRow.copyKey(arrival.id.slot))
      let isComplete = arrival.complete != nil
      if !isComplete || map.owner(of: arrival.id.slot) != own {
        keep(arrival.id, as: isComplete ? .consistent : .partial)
      }
    }
  }

  /// Marks key packages that waited as used: each may have been given out after the copy was made, and no package is given
  /// out twice. Their agents see that few are left, and upload more. A second call changes nothing.
  private static func endKeyPackages(in store: Store) throws(Fault) {
    let range = TokenRows.keyPackages
    var sets = [WriteSet()]
    try unsafe store.scan(.tokens, from: range.from, to: range.to, bulk: true) { key, value in
      let row = unsafe Row(key: [UInt8](key), value: [UInt8](value))
      guard let used = TokenRows.afterRestore(row) else { return true }
      sets[sets.count - 1].put(.tokens, key: used.key, value: used.value)
      if sets[sets.count - 1].bytes.count > Limits.commitBatchBytes { sets.append(WriteSet()) }
      return true
    }
    for set in sets where !set.isEmpty { try store.write(set, synced: true) }
  }
}
