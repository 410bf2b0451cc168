import ClusterMessages
import Engine
import NodeCore
import SlotStore

extension DamagedRun {
  var slot: UInt16? { SlotRows.slot(of: table, key: low) }

  /// The channel that the rows are about; nil for a slot's log.
  var channel: ChannelID? {
    switch table {
    case .records: SlotRows.channel([0] + low)
    case .state: SlotRows.channel(low)
    default: nil
    }
  }
}

extension SlotRows {
  fileprivate static func slot(of table: Table, key: [UInt8]) -> UInt16? {
    let found = unsafe key.withUnsafeBytes { unsafe slot(of: table, $0) }
    return found.flatMap { Int($0) < SlotSpace.slotCount ? $0 : nil }
  }
}

// The reads of repair and scrub. All block on the disk.
extension Store {
  func chainHead(_ channel: ChannelID) throws(Fault) -> ClusterChainHead? {
    guard let value = try get(.state, key: HeadRow.key(channel)) else { return nil }
    return (try? HeadRow(decoding: value)).map { ClusterChainHead(channel, $0) }
  }

  /// Returns the heads that fix the rows of a run. Empty: there are none, as in a copy that is being brought up.
  func chainHeads(for run: DamagedRun) throws(Fault) -> [ClusterChainHead] {
    guard let slot = run.slot else { return [] }
    var heads: [ClusterChainHead] = []
    var rest = SlotRange(.records, slot: slot)
    if let channel = run.channel {
      if let head = try chainHead(channel) { heads = [head] }
      rest.from = RecordKey.key(channel, 0)
      rest.to = RecordKey.key(channel, .max)
    } else {
      try SlotRows.eachHead(slot, in: self) { heads.append(ClusterChainHead($0, $1)) }
    }
    if heads.count > RepairLimits.heads { return [] }
    for head in heads {
      if try hasRecordWithoutHead(rest.from, RecordKey.key(head.channel, 0)) { return [] }
      rest.from = RecordKey.key(head.channel, head.last) + [0]
    }
    return try hasRecordWithoutHead(rest.from, rest.to) ? [] : heads
  }

  private func hasRecordWithoutHead(_ from: [UInt8], _ to: [UInt8]) throws(Fault) -> Bool {
    guard from.lexicographicallyPrecedes(to),
      let row = try rows(.records, from: from, to: to, limitBytes: 1).first,
      let key = RecordKey.parse(row.key)
    else { return false }
    // A record that was published meanwhile came with its head.
    return try (chainHead(key.channel)?.last ?? 0) < key.first
  }

  /// Returns a channel's name, or its id.
  func name(of channel: ChannelID) -> String {
    guard let row = try? get(.state, key: StateKind.prefix(StateKind.name, channel)) else {
      return Text.hex(channel.bytes)
    }
    return String(decoding: row.dropFirst(), as: UTF8.self)
  }

  // MARK: answers to other nodes

  private func contains(_ other: ClusterChainHead) throws(Fault) -> Bool? {
    let channel = other.channel
    return try chainHead(channel)?.contains(other) { () throws(Fault) in
      let from = RecordKey.key(channel, other.last + 1)
      let to = RecordKey.key(channel, .max)
      return try rows(.records, from: from, to: to, limitBytes: 1).first.flatMap {
        try? RecordReader.header($0, channel: channel)
      }
    }
  }

  func answer(_ request: ClusterChainsRequest) throws(Fault) -> ClusterChainsResponse {
    guard request.heads.count <= RepairLimits.heads else {
      throw Fault(.tooLarge, "too many heads")
    }
    return ClusterChainsResponse(different: request.heads.filter { (try? contains($0)) == false })
  }

  func answer(_ request: ClusterRepairRequest) throws(Fault) -> ClusterRepairResponse {
    guard request.heads.count <= RepairLimits.heads else {
      throw Fault(.tooLarge, "too many heads")
    }
    guard let table = Table(rawValue: UInt8(clamping: request.table)),
      let slot = SlotRows.slot(of: table, key: request.low),
      request.low.lexicographicallyPrecedes(request.end),
      [SlotRange(.records, slot: slot), SlotRange(logOf: slot), SlotRows.producers(slot)].contains(
        where: { $0.table == table && $0.holds(request.low) && $0.holds(request.end) })
    else { throw Fault(.badRequest, "the keys are not those of a run") }
    func hasHeads() -> Bool {
      !request.heads.isEmpty
        && request.heads.allSatisfy {
          (try? contains($0)) == true && (try? chainHead($0.channel))?.oldest == $0.oldest
        }
    }
    // Checked before and after the read: the copy may be replaced or trimmed meanwhile.
    let hadHeads = hasHeads()
    let found = try rows(
      table, from: request.low, to: request.end, limitBytes: RepairLimits.rowBytes)
    guard found.reduce(0, { $0 + $1.key.count + $1.value.count }) < RepairLimits.rowBytes else {
      throw Fault(.tooLarge, "the keys span more rows than a run holds")
    }
    return ClusterRepairResponse(
      rows: found.map { ClusterRepairRow(key: $0.key, value: $0.value) },
      hasHeads: hadHeads && hasHeads())
  }
}
