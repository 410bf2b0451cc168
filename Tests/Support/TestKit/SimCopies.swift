internal import Base
internal import Engine

/// The followers of the simulated node, as its engines see them: each slot reaches its majority after a delay of its own, and
/// now and then after an outage.
final class SimCopies {
  private unowned let node: SimNode
  private var copiedAt: [UInt16: Int64] = [:]
  /// The records of each slot that no majority has yet.
  private var uncopied: [UInt16: [(ticket: UInt64, channel: ChannelID, first: UInt64)]] = [:]

  init(_ node: SimNode) { self.node = node }

  /// Reports a write to its engine, and later the majority of each of its slots.
  func receive(_ set: WriteSet, ticket: UInt64, _ engine: inout NodeEngine, at now: Now) {
    let world = node.world
    guard world.config.copyDelay > 0 else { return engine.receiveWritten(ticket: ticket, at: now) }
    var slots: Set<UInt16> = []
    set.forEach { op, table, key, _ in
      if table == .state, key.count >= 3 {
        slots.insert((UInt16(key[1]) << 8 | UInt16(key[2])) >> (16 - Limits.slotBits))
      }
      guard op == 1, table == .records, let record = RecordKey.parse([UInt8](key)) else { return }
      uncopied[record.channel.slot, default: []].append((ticket, record.channel, record.first))
    }
    let shard = engine.shard
    engine.receiveWrittenLocally(ticket: ticket, position: ticket, at: now)
    for slot in slots.sorted() {
      let isOutage = !world.quiet && world.random.oneIn(2_000)
      let delay = world.random.within(1_000...(isOutage ? 3_000_000_000 : world.config.copyDelay))
      let due = max(copiedAt[slot] ?? 0, world.clock.nanoseconds + Int64(delay))
      copiedAt[slot] = due
      world.clock.at(due) { [weak self, weak node] in
        self?.uncopied[slot]?.removeAll { $0.ticket <= ticket }
        node?.input(shard) { $0.receiveWatermark(ticket, of: slot, at: $1) }
      }
    }
  }

  /// Fails the run when a message is answered or delivered before a majority has it.
  func checkReleased(_ ref: ChannelRef, _ sequence: UInt64) {
    guard let oldest = uncopied[ref.id.slot]?.first(where: { $0.channel == ref.id }),
      oldest.first <= sequence
    else { return }
    node.world.model.fail("\(ref.name) \(sequence) released before a majority had it")
  }
}
