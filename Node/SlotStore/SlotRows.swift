package import Base
package import Engine
package import Ownership
package import Store
package import Token

/// The rows that belong to a slot, how they are read at its source and written at its target.
///
/// Records go by the slot's log, index by index. The rows that answer retries follow from records;
/// only those about records that retention dropped are sent. All other rows are sent when the slot
/// is sealed and nothing changes any more. Channels' grants are on every node already. Usage is
/// counted on any node: of two rows the larger stays.
package enum SlotRows {
  static let stateKinds = [
    StateKind.head, StateKind.name, StateKind.commit, StateKind.losses, StateKind.group,
    StateKind.groupBytes,
  ]

  /// The rows that are sent whole once the slot is sealed.
  package static func sealed(_ slot: UInt16) -> [SlotRange] {
    stateKinds.map { SlotRange(.state, prefix: [$0], slot: slot) } + [loss(slot)] + accounts(slot)
  }

  /// The note of the slot's lost messages, which goes with the slot, too.
  package static func loss(_ slot: UInt16) -> SlotRange {
    SlotRange(.state, prefix: [StateKind.base], slot: slot)
  }

  /// The accounts of the slot's tenants, with their usage.
  package static func accounts(_ slot: UInt16) -> [SlotRange] {
    TokenRows.ranges(slot).map { SlotRange(.tokens, from: $0.from, to: $0.to) }
  }

  package static func producers(_ slot: UInt16) -> SlotRange {
    SlotRange(.state, prefix: [StateKind.producer], slot: slot)
  }

  /// The ranges that are sent as rows.
  package static func ranges(_ slot: UInt16) -> [SlotRange] { sealed(slot) + [producers(slot)] }

  /// Everything.
  package static func all(_ slot: UInt16) -> [SlotRange] {
    ranges(slot) + [SlotRange(.records, slot: slot), SlotRange(logOf: slot)]
  }

  /// The rows that a node has of a slot only when it owns it, or gets it: all but the usage that it
  /// counted itself.
  package static func copied(_ slot: UInt16) -> [SlotRange] { all(slot).filter { !isUsage($0) } }

  /// Nodes count under plain keys, so only its owner writes the usage in a private slot.
  private static func isUsage(_ range: SlotRange) -> Bool {
    range.table == .tokens && range.from.first == UsageRow.kind
      && !SlotSpace.isPrivate(TokenRows.slot(ofKey: range.from))
  }

  // MARK: source

  /// The oldest sequence kept of every channel of the slot. Blocks on the disk.
  package static func oldest(_ slot: UInt16, in store: Store) throws(Fault) -> [ChannelID: UInt64] {
    var found: [ChannelID: UInt64] = [:]
    try eachHead(slot, in: store) { found[$0] = $1.oldest }
    return found
  }

  /// Bytes of records kept in the slot. Blocks on the disk.
  package static func bytes(_ slot: UInt16, in store: Store) throws(Fault) -> UInt64 {
    var sum: UInt64 = 0
    try eachHead(slot, in: store) { sum &+= $1.bytesStored }
    return sum
  }

  /// How far the log goes, and how much of it a target lacks that has it up to `copied`; with nil the records are not
  /// weighed, and count as many. Blocks on the disk.
  package static func look(
    _ slot: UInt16, after copied: UInt64?, in store: Store
  ) throws(Fault) -> SlotLook {
    let head = try store.slotHead(slot)
    guard let copied else { return SlotLook(head: head, behind: .max) }
    if head <= copied { return SlotLook(head: head, behind: 0) }
    let most = Limits.moveSealLag << Limits.moveLagDoublings
    if head - copied > most { return SlotLook(head: head, behind: .max) }
    let bytes = try store.slotLogBytes(
      slot, from: copied + 1, through: head,
      limitBytes: Limits.moveSealBytes << Limits.moveLagDoublings)
    return SlotLook(head: head, behind: bytes ?? .max)
  }

  /// Whether channels of the slot keep anything for MLS groups. Blocks on the disk.
  package static func hasGroups(_ slot: UInt16, in store: Store) throws(Fault) -> Bool {
    let range = SlotRange(.state, prefix: [StateKind.group], slot: slot)
    return try !store.rows(in: range, limitBytes: 1).isEmpty
  }

  package static func eachHead(
    _ slot: UInt16, in store: Store, _ body: (ChannelID, HeadRow) -> Void
  ) throws(Fault) {
    let range = SlotRange(.state, prefix: [StateKind.head], slot: slot)
    var after: [UInt8]?
    while true {
      let rows = try store.rows(in: range, after: after, limitBytes: 1 << 20)
      guard let last = rows.last else { return }
      after = last.key
      for row in rows where row.key.count == 17 {
        if let head = try? HeadRow(decoding: row.value) { body(channel(row.key), head) }
      }
    }
  }

  package static func channel(_ key: [UInt8]) -> ChannelID {
    ChannelID(
      high: UInt64(bigEndianBytes: key[1..<9]), low: UInt64(bigEndianBytes: key[9..<17]))
  }

  /// Rows of producers of a channel that tell of records before `oldest` only. Blocks on the disk.
  package static func leftovers(
    of channel: ChannelID, before oldest: UInt64, in store: Store
  ) throws(Fault) -> [Row] {
    let prefix = StateKind.prefix(StateKind.producer, channel)
    var found: [Row] = []
    try unsafe store.scan(.state, from: prefix, to: Store.after(prefix: prefix), bulk: true) {
      key, value in
      let value = unsafe [UInt8](value)
      if let last = SlotRecord.lastSequence(ofProducerRow: value), last < oldest {
        found.append(Row(key: unsafe [UInt8](key), value: value))
      }
      return true
    }
    return found
  }

  /// The channel whose deletion an entry of the log tells of.
  package static func deletion(_ entry: SlotMoveCall.LogRow) -> ChannelID? {
    guard let key = RecordKey.parse(entry.key), key.first == 0 else { return nil }
    return key.channel
  }

  // MARK: target

  /// Writes entries of the log with their records and what follows from them.
  package static func put(
    _ slot: UInt16, _ rows: [SlotMoveCall.LogRow], into set: inout WriteSet
  ) {
    for entry in rows {
      set.put(.slots, key: SlotRow.key(slot, entry.index), value: entry.key)
      if let deleted = deletion(entry) {
        set.deleteRange(
          .records, from: RecordKey.key(deleted, 0), to: RecordKey.key(deleted, .max))
        let prefix = StateKind.prefix(StateKind.producer, deleted)
        set.deleteRange(.state, from: prefix, to: prefix + [UInt8](repeating: 0xff, count: 17))
      }
      guard let record = entry.record else { continue }
      set.put(.records, key: entry.key, value: record)
      // A damaged record goes as it is: its channel's verification names it here too.
      for row in SlotRecord.producerRows(Row(key: entry.key, value: record)) ?? [] {
        set.put(.state, key: row.key, value: row.value)
      }
    }
  }

  /// Writes a page of rows. The first page of a seal replaces all rows there were. True: a large
  /// part is deleted. `unwritten` has the sequences of the records that `set` is about to write.
  package static func put(
    _ slot: UInt16, _ rows: [SlotMoveCall.TableRow], isFirst: Bool,
    unwritten: [ChannelID: [UInt64]] = [:], in store: Store, into set: inout WriteSet
  ) throws(Fault) -> Bool {
    var dropped: [SlotRange] = []
    var isWhole = false
    if isFirst { isWhole = store.delete(sealed(slot).filter { !isUsage($0) }, into: &set) }
    for one in rows {
      if one.table == .tokens, one.row.key.first == UsageRow.kind,
        let old = try store.get(.tokens, key: one.row.key),
        let here = UsageReport(row: one.row.key, old),
        let there = UsageReport(row: one.row.key, one.row.value), here.messages > there.messages
      {
        continue
      }
      set.put(one.table, key: one.row.key, value: one.row.value)
      guard one.table == .state, one.row.key.first == StateKind.head, one.row.key.count == 17,
        let head = try? HeadRow(decoding: one.row.value)
      else { continue }
      // The records were copied before retention, or a delete, dropped them there; or they were
      // taken back after a failed write.
      let id = channel(one.row.key)
      for sequence in unwritten[id] ?? [] where sequence < head.oldest || sequence > head.last {
        set.delete(.records, key: RecordKey.key(id, sequence))
      }
      dropped.append(
        SlotRange(.records, from: RecordKey.key(id, 0), to: RecordKey.key(id, head.oldest)))
      if head.last < .max {
        dropped.append(
          SlotRange(
            .records, from: RecordKey.key(id, head.last + 1), to: RecordKey.key(id, .max)))
      }
    }
    return store.delete(dropped, into: &set) || isWhole
  }
}

/// A look at a slot's log.
package struct SlotLook: Sendable {
  /// Its last index.
  package var head: UInt64
  /// Bytes of the records that the target lacks; `.max`: more than are worth counting.
  package var behind: UInt64

  package init(head: UInt64, behind: UInt64) {
    self.head = head
    self.behind = behind
  }
}

/// Rows of hand-overs that a node keeps in table `meta`:
///
///     co, slot u16       the intent of a source: move, u64 sealed at, seal
///     co, slot u16, v    the map's version at that intent: u64 attempt, u64 version. Version 0.2.0 ignores this row.
///     ct, slot u16       the copy of a target: move, u64 run, u64 have, u8 complete, u64 at, seal
///
/// move: u16 slot, u64 attempt, u64 epoch, u64 source, u64 target. seal: u64 run, u32 count. All big-endian.
package enum SlotMoveRow {
  static let intents = Array("co".utf8)
  static let incoming = Array("ct".utf8)

  package struct Copy: Equatable, Sendable {
    package var id: SlotMoveID
    /// The run of the source's process that the copy came from.
    package var run: UInt64
    package var have: UInt64
    package var complete: Complete?

    package init(id: SlotMoveID, run: UInt64, have: UInt64, complete: Complete?) {
      self.id = id
      self.run = run
      self.have = have
      self.complete = complete
    }

    /// The slot begins empty: its copy is complete, and a run that finds this does not erase what
    /// was taken since.
    package init(nothingOf id: SlotMoveID, run: UInt64) {
      let nothing = Complete(at: 0, seal: SlotSeal(run: run, count: 0))
      self.init(id: id, run: run, have: 0, complete: nothing)
    }
  }
  package struct Complete: Equatable, Sendable {
    package var at: UInt64
    package var seal: SlotSeal

    package init(at: UInt64, seal: SlotSeal) {
      self.at = at
      self.seal = seal
    }
  }

  package static func intentKey(_ slot: UInt16) -> [UInt8] { intents + bigEndianBytes(slot) }
  package static func copyKey(_ slot: UInt16) -> [UInt8] { incoming + bigEndianBytes(slot) }

  private static func versionKey(_ slot: UInt16) -> [UInt8] { intentKey(slot) + "v".utf8 }

  package static func put(_ intent: SlotIntent, mapVersion: UInt64, into set: inout WriteSet) {
    let move = intent.move
    set.put(.meta, key: intentKey(move.slot), value: value(intent))
    set.put(.meta, key: versionKey(move.slot), value: wireBytes(move.attempt, mapVersion))
  }

  package static func deleteIntent(of slot: UInt16, into set: inout WriteSet) {
    set.delete(.meta, key: intentKey(slot))
    set.delete(.meta, key: versionKey(slot))
  }

  /// Reads the map's version at the intent of a move; nil: version 0.2.0 wrote the intent. Blocks on the disk.
  package static func mapVersion(of move: SlotMoveID, in store: Store) throws(Fault) -> UInt64? {
    guard let value = try store.get(.meta, key: versionKey(move.slot)), value.count == 16,
      UInt64(bigEndianBytes: value[..<8]) == move.attempt
    else { return nil }
    return UInt64(bigEndianBytes: value[8...])
  }

  /// Reads all rows of hand-overs. Blocks on the disk.
  package static func all(in store: Store) throws(Fault) -> (
    intents: [SlotIntent], incoming: [Copy]
  ) {
    let leaving = try store.rows(.meta, prefix: intents).filter { $0.key.count == 4 }
    let coming = try store.rows(.meta, prefix: incoming).filter { $0.key.count == 4 }
    do {
      return (try leaving.map { try intent($0.value) }, try coming.map { try copy($0.value) })
    } catch {
      throw Fault(.damaged, "a row about a slot's hand-over cannot be read")
    }
  }

  package static func value(_ intent: SlotIntent) -> [UInt8] {
    wireBytes(intent.move, intent.sealedAt, intent.seal)
  }

  package static func value(_ copy: Copy) -> [UInt8] {
    let end = copy.complete ?? Complete(at: 0, seal: SlotSeal(run: 0, count: 0))
    return wireBytes(copy.id, copy.run, copy.have, copy.complete != nil, end.at, end.seal)
  }

  package static func intent(_ value: [UInt8]) throws(ReadError) -> SlotIntent {
    try value.readWhole { r throws(ReadError) in try r.make(SlotIntent.init) }
  }

  package static func copy(_ value: [UInt8]) throws(ReadError) -> Copy {
    try value.readWhole { r throws(ReadError) in
      let (id, run, have, isComplete): (SlotMoveID, UInt64, UInt64, Bool) = try (
        r.get(), r.get(), r.get(), r.get()
      )
      let end = try r.make(Complete.init)
      return Copy(id: id, run: run, have: have, complete: isComplete ? end : nil)
    }
  }
}

extension UsageReport {
  /// nil: not a usage row.
  package init?(row key: [UInt8], _ value: [UInt8]) {
    guard key.count == 21, key[0] == UsageRow.kind, value.count == 24 else { return nil }
    self.init(
      tenant: TenantID(UInt64(bigEndianBytes: key[1..<9])),
      day: UInt32(bigEndianBytes: key[9..<13]), writer: UInt64(bigEndianBytes: key[13..<21]),
      messages: UInt64(bigEndianBytes: value[0..<8]), bytes: UInt64(bigEndianBytes: value[8..<16]))
  }
}
