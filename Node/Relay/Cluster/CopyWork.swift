import Base
import Engine
import Ring
import Store
import Token

/// A request's steps, as they are allowed: what they make of the disk is found beside the loop.
struct CopyWork: Sendable {
  enum Job: Sendable {
    case hold(UInt16, isNew: Bool, isOfOwner: Bool, isPartial: Bool, isVouched: Bool)
    case log(UInt16, [UInt8], anew: Bool)
    case state(UInt16, [UInt8], isFirst: Bool)
    case changes([UInt8], isOpen: Bool, position: UInt64, SlotTable<Void>)
  }
  struct Made: Sendable {
    var set = WriteSet()
    var holdings: [CopyHolding] = []
    var open: [UInt8] = []
    /// The position of the owner's log up to which each changed slot has come.
    var positions: [UInt16: UInt64] = [:]
    /// Slots that are not followed, and whose changes are not made.
    var passedOver: Set<UInt16> = []
    /// A large part was deleted.
    var isWhole = false
  }
  var jobs: [Job] = []
  /// Slots that cannot be followed.
  var later: [UInt16] = []
  /// Slots whose row about the copy changes.
  var marks: Set<UInt16> = []
  /// Slots whose copies come from a backup until this is written.
  var replaced: [UInt16] = []
  /// The copies as they were before this, in case it cannot be written.
  var before: [UInt16: CopyKeeper.Copy] = [:]
  private let open: [UInt8]

  init(open: [UInt8]) { self.open = open }

  /// Whether the work is a few changes, which need at most a look at usage rows.
  var isLight: Bool {
    var bytes = open.count
    for job in jobs {
      guard case .changes(let rows, _, _, _) = job else { return false }
      bytes += rows.count
    }
    return bytes <= Limits.copyInlineBytes
  }

  /// Blocks on the disk.
  func make(in store: Store) throws(Fault) -> Made {
    var made = Made(open: open)
    var used: Set<UInt16>?
    let claimed = jobs.compactMap { job -> UInt16? in
      if case .hold(let slot, _, _, _, _) = job { slot } else { nil }
    }
    for job in jobs {
      // The rest of a write that did not end here will not come.
      if case .changes = job {} else { made.open = [] }
      switch job {
      case .hold(let slot, let isNew, let isOfOwner, let isPartial, let isVouched):
        if used == nil { used = try SlotRows.used(of: claimed, in: store) }
        // Rows that no copy left belong to another life of the slot. One that cannot be read is copied anew.
        let last = isNew ? 0 : (try? store.slotHead(slot)) ?? 0
        var holding = CopyHolding(
          slot: slot, isLater: false, last: last,
          mark: (try? SlotRows.mark(slot, last, in: store)) ?? 0,
          isEmpty: used?.contains(slot) == false)
        holding.isOfOwner = isOfOwner
        holding.isPartial = isPartial
        holding.isVouched = isVouched
        if !holding.isEmpty {
          holding.base = (try? SlotLossRows(store: store).loss(of: slot))?.base ?? 0
        }
        made.holdings.append(holding)
      case .log(let slot, let rows, let anew):
        if anew, store.delete(SlotRows.copied(slot), into: &made.set) { made.isWhole = true }
        try put(rows, [slot: ()], position: nil, store, &made)
      case .state(let slot, let rows, let isFirst):
        var set = WriteSet()
        guard set.append(operations: rows) else { throw CopyWork.unreadable }
        var list: [SlotMoveCall.TableRow] = []
        unsafe set.forEach { op, table, key, value in
          guard op == 1, unsafe SlotRows.slot(of: table, key) == slot else { return }
          list.append(
            SlotMoveCall.TableRow(
              table: table, row: unsafe Row(key: [UInt8](key), value: [UInt8](value))))
        }
        if try SlotRows.put(slot, list, isFirst: isFirst, in: store, into: &made.set) {
          made.isWhole = true
        }
      case .changes(let rows, let isOpen, let position, let followed):
        if made.open.isEmpty { made.open = rows } else { made.open += rows }
        if isOpen { continue }
        try put(made.open, followed, position: position, store, &made)
        made.open = []
      }
    }
    return made
  }

  private static let unreadable = Fault(.badRequest, "rows of a copy that cannot be read")

  /// Adds operations of slots that are followed; those of others are passed over.
  private func put(
    _ rows: [UInt8], _ followed: SlotTable<Void>, position: UInt64?, _ store: Store,
    _ made: inout Made
  ) throws(Fault) {
    var given = WriteSet()
    guard given.append(operations: rows) else { throw CopyWork.unreadable }
    var fault: Fault?
    var last: UInt16?
    if made.set.isEmpty { made.set.bytes.reserveCapacity(rows.count + rows.count / 8) }
    unsafe given.forEachOperation { op, table, key, value, whole in
      guard let slot = unsafe SlotRows.slot(of: table, key) else { return }
      if slot != last {
        guard followed[slot] != nil else {
          made.passedOver.insert(slot)
          return
        }
        last = slot
        if let position { made.positions[slot] = position }
      }
      if op == 3 {
        guard unsafe SlotRows.holds(slot, table, from: key, to: value) else { return }
        if table == .slots {
          // Mostly there are few such rows or none, and the deletion of a whole range slows down reads near it.
          let range = unsafe SlotRange(table, from: [UInt8](key), to: [UInt8](value))
          if store.delete([range], into: &made.set) { made.isWhole = true }
          return
        }
      }
      if op != 3, unsafe !SlotRows.isLong(table, key) { return }
      if table == .tokens, unsafe key.first == UsageRow.kind {
        // Of two counts by one author the larger one is newer.
        do throws(Fault) {
          let row = unsafe Row(key: [UInt8](key), value: [UInt8](value))
          if let old = try store.get(.tokens, key: row.key),
            let here = UsageReport(row: row.key, old),
            let there = UsageReport(row: row.key, row.value), here.messages > there.messages
          {
            return
          }
        } catch { fault = error }
      }
      unsafe made.set.append(operation: whole)
    }
    if let fault { throw fault }
  }
}
