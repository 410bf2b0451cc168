import Engine
import NodeCore
import Replication
import SlotStore
import Token

/// The rows that a `ReplicaWrite` makes, as one write of this node.
struct ReplicaBatch: Sendable {
  var set = WriteSet()
  private(set) var outcome = ReplicaWrite.Outcome()
  /// A large range is deleted.
  private(set) var needsFlush = false
  private let store: Store
  /// False on a loop: the batch is then given up at the first row that only the disk has.
  private let mayBlock: Bool
  private var isGivenUp = false
  /// The sequences of the records that pages of logs have put into `set`.
  private var paged: [ChannelID: [UInt64]] = [:]

  private static let unreadable = Fault(.badRequest, "rows of a replica that cannot be read")

  /// Blocks on the disk.
  init(_ jobs: [ReplicaWrite.Job], in store: Store) throws(Fault) {
    self.store = store
    mayBlock = true
    try add(jobs)
  }

  /// nil: the write is more than a few changes, needs the disk, or cannot be read.
  init?(withoutBlocking write: ReplicaWrite, in store: Store) {
    self.store = store
    mayBlock = false
    var bytes = 0
    for job in write.jobs {
      guard case .changes(let rows, _, _) = job else { return nil }
      bytes += rows.count
    }
    guard bytes <= Limits.replicationInlineBytes, (try? add(write.jobs)) != nil, !isGivenUp else {
      return nil
    }
  }

  private mutating func add(_ jobs: [ReplicaWrite.Job]) throws(Fault) {
    let claimed = jobs.compactMap {
      if case .report(let holding, _) = $0 { holding.slot } else { nil }
    }
    let used = claimed.isEmpty ? [] : try SlotRows.used(of: claimed, in: store)
    let bytes: Int = jobs.reduce(0) { $0 + $1.rowBytes }
    // The replicas' own rows follow, and must not move the others.
    if bytes > 0 { set.bytes.reserveCapacity(bytes + bytes / 8 + 256) }
    for job in jobs {
      switch job {
      case .report(var holding, let isNew):
        let slot = holding.slot
        holding.isEmpty = !used.contains(slot)
        // Rows that no replica left belong to another life of the slot.
        holding.readEnd(hasLog: !isNew, in: store)
        outcome.holdings.append(holding)
      case .log(let slot, let rows, let anew):
        if anew, store.delete(SlotRows.copied(slot), into: &set) { needsFlush = true }
        try add(rows, [slot: ()], position: nil)
      case .state(let slot, let rows, let isFirst):
        var given = WriteSet()
        guard given.append(operations: rows) else { throw Self.unreadable }
        var list: [SlotMoveCall.TableRow] = []
        unsafe given.forEach { op, table, key, value in
          guard op == 1, unsafe SlotRows.slot(of: table, key) == slot else { return }
          list.append(
            SlotMoveCall.TableRow(
              table: table, row: unsafe Row(key: [UInt8](key), value: [UInt8](value))))
        }
        if try SlotRows.put(slot, list, isFirst: isFirst, unwritten: paged, in: store, into: &set) {
          needsFlush = true
        }
      case .changes(let rows, let position, let followed):
        try add(rows, followed, position: position)
      }
    }
  }

  /// Adds the operations of followed slots, and passes over the others.
  private mutating func add(_ rows: [UInt8], _ followed: SlotTable<Void>, position: UInt64?)
    throws(Fault)
  {
    var given = WriteSet()
    guard given.append(operations: rows) else { throw Self.unreadable }
    var fault: Fault?
    var last: UInt16?
    unsafe given.forEachOperation { op, table, key, value, whole in
      guard let slot = unsafe SlotRows.slot(of: table, key) else { return }
      if slot != last {
        guard followed[slot] != nil else {
          outcome.passedOver.insert(slot)
          return
        }
        last = slot
        if let position { outcome.note(slot, at: position) }
      }
      if op == 3 {
        guard unsafe SlotRows.holds(slot, table, from: key, to: value) else { return }
        if table == .slots {
          return delete(unsafe SlotRange(table, from: [UInt8](key), to: [UInt8](value)))
        }
      } else if unsafe !SlotRows.isLong(table, key) {
        return
      }
      do throws(Fault) {
        if table == .tokens, unsafe key.first == UsageRow.kind,
          try isOutdated(unsafe Row(key: [UInt8](key), value: [UInt8](value)))
        {
          return
        }
      } catch { fault = error }
      if position == nil, op == 1, table == .records,
        let record = RecordKey.parse(unsafe [UInt8](key))
      {
        paged[record.channel, default: []].append(record.first)
      }
      unsafe set.append(operation: whole)
    }
    if let fault { throw fault }
  }

  /// Mostly such a range has few rows or none, and the deletion of a whole range slows down reads near it.
  private mutating func delete(_ range: SlotRange) {
    guard mayBlock else { return isGivenUp = true }
    if store.delete([range], into: &set) { needsFlush = true }
  }

  /// The larger of two usage counts by one author is the newer.
  private mutating func isOutdated(_ row: Row) throws(Fault) -> Bool {
    let old = mayBlock ? try store.get(.tokens, key: row.key) : store.recent(.tokens, key: row.key)
    if old == nil, !mayBlock { isGivenUp = true }
    guard let old, let here = UsageReport(row: row.key, old),
      let there = UsageReport(row: row.key, row.value)
    else { return false }
    return here.messages > there.messages
  }
}

extension ReplicaWrite.Job {
  fileprivate var rowBytes: Int {
    switch self {
    case .report: 0
    case .log(_, let rows, _), .state(_, let rows, _), .changes(let rows, _, _): rows.count
    }
  }
}
