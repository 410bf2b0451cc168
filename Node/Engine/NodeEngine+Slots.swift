public import Base

// A slot leaves for another node, or comes from there. The host holds publishes before they come
// here; those that came before are finished; then the engine forgets the channels, and returns
// where their sessions' cursors stand.

/// A cursor that ends here because its channel's slot has gone to another node: where it goes on there.
public struct MovedCursor: Sendable {
  public var session: SessionID
  public var ref: ChannelRef
  /// The next sequence that the cursor wants; meaningless for a channel that is not archived.
  public var next: UInt64
  public var follow: Bool
  /// Messages still wanted; 0: no limit.
  public var limit: UInt64
  /// Sequences from `next` on that the session published itself: they are not delivered to it.
  public var own: [ClosedRange<UInt64>]
}

extension NodeEngine {
  /// The ownership epoch that records of a slot are stamped with from now on; without this call it
  /// is 1.
  public mutating func receiveOwnership(slot: UInt16, epoch: UInt64) {
    invariant(Int(slot) < slotNext.count, "slot \(slot)")
    ownership[slot] = epoch == 1 ? nil : epoch
  }

  /// From now on nothing of the slot changes by itself: no retention, no deletes. What was taken before goes on; the
  /// host hands in no more publishes, and waits for `slotIsQuiet`.
  public mutating func sealSlot(_ slot: UInt16) { sealedSlots.insert(slot) }

  /// The slot is served as ever.
  public mutating func unsealSlot(_ slot: UInt16) { sealedSlots.remove(slot) }

  public func isSealed(_ slot: UInt16) -> Bool { sealedSlots.contains(slot) }

  /// Whether all that was taken for a sealed slot is written (or refused) and answered.
  public func slotIsQuiet(_ slot: UInt16) -> Bool { isQuiet { $0.slot == slot } }

  private func isQuiet(_ isMeant: (Channel) -> Bool) -> Bool {
    // Writes that take back failed ones go before all else.
    guard undo.isEmpty, undoHeads.isEmpty else { return false }
    return !loaded.contains { isMeant($0) && !$0.isQuiescent }
      && !lookups.values.contains {
        switch $0 {
        case .retry(let c, _), .producer(let c), .retention(let c), .group(let c, _, _, _):
          isMeant(c)
        case .cursor: false
        }
      }
  }

  /// Whether all that was taken for these channels is written (or refused) and answered.
  public func areQuiet(_ ids: Set<ChannelID>) -> Bool { isQuiet { ids.contains($0.ref.id) } }

  /// Forgets quiet channels that the host no longer admits, and ends their subscribers.
  public mutating func evict(_ ids: Set<ChannelID>, _ fault: Fault) {
    for c in loaded.filter({ ids.contains($0.ref.id) }) {
      invariant(c.isQuiescent, "\(c.ref.name) is evicted with publishes in hand")
      for s in c.subscriptions { end(s.session, fault) }
      c.phase = .broken(fault)
      forget(c)
    }
  }

  /// The host has written a slot that no channel uses yet: its log goes on at `next`, or where it stands when that is behind it.
  public mutating func receiveCopy(in slot: UInt16, next: UInt64, base: UInt64) {
    slotNext[Int(slot)] = max(slotNext[Int(slot)], next)
    receiveLoss(slot: slot, base: base)
  }

  /// Adds to a write of the host's the entries of the slot's log that name the deletion of these channels. The host submits the
  /// write before any later one of the engine.
  public mutating func logDeletion(of ids: [ChannelID], into set: inout WriteSet) {
    for id in ids {
      set.put(
        .slots, key: SlotRow.key(id.slot, slotNext[Int(id.slot)]), value: RecordKey.key(id, 0))
      slotNext[Int(id.slot)] += 1
    }
  }

  /// The slot is another node's: its channels are forgotten, their cursors end without a word to their sessions.
  /// - Returns: where the cursors go on, in an order that does not change from run to run.
  public mutating func releaseSlot(_ slot: UInt16, at now: Now) -> [MovedCursor] {
    sealedSlots.remove(slot)
    overdueSlots.remove(slot)
    fencedSlots.remove(slot)
    ownership[slot] = nil
    var moved: [MovedCursor] = []
    for c in loaded.filter({ $0.slot == slot }) {
      invariant(c.isQuiescent, "\(c.ref.name) is released with publishes in hand")
      for s in c.subscriptions { moved.append(move(s)) }
      while let s = c.subscriptions.last { remove(s) }
      c.phase = .broken(Fault(.unavailable, "the channel moved to another node"))
      forget(c)
    }
    slotNext[Int(slot)] = 1
    bases[slot] = nil
    return moved.sorted {
      ($0.session.value, $0.ref.id) < ($1.session.value, $1.ref.id)
    }
  }

  /// The slot's rows came from another node: it is served here, its log goes on at `next`. A second word of the same
  /// ownership changes nothing: the log may have gone on since the first. `base`: what its row says; 0: there is none.
  public mutating func adoptSlot(
    _ slot: UInt16, next: UInt64, epoch: UInt64, base: UInt64 = 0, at now: Now
  ) {
    invariant(Int(slot) % shards == shard && next > 0, "slot \(slot) in shard \(shard)")
    if ownership[slot] == epoch, slotNext[Int(slot)] >= next { return }
    abandonUnreleased(slot, at: now)
    fencedSlots.remove(slot)
    bases[slot] = base == 0 ? nil : base
    // No session used the slot here; a channel that was loaded all the same is as old as the rows
    // were then.
    forgetChannels(of: slot)
    slotNext[Int(slot)] = next
    receiveOwnership(slot: slot, epoch: epoch)
  }

  /// Forgets the loaded channels of a slot, and ends their subscribers.
  mutating func forgetChannels(of slot: UInt16) {
    for c in loaded.filter({ $0.slot == slot }) {
      for s in c.subscriptions { end(s.session, Fault(.unavailable)) }
      c.phase = .broken(Fault(.unavailable))
      forget(c)
    }
  }

  private mutating func move(_ s: Subscription) -> MovedCursor {
    // Deliveries that wait for credit leave now: a channel that nobody keeps has no archive to read
    // them from later.
    while let delivery = s.queue.first {
      s.queue.removeFirst()
      s.session.queuedBytes -= delivery.frame.count
      if s.session.hasCredit { s.session.outstanding += delivery.frame.count }
      effects.append(.deliver(s.session.id, s.channel.ref, delivery))
    }
    return MovedCursor(
      session: s.session.id, ref: s.channel.ref, next: s.next, follow: s.until == .max,
      // A cursor without a limit counts down from the largest number all the same.
      limit: s.left > .max / 2 ? 0 : s.left, own: ownRuns(s))
  }

  /// The session's own messages that this cursor would have passed over.
  private func ownRuns(_ s: Subscription) -> [ClosedRange<UInt64>] {
    var runs: [ClosedRange<UInt64>] = []
    func note(_ run: ClosedRange<UInt64>) {
      let low = max(run.lowerBound, s.next, (runs.last?.upperBound ?? 0) + 1)
      guard low <= run.upperBound else { return }
      if let last = runs.last, last.upperBound + 1 == low {
        runs[runs.count - 1] = last.lowerBound...run.upperBound
      } else {
        runs.append(low...run.upperBound)
      }
    }
    for at in 0..<s.own.count { note(s.own[at]) }
    let c = s.channel
    c.tail.forEach(of: s.session.id, from: 0) { note($0...$0) }
    return runs
  }
}

extension Channel {
  /// True when no message, write or lookup of the channel is under way.
  var isQuiescent: Bool {
    if case .loading = phase { return false }
    return pending.isEmpty && latecomers.isEmpty && partsInFlight == 0 && held.isEmpty
      && waiting.isEmpty && !blocked && trim == nil && deleteToken == nil && !inDirty
      && paced.items.isEmpty
  }
}

/// The rows of a slot that need not be sent, as they follow from its records.
public enum SlotRecord {
  /// The rows that answer retries of a record's messages, as its writer made them; nil when the record is damaged: then it
  /// answers none.
  public static func producerRows(_ record: Row) -> [Row]? {
    guard let channel = RecordKey.parse(record.key)?.channel else { return nil }
    var gathering = ProducerRuns()
    do throws(RecordError) {
      try RecordReader.read(record, channel: channel) { sequence, message in
        gathering.add(message.producer, message.producerSequence, at: sequence)
      }
    } catch {
      return nil
    }
    var rows: [Row] = []
    gathering.finish { producer, runs in
      rows.append(
        Row(
          key: ProducerRow.key(channel, producer, runs[runs.startIndex].run.producerSequence),
          value: ProducerRow.value(runs.map(\.run))))
    }
    return rows
  }

  /// The first and last sequence that a producer's row is about.
  public static func lastSequence(ofProducerRow value: [UInt8]) -> UInt64? {
    guard let runs = try? ProducerRow.runs(value) else { return nil }
    return runs.map(\.lastSequence).max()
  }
}
