import Engine
import NodeCore
import Replication
import SlotStore

// The comparison of a replica's log with its owner's. Both sides block on the disk.
extension ReplicaHolding {
  /// Reads the end of the replica's log, and its base.
  mutating func readEnd(hasLog: Bool, in store: Store) {
    let head: UInt64? = hasLog ? try? store.slotHead(slot) : 0
    let headMark: UInt64? = head.flatMap { try? SlotRows.mark(slot, $0, in: store) }
    setEnd(last: head, mark: headMark)
    if !isEmpty { base = (try? SlotLossRows(store: store).loss(of: slot))?.base ?? 0 }
  }

  /// Whether the replica may have acknowledged messages that the owner's `store` lacks.
  func isLate(for store: Store, hasQuorum: Bool) -> Bool {
    let read: Result<SlotLossRow?, Fault> = Result { () throws(Fault) in
      try SlotLossRows(store: store).loss(of: slot)
    }
    let loss: SlotLossRow? = try? read.get()
    let ownerBase: UInt64? = read.fault == nil ? loss?.base ?? 0 : nil
    let isRollback: Bool = loss?.why == SlotLossReason.rolledBack.rawValue
    return mayHaveLostMessages(base: ownerBase, isRollback: isRollback, hasQuorum: hasQuorum)
      && differs(from: (try? ownerEntry(in: store)) ?? .missing, base: ownerBase)
  }

  private func ownerEntry(in store: Store) throws(Fault) -> OwnerEntry {
    guard try last <= store.slotHead(slot) else { return .missing }
    guard
      try store.slotLog(slot, from: last, through: last, limitBytes: 1).rows.first?.record != nil
    else { return .trimmed }
    return .present(mark: try SlotRows.mark(slot, last, in: store))
  }
}
