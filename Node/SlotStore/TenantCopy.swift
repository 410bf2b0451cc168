package import Base
import Engine
import Ownership
import Ring
package import Store
import Token

/// Makes the writes that copy a tenant's rows from a hash slot into its substitute, which was empty at first.
///
/// The copy has *rounds*. Each copies the records that are new since the round before. A *final* round, during which the tenant
/// is frozen, also replaces all other rows. The substitute must take every page, in order. Each function that takes a store
/// blocks on the disk.
///
/// A channel's id gets the substitute's bits. Its records keep their sequences, and get new checksums and a new hash chain;
/// damage is copied as it is. Grants, invites and revocation logs keep naming the channel by its first id, so no right is
/// rewritten.
package struct TenantCopy: Sendable {
  /// The substitute as its owner found it when the copy began.
  package struct Target: Sendable {
    package let slot: UInt16
    package let epoch: UInt64
    /// The next index of its log.
    package var nextIndex: UInt64
    /// The base of its last loss; 0: it has had none.
    package let base: UInt64

    package init(slot: UInt16, epoch: UInt64, nextIndex: UInt64, base: UInt64) {
      self.slot = slot
      self.epoch = epoch
      self.nextIndex = nextIndex
      self.base = base
    }

    /// Writes an entry of the log. The key of a deletion has no record.
    fileprivate mutating func log(_ key: [UInt8], _ record: [UInt8]?, into set: inout WriteSet) {
      let entry = SlotMoveCall.LogRow(index: nextIndex, key: key, record: record)
      SlotRows.put(slot, [entry], into: &set)
      nextIndex += 1
    }
  }

  private enum Step: Sendable {
    /// Deletes the rows that an earlier final round has written.
    case clearState
    case delete(ChannelID)
    case records(ChannelID)
    /// Plans the rest of a channel, whose records are copied.
    case state(ChannelID)
    case stateRows(ChannelID, SlotRange)
    /// The rows that answer retries of records which retention has dropped. The others follow from the records.
    case droppedProducers(ChannelID, SlotRange, oldest: UInt64)
    case accounts(SlotRange)
    case loss
  }

  private let source: TenantRows
  private var target: Target
  private let pageBytes: Int
  /// The channels of which the substitute has records, by their id in the source.
  private var copied: [ChannelID: RecordCopy] = [:]
  /// The rest of the round. The last step comes first.
  private var steps: [Step] = []

  package init(of source: TenantRows, to target: Target, pageBytes: Int = Limits.movePageBytes) {
    self.source = source
    self.target = target
    self.pageBytes = pageBytes
  }

  package var isRoundOver: Bool { steps.isEmpty }

  /// Begins a round, and gives up the rest of an earlier one.
  package mutating func beginRound(isFinal: Bool, in store: Store) throws(Fault) {
    let channels = try source.channels(in: store)
    var planned: [Step] = Set(copied.keys).subtracting(channels).sorted().map { .delete($0) }
    planned += channels.map { .records($0) }
    if isFinal {
      // A deleted channel has only a head, which keeps its sequences from being used again, and does not name its tenant.
      var all = Set(channels)
      var deleted: [ChannelID] = []
      try SlotRows.eachHead(source.slot, in: store) { id, head in
        if head.deleted, all.insert(id).inserted { deleted.append(id) }
      }
      planned += [.clearState, .loss] + (channels + deleted).map { .state($0) }
      planned += source.accounts.map { .accounts($0) }
    }
    steps = planned.reversed()
  }

  /// Returns the next write of the round, of about `pageBytes`.
  package mutating func nextPage(in store: Store) throws(Fault) -> WriteSet {
    var set = WriteSet()
    while set.bytes.count < pageBytes, let step = steps.popLast() {
      try run(step, in: store, into: &set)
    }
    return set
  }

  private mutating func run(_ step: Step, in store: Store, into set: inout WriteSet) throws(Fault) {
    switch step {
    case .clearState:
      for range in SlotRows.sealed(target.slot) where range != SlotRows.loss(target.slot) {
        set.deleteRange(range.table, from: range.from, to: range.to)
      }
    case .delete(let id): delete(id, into: &set)
    case .records(let id): try copyRecords(of: id, in: store, into: &set)
    case .state(let id): try planState(of: id, in: store, into: &set)
    case .stateRows(let id, let range):
      for row in try read(range, in: store, rest: { .stateRows(id, $0) }).map(copy(of: id).state) {
        set.put(.state, key: row.key, value: row.value)
      }
    case .droppedProducers(let id, let range, let oldest):
      let rows = try read(range, in: store) { .droppedProducers(id, $0, oldest: oldest) }
      for row in rows.map(copy(of: id).state)
      where SlotRecord.lastSequence(ofProducerRow: row.value) ?? oldest < oldest {
        set.put(.state, key: row.key, value: row.value)
      }
    case .accounts(let range):
      for row in try read(range, in: store, rest: { .accounts($0) }) {
        set.put(.tokens, key: TokenRows.key(row.key, in: target.slot), value: row.value)
      }
    case .loss:
      if let loss = try SlotLossRows(store: store).loss(of: source.slot), loss.base > target.base {
        set.put(.state, key: SlotLossRow.key(target.slot), value: loss.value)
      }
    }
  }

  /// Reads a page of a range, and makes its rest the next step.
  private mutating func read(_ range: SlotRange, in store: Store, rest: (SlotRange) -> Step)
    throws(Fault) -> [Row]
  {
    let rows = try store.rows(in: range, limitBytes: pageBytes)
    if let last = rows.last, isFull(rows) {
      steps.append(rest(SlotRange(range.table, from: last.key + [0], to: range.to)))
    }
    return rows
  }

  private func copy(of id: ChannelID) -> RecordCopy {
    copied[id] ?? RecordCopy(from: id, to: id.moved(to: target.slot))
  }

  private mutating func delete(_ id: ChannelID, into set: inout WriteSet) {
    target.log(RecordKey.key(id.moved(to: target.slot), 0), nil, into: &set)
    copied[id] = nil
  }

  private func head(of id: ChannelID, in store: Store) throws(Fault) -> HeadRow? {
    try store.get(.state, key: HeadRow.key(id)).flatMap { try? HeadRow(decoding: $0) }
  }

  private mutating func copyRecords(of id: ChannelID, in store: Store, into set: inout WriteSet)
    throws(Fault)
  {
    // Retention, a deletion or a failed write may have taken back the record behind which the copy goes on.
    if let known = copied[id],
      try store.get(.records, key: RecordKey.key(id, known.position)).map(known.ends) != true
    {
      delete(id, into: &set)
    }
    var copy = copy(of: id)
    let last = try head(of: id, in: store)?.last ?? Limits.maxSequence
    if copy.position >= last { return }
    let rows = try store.rows(
      .records, from: RecordKey.key(id, copy.position + 1), to: RecordKey.key(id, last + 1),
      limitBytes: pageBytes)
    if rows.isEmpty { return }
    for row in rows {
      let record = copy.next(row, ownership: target.epoch, slotIndex: target.nextIndex)
      target.log(record.key, record.value, into: &set)
    }
    copied[id] = copy
    if isFull(rows) { steps.append(.records(id)) }
  }

  /// Whether a read has ended at its limit.
  private func isFull(_ rows: [Row]) -> Bool {
    rows.reduce(0) { $0 + $1.key.count + $1.value.count } >= pageBytes
  }

  private mutating func planState(of id: ChannelID, in store: Store, into set: inout WriteSet)
    throws(Fault)
  {
    func range(_ kind: UInt8) -> SlotRange {
      SlotRange(.state, keysWith: StateKind.prefix(kind, id))
    }
    steps += SlotRows.stateKinds.map { .stateRows(id, range($0)) }
    guard let oldest = try head(of: id, in: store)?.oldest, oldest > 1 else { return }
    steps.append(.droppedProducers(id, range(StateKind.producer), oldest: oldest))
    guard let moved = copied[id]?.target else { return }
    set.deleteRange(.records, from: RecordKey.key(moved, 0), to: RecordKey.key(moved, oldest))
  }

  // MARK: at the substitute's owner

  /// Returns the write that empties a substitute, and the slot as it is after that write.
  package static func begin(in slot: UInt16, epoch: UInt64, store: Store) throws(Fault) -> (
    set: WriteSet, target: Target
  ) {
    var target = Target(
      slot: slot, epoch: epoch, nextIndex: try store.slotHead(slot) + 1,
      base: try SlotLossRows(store: store).loss(of: slot)?.base ?? 0)
    var set = WriteSet()
    store.delete(SlotRows.ranges(slot).filter { $0 != SlotRows.loss(slot) }, into: &set)
    var records = SlotRange(.records, slot: slot)
    while let row = try store.rows(in: records, limitBytes: 1).first,
      let id = RecordKey.parse(row.key)?.channel
    {
      target.log(RecordKey.key(id, 0), nil, into: &set)
      records.from = RecordKey.key(id, .max) + [0]
    }
    return (set, target)
  }
}
