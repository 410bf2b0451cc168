public import Base

// Retention drops whole records from the old end; a delete drops everything and keeps the place.
extension NodeEngine {
  /// Looks at one channel now, loading it if need be: for channels that nobody uses.
  public mutating func receiveRetention(_ ref: ChannelRef, at now: Now) {
    guard let c = touch(ref) else { return }
    perform(.retention, on: c, at: now)
  }

  /// Erases a channel: records, commits, producers, grants, name. Its head stays, so that no sequence is
  /// ever used again. Its subscribers end. Answered by `.deleted`. With `lastRecord` it is a
  /// compare-and-delete: a channel that has taken a message since that record answers `conflict`.
  public mutating func receiveDelete(
    _ ref: ChannelRef, token: UInt64, lastRecord: RecordHash? = nil, at now: Now
  ) {
    guard let c = touch(ref) else {
      effects.append(.deleted(ref, token: token, Fault(.nameCollision)))
      return
    }
    perform(.delete(token: token, lastRecord: lastRecord), on: c, at: now)
  }

  /// Drops the records of a queue's log that end before `floor`.
  public mutating func trimLog(_ id: ChannelID, before floor: UInt64, at now: Now) {
    guard let c = channels[id], c.floor != nil else { return }
    c.floor = floor
    examine(c, at: now)
  }

  /// Stops the trimming of a queue's log. Returns its sequences; nil: a write or a trim is still under way.
  public mutating func holdLog(_ id: ChannelID) -> Range<UInt64>? {
    guard let c = channels[id], case .ready = c.phase, c.floor != nil else { return nil }
    c.floor = 0
    guard c.isQuiescent, !c.retentionBusy else { return nil }
    return c.written.oldest..<max(c.written.oldest, c.written.last + 1)
  }

  // MARK: retention

  private func policy(_ c: Channel) -> Retention {
    if let floor = c.floor {
      guard floor > c.written.oldest, floor <= c.written.last else { return Retention() }
      return Retention(messages: c.losses.messages(from: floor, through: c.written.last))
    }
    let node = settings.retention
    return orgRetention[c.org]?.of(c.ref.name, within: node) ?? node
  }

  /// Whether the oldest record may go.
  private func exceeds(
    _ p: Retention, _ record: OldestRecord, messages: UInt64, bytes: UInt64, at now: Now
  ) -> Bool {
    let wall = retentionClock.wall(for: p.age, at: now)
    if p.age.nanoseconds > 0, record.wall.nanoseconds < wall.nanoseconds &- p.age.nanoseconds {
      return true
    }
    if p.messages > 0, messages >= p.messages &+ record.count { return true }
    return p.bytes > 0 && bytes >= p.bytes &+ record.bytes
  }

  /// Starts retention in a channel that has too much.
  mutating func examine(_ c: Channel, at now: Now) {
    retentionClock.observe(now)
    let p = policy(c)
    if c.shelf.hasExpired(at: retentionClock.wallForWelcomes(at: now)), case .ready = c.phase,
      !c.blocked,
      currentProblem == nil, !sealedSlots.contains(c.slot)
    {
      mark(c)
    }
    guard case .ready = c.phase, c.ref.archived, !p.isUnlimited, !c.retentionBusy,
      c.deleteToken == nil, problem(of: c) == nil, c.written.last >= c.written.oldest,
      sealedSlots.isEmpty || !sealedSlots.contains(c.slot)
    else { return }
    let messages = c.losses.messages(from: c.written.oldest, through: c.written.last)
    if let oldest = c.oldestRecord {
      guard exceeds(p, oldest, messages: messages, bytes: c.written.bytesStored, at: now) else {
        return
      }
    } else if p.age.nanoseconds <= 0, p.messages == 0 || messages <= p.messages,
      p.bytes == 0 || c.written.bytesStored <= p.bytes
    {
      return
    }
    if c.recentRecords.all.first?.first == c.written.oldest {
      return planTrim(c, among: c.recentRecords.all.lazy.map(Optional.some), at: now)
    }
    c.retentionBusy = true
    let ticket = ticket()
    lookups[ticket] = .retention(c)
    c.lookups += 1
    counters.reads += 1
    let isLongTrim: Bool = c.floor != nil && c.oldestRecord == nil
    let limitBytes: Int = settings.readBytes * (isLongTrim ? Limits.logTrimReads : 1)
    effects.append(.read(ticket: ticket, c.ref, from: c.written.oldest, limitBytes: limitBytes))
  }

  /// Takes the oldest records of a channel, as the store has read them.
  mutating func decide(_ rows: [Row], _ c: Channel, at now: Now) {
    retentionClock.observe(now)
    c.retentionBusy = false
    guard c.deleteToken == nil, problem(of: c) == nil, !sealedSlots.contains(c.slot) else { return }
    planTrim(c, among: rows.lazy.map { try? RecordSummary($0, of: c) }, at: now)
  }

  /// Decides how many of the oldest records retention drops. A damaged record is nil.
  private mutating func planTrim(
    _ c: Channel, among records: some Sequence<RecordSummary?>, at now: Now
  ) {
    let p = policy(c)
    var trim = Trim(
      oldest: c.written.oldest, records: 0, bytes: 0, slotIndexes: [], producers: [], next: nil)
    var places: [UInt64: Int] = [:]
    for record in records {
      guard let record else {
        // A damaged record stays, and stays in the way: `verify` names it.
        effects.append(.note(.damagedRecord(c.ref, sequence: trim.oldest)))
        break
      }
      guard record.first == trim.oldest, record.last <= c.written.last else { break }
      guard
        exceeds(
          p, record.size, messages: c.losses.messages(from: trim.oldest, through: c.written.last),
          bytes: c.written.bytesStored &- trim.bytes, at: now)
      else {
        trim.next = record.size
        break
      }
      trim.oldest = c.losses.behind(record.last + 1)
      trim.records += 1
      trim.bytes += record.size.bytes
      trim.slotIndexes.append(record.slotIndex)
      // The row of a record is keyed by the producer's first sequence in it.
      var inRecord: Set<UInt64> = []
      for (producer, first) in record.producers where inRecord.insert(producer).inserted {
        if let at = places[producer] {
          trim.producers[at].first = first
        } else {
          places[producer] = trim.producers.count
          trim.producers.append((producer, first))
        }
      }
    }
    c.oldestRecord = trim.next
    guard trim.records > 0 else { return }
    c.retentionBusy = true
    c.trim = trim
    mark(c)
  }

  /// Puts the deletes of a trim. Of each producer the newest row of the dropped part stays, so that a
  /// retry still gets its answer.
  mutating func putTrim(_ trim: Trim, _ c: Channel, _ part: inout Part, into set: inout WriteSet) {
    c.trim = nil
    part.trim = trim
    part.mark.oldest = trim.oldest
    part.mark.bytesStored -= min(part.mark.bytesStored, trim.bytes)
    let id = c.ref.id
    set.deleteRange(
      .records, from: id.bytes + bigEndianBytes(UInt64(0)), to: RecordKey.key(id, trim.oldest))
    for index in trim.slotIndexes { set.delete(.slots, key: SlotRow.key(c.slot, index)) }
    for (producer, first) in trim.producers {
      set.deleteRange(
        .state, from: ProducerRow.key(id, producer, 0), to: ProducerRow.key(id, producer, first))
    }
    while let place = c.gate.dropFirst(before: trim.oldest) {
      set.delete(.state, key: CommitRow.key(id, generation: place.generation, epoch: place.epoch))
    }
    c.shelf.dropRows(before: trim.oldest, of: id, from: &set)
    for s in c.subscriptions where s.next < trim.oldest && s.state != .live {
      effects.append(.note(.subscriberDropped(c.ref, s.session.id)))
      end(s.session, Fault(.retentionPassed))
    }
  }

  mutating func finishTrim(_ part: Part, at now: Now) {
    guard let trim = part.trim else { return }
    let c = part.channel
    // The row of losses is written with the next part of the channel.
    if c.losses.drop(before: trim.oldest) { c.hasNewLosses = true }
    c.shelf.drop(before: trim.oldest)
    c.recentRecords.drop(before: trim.oldest)
    let before = c.tail.bytes
    c.tail.remove(before: trim.oldest)
    counters.tailBytes -= before - c.tail.bytes
    c.retentionBusy = false
    effects.append(.note(.retained(c.ref, oldest: trim.oldest, records: trim.records)))
    // There may be more to drop than one read showed.
    if trim.next == nil { examine(c, at: now) }
  }

  // MARK: delete

  mutating func delete(_ c: Channel, token: UInt64, lastRecord: RecordHash?) {
    if case .broken(let fault) = c.phase {
      effects.append(.deleted(c.ref, token: token, fault))
      return
    }
    guard c.ref.archived, c.written.last > 0 || c.last > 0 || !c.grants.isEmpty else {
      effects.append(.deleted(c.ref, token: token, Fault(.notFound)))
      return
    }
    if sealedSlots.contains(c.slot) {
      effects.append(
        .deleted(
          c.ref, token: token, Fault(.unavailable, "the channel is on its way to another node")))
      return
    }
    if let problem = currentProblem, failing || failure != nil {
      effects.append(.deleted(c.ref, token: token, problem))
      return
    }
    if let lastRecord, c.sealed.hash != lastRecord || !c.pending.isEmpty || !c.paced.items.isEmpty {
      effects.append(.deleted(c.ref, token: token, Fault(.conflict, "the channel has changed")))
      return
    }
    // Messages taken before the deletion are written first; later ones wait.
    c.blocked = true
    c.deleteToken = token
    if c.trim != nil {
      c.trim = nil
      c.retentionBusy = false
    }
    let deleted = Fault(.notFound, "the channel was deleted")
    for s in c.subscriptions { end(s.session, deleted) }
    for at in 0..<c.paced.items.count {
      end(c.paced.items[at].item.session, Fault(.unavailable, "the channel is being deleted"))
    }
    endWaits(c, deleted)
    mark(c)
  }

  mutating func sealDelete(_ c: Channel, into set: inout WriteSet, at now: Now) -> Part {
    let id = c.ref.id
    c.partsInFlight += 1
    set.deleteRange(
      .records, from: id.bytes + bigEndianBytes(UInt64(0)), to: RecordKey.key(id, .max))
    for kind in [
      StateKind.name, StateKind.commit, StateKind.producer, StateKind.grant, StateKind.losses,
      StateKind.group, StateKind.groupBytes,
    ] {
      // The end of the range is longer than any key of the kind.
      set.deleteRange(
        .state, from: StateKind.prefix(kind, id),
        to: StateKind.prefix(kind, id) + [UInt8](repeating: 0xff, count: 17))
    }
    var mark = c.sealed
    mark.oldest = mark.last + 1
    mark.bytesStored = 0
    mark.deleted = true
    mark.named = false
    var row = c.head(mark)
    row.generation &+= 1
    row.opener = nil
    row.commitFloor = 0
    set.put(.state, key: HeadRow.key(id), value: row.encoded)
    // The slot's log names the deletion too: first sequence 0 stands for the whole channel.
    let index = slotNext[Int(c.slot)]
    slotNext[Int(c.slot)] += 1
    set.put(.slots, key: SlotRow.key(c.slot, index), value: RecordKey.key(id, 0))
    c.sealed = mark
    return Part(
      channel: c, items: [], mark: mark, wall: now.wall, trim: nil, deletes: true)
  }

  mutating func finishDelete(_ part: Part, at now: Now) {
    let c = part.channel
    let token = c.deleteToken ?? 0
    c.written = part.mark
    c.gate.reset(generation: c.gate.generation &+ 1)
    c.producers.reset()
    c.grants.removeAll()
    c.oldestRecord = nil
    c.recentRecords = RecentRecords()
    c.losses = SequenceLosses()
    c.shelf = GroupShelf()
    c.hasNewLosses = false
    c.retentionBusy = false
    dropTail(c)
    effects.append(.deleted(c.ref, token: token, nil))
    c.deleteToken = nil
    c.blocked = false
    drain(c, at: now)
  }

  mutating func failDelete(_ c: Channel, _ fault: Fault) {
    effects.append(.deleted(c.ref, token: c.deleteToken ?? 0, fault))
    c.deleteToken = nil
    c.blocked = false
  }
}

extension RecordSummary {
  fileprivate init(_ row: Row, of channel: Channel) throws(RecordError) {
    var runs: [(producer: UInt64, first: UInt64)] = []
    let header: RecordHeader
    if channel.floor != nil {
      // A queue's log has no producers, so its entries need not be copied.
      header = try RecordReader.header(row, channel: channel.ref.id)
    } else {
      header = try RecordReader.read(row, channel: channel.ref.id) { _, message in
        if message.producer != 0, runs.last?.producer != message.producer {
          runs.append((message.producer, message.producerSequence))
        }
      }
    }
    self.init(header, payloadBytes: header.payloadBytes(inRecordOf: row.value.count))
    producers = runs
  }
}

extension RecordHeader {
  /// The bytes of a record without its header, its messages' heads and its checksum.
  fileprivate func payloadBytes(inRecordOf bytes: Int) -> UInt64 {
    UInt64(clamping: bytes - Self.size - Int(count) * Self.messageHead - MemoryLayout<UInt32>.size)
  }
}
