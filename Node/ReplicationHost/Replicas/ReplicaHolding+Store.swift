import Engine
import NodeCore
import Replication
import SlotStore

// The comparison of a replica's log with its owner's. Both sides block on the disk.
extension ReplicaHolding {
  /// Reads the end of the replica's log, and its base. A log that cannot be read counts as empty.
  mutating func readEnd(hasLog: Bool, in store: Store) {
    last = hasLog ? (try? store.slotHead(slot)) ?? 0 : 0
    mark = (try? SlotRows.mark(slot, last, in: store)) ?? 0
    if !isEmpty { base = (try? SlotLossRows(store: store).loss(of: slot))?.base ?? 0 }
  }

  /// Whether the replica may have acknowledged messages that the owner's `store` lacks.
  func isLate(for store: Store, hasQuorum: Bool) -> Bool {
    guard last > 0 else { return false }
    let loss: SlotLossRow? = try? SlotLossRows(store: store).loss(of: slot)
    let isRollback: Bool = loss?.why == SlotLossReason.rolledBack.rawValue
    guard mayHaveLostMessages(base: loss?.base ?? 0, isRollback: isRollback, hasQuorum: hasQuorum)
    else { return false }
    guard let head = try? store.slotHead(slot), last <= head,
      let page = try? store.slotLog(slot, from: last, through: last, limitBytes: 1)
    else { return true }
    // An entry whose record retention has dropped here differs too.
    return page.rows.first?.record != nil && mark != (try? SlotRows.mark(slot, last, in: store))
  }
}
