public import Base

// The messages gathered in a turn become one write: records, slot index, heads, commits, producers,
// usage.
extension NodeEngine {
  /// The end of a batch of inputs: hands out a write if something gathered and fewer than
  /// `commitsInFlight` are under way, and says when to wake.
  public mutating func endTurn(at now: Now) {
    while inFlight.count < settings.commitsInFlight, failure == nil, !failing,
      !dirty.isEmpty || !undoHeads.isEmpty || (!usage.touched.isEmpty && !usageTimer)
    {
      writeNext(at: now)
    }
    resumePaused()
    if !retentionTimer {
      retentionTimer = true
      timers.set(now.monotonic + settings.retentionInterval, .retention)
    }
    if let next = timers.next, next < wakeAt {
      wakeAt = next
      effects.append(.wake(next))
    }
  }

  private mutating func writeNext(at now: Now) {
    var set = WriteSet()
    putUndo(into: &set)
    // Most bytes of a write are those of publishes in hand; the rest is heads and indexes.
    let inHand = counters.pendingBytes + counters.pendingBytes / 16 + dirty.count * 512
    set.bytes.reserveCapacity(min(inHand, Limits.writeSetBytes) + 1_024)
    var write = WriteInFlight(ticket: ticket(), parts: [], usage: [], set: WriteSet())
    if !set.isEmpty { unsafe set.forEach { _, _, _, _ in write.undoOperations += 1 } }
    write.parts.reserveCapacity(dirty.count)
    var synced = false
    var taken = 0
    for c in dirty {
      if set.bytes.count > Limits.writeSetBytes { break }
      taken += 1
      c.inDirty = false
      if c.deleteToken != nil, c.pending.isEmpty {
        if c.partsInFlight == 0 {
          write.parts.append(sealDelete(c, into: &set, at: now))
          // A power cut must not bring back the jobs of a deleted queue.
          synced = true
        }
        continue
      }
      for at in c.pending.indices where c.pending[at].publication.durability == .synced {
        synced = true
      }
      write.parts.append(seal(c, into: &set, charges: &write.usage, at: now))
    }
    dirty.removeFirst(taken)
    for charge in write.usage {
      usage.add(charge.key, messages: charge.messages, bytes: charge.bytes)
    }
    if !usage.touched.isEmpty { usage.put(into: &set, writer: writer, scratch) }
    guard !set.isEmpty else { return }
    write.set = set
    inFlight.append(write)
    counters.writes += 1
    counters.writesInFlight = inFlight.count
    effects.append(.write(ticket: write.ticket, set, synced: synced))
    if settings.faults.contains(.deliverBeforeAppend) {
      for part in write.parts where !part.deletes { publish(part, at: now) }
    }
  }

  /// Seals everything that is pending in a channel.
  private mutating func seal(
    _ c: Channel, into set: inout WriteSet, charges: inout [UsageCharge], at now: Now
  ) -> Part {
    let items = c.pending
    c.pending = []
    var part = Part(
      channel: c, items: items, mark: c.sealed, wall: now.wall, trim: nil, deletes: false)
    c.partsInFlight += 1
    if let trim = c.trim { putTrim(trim, c, &part, into: &set) }
    if !items.isEmpty, !part.mark.named {
      set.put(.state, key: NameRow.key(c.ref.id), value: NameRow.value(c.ref))
      part.mark.named = true
    }
    let recordBytes: Int = min(settings.recordBytes, c.floor == nil ? .max : Limits.logRecordBytes)
    var from = 0
    while from < items.count {
      var to = from
      var messages = 0
      var bytes = 0
      while to < items.count {
        messages += items[to].publication.count
        bytes += items[to].publication.frameBytes
        if to > from, messages > settings.recordMessages || bytes > recordBytes { break }
        to += 1
      }
      putRecord(items[from..<to], c, &part, into: &set)
      putProducers(items[from..<to], c, into: &set)
      from = to
    }
    for at in items.indices {
      count(items[at], c, &part, charges: &charges, into: &set)
    }
    while let place = c.gate.trim(to: settings.commitsPerChannel, written: c.written.last) {
      set.delete(
        .state, key: CommitRow.key(c.ref.id, generation: place.generation, epoch: place.epoch))
    }
    scratch.put(.state, into: &set) { key, value in
      key.append(StateKind.head)
      key.append(bigEndian: c.ref.id.high)
      key.append(bigEndian: c.ref.id.low)
      c.head(part.mark).encode(into: &value)
    }
    if c.hasNewLosses {
      c.hasNewLosses = false
      putLosses(c, into: &set)
    }
    if c.shelf.hasExpired(at: now.wall) {
      retentionClock.observe(now)
      c.shelf.expire(at: retentionClock.wallForWelcomes(at: now), of: c.ref.id, from: &set)
    }
    c.sealed = part.mark
    return part
  }

  private mutating func putRecord(
    _ items: ArraySlice<Item>, _ c: Channel, _ part: inout Part, into set: inout WriteSet
  ) {
    let first = part.mark.last + 1
    let index = slotNext[Int(c.slot)]
    slotNext[Int(c.slot)] += 1
    // By index, here and below: each item taken out would be counted in and out.
    var messages = 0
    var bytes = 0
    for at in items.indices {
      messages += items[at].publication.count
      bytes += items[at].payloadBytes
    }
    let header = RecordHeader(
      first: first, count: UInt32(messages),
      ownership: ownership.isEmpty ? 1 : ownership[c.slot] ?? 1, slotIndex: index, wall: part.wall,
      previous: part.mark.hash)
    let key = (c.ref.id.high.bigEndian, c.ref.id.low.bigEndian, first.bigEndian)
    unsafe withUnsafeBytes(of: key) { k in
      part.mark.hash = unsafe set.put(.records, key: k) { out in
        let record = RecordWriter(header, into: &out)
        for at in items.indices {
          guard case .append(let sequence, let generation) = items[at].role else {
            invariantFailure("sealed a publish without a place")
          }
          invariant(sequence >= first, "sequence \(sequence) lies before its record at \(first)")
          record.append(
            items[at].publication, generation: generation, tenant: items[at].author.tenant, to: &out
          )
        }
        return record.finish(c.ref.id, in: &out)
      }
      scratch.put(.slots, into: &set) { key, value in
        key.append(bigEndian: c.slot)
        key.append(bigEndian: index)
        unsafe value.append(k)
      }
    }
    let summary: RecordSummary = RecordSummary(header, payloadBytes: UInt64(bytes))
    if part.mark.last < part.mark.oldest { c.oldestRecord = summary.size }
    part.mark.last += UInt64(messages)
    part.mark.bytesStored += UInt64(bytes)
    part.mark.bytesEver += UInt64(bytes)
    part.mark.deleted = false
    if c.floor != nil { c.recentRecords.append(summary, logBytes: part.mark.bytesStored) }
  }

  /// Puts one row per producer in a record: the runs that it has there.
  private func putProducers(_ items: ArraySlice<Item>, _ c: Channel, into set: inout WriteSet) {
    var gathering = ProducerRuns()
    for at in items.indices where items[at].publication.producer != 0 {
      guard case .append(let sequence, _) = items[at].role else { continue }
      let p = items[at].publication
      gathering.add(p.producer, p.producerSequence, at: sequence)
    }
    gathering.finish { producer, runs in
      scratch.put(.state, into: &set) { key, value in
        key.append(StateKind.producer)
        key.append(bigEndian: c.ref.id.high)
        key.append(bigEndian: c.ref.id.low)
        key.append(bigEndian: producer)
        key.append(bigEndian: runs[runs.startIndex].run.producerSequence)
        for entry in runs { entry.run.encode(into: &value) }
      }
    }
  }

  /// Meters a publish, and puts its commit row.
  private mutating func count(
    _ item: Item, _ c: Channel, _ part: inout Part, charges: inout [UsageCharge],
    into set: inout WriteSet
  ) {
    // A queue charges its callers itself, and its log has no MLS commits.
    guard c.floor == nil else { return }
    let p = item.publication
    let messages = UInt64(p.count)
    let bytes = UInt64(item.payloadBytes)
    let key = UsageTable.Key(tenant: item.author.payer, day: UsageRow.day(part.wall))
    if let last = charges.last, last.key == key {
      charges[charges.count - 1].messages += messages
      charges[charges.count - 1].bytes += bytes
    } else {
      charges.append(UsageCharge(key: key, messages: messages, bytes: bytes))
    }
    guard p.mls == .commit || p.request != nil,
      case .append(let sequence, let generation) = item.role
    else { return }
    if let request = p.request {
      putGroup(
        request, p, c, sequence: sequence, generation: generation, wall: part.wall, into: &set)
      if p.mls != .commit { return }
    }
    c.gate.stamp(epoch: p.epoch, generation: generation, wall: part.wall)
    let row = CommitRow(
      generation: generation, epoch: p.epoch, sequence: sequence, digest: p.digest, wall: part.wall)
    set.put(
      .state, key: CommitRow.key(c.ref.id, generation: generation, epoch: p.epoch), value: row.value
    )
  }

  /// Whether a write under way adds messages to no channel but the logs of queues. The store takes such a write below
  /// `disk.min_free`.
  public func finishesWork(_ ticket: UInt64) -> Bool {
    for at in 0..<inFlight.count where inFlight[at].ticket == ticket {
      return inFlight[at].parts.allSatisfy { $0.channel.floor != nil || $0.items.isEmpty }
    }
    return false
  }

  // MARK: results

  mutating func mark(_ c: Channel) {
    guard !c.inDirty else { return }
    c.inDirty = true
    dirty.append(c)
  }

  private mutating func tell(_ run: (session: Session, count: Int)?) {
    guard let run, !run.session.closed else { return }
    effects.append(.event(run.session.id, .written(count: run.count)))
  }

  /// Answers what a confirmed part holds, and what waited for it.
  mutating func confirmWrite(_ part: Part, at now: Now) {
    let c = part.channel
    var counting: (session: Session, count: Int)?
    for at in part.items.indices {
      guard case .append(let sequence, _) = part.items[at].role else { continue }
      leave(part.items[at], c)
      if part.items[at].publication.token == Publication.counted {
        let count = part.items[at].publication.count
        if counting?.session === part.items[at].session {
          counting?.count += count
        } else {
          tell(counting)
          counting = (part.items[at].session, count)
        }
        continue
      }
      let item = part.items[at]
      if item.publication.producer != 0 {
        c.producers.confirmWrite(item.publication.producer, item.publication.producerSequence)
      }
      if item.publication.request != nil { confirmGroup(item, c, wall: part.wall, at: now) }
      answer(item, c.ref, .accepted(sequence: sequence, duplicate: false))
    }
    tell(counting)
    c.gate.confirmWrite(through: part.mark.last)
    guard !c.latecomers.isEmpty else { return }
    let late = c.latecomers
    c.latecomers = []
    for item in late {
      switch item.role {
      case .duplicate(let of) where of <= part.mark.last:
        leave(item, c)
        answer(item, c.ref, .accepted(sequence: of, duplicate: true))
      case .loser(let to) where to <= part.mark.last: lose(item, c, to: to)
      default: c.latecomers.append(item)
      }
    }
  }

  /// Makes a confirmed part visible: the tail grows, live subscribers get it.
  mutating func publish(_ part: Part, at now: Now) {
    let c = part.channel
    c.written = part.mark
    guard !part.items.isEmpty else { return }
    var newest: [TailPart] = []
    var gathering = TailPart()
    for at in part.items.indices {
      guard case .append(let sequence, let generation) = part.items[at].role else { continue }
      let p = part.items[at].publication
      let delivery = Delivery(
        sequence: sequence, frame: p.frame, type: p.type, mls: p.mls, epoch: p.epoch,
        generation: generation, producer: p.producer, producerSequence: p.producerSequence,
        wall: part.wall, hasSuffix: p.hasSuffix, publisher: part.items[at].session.id)
      if gathering.bytes &+ p.frameBytes > Limits.joinedBytes, !gathering.runs.isEmpty {
        newest.append(gathering)
        gathering = TailPart()
      }
      gathering.append(DeliveryRun(p, first: delivery))
    }
    newest.append(gathering)
    for part in newest {
      c.tail.append(part)
      counters.tailBytes += part.bytes
    }
    if c.live.count < c.subscriptions.count { noteOwn(part) }
    deliverLive(newest, c, at: now)
    // A queue has a cache of its own.
    if c.floor != nil { return dropTail(c) }
    // A stream that subscribes later finds its own messages by the tail; a service call never subscribes.
    let isUnread = c.subscriptions.isEmpty && part.items[0].session.kind == .service
    trimTail(c, to: min(settings.tailBytes, isUnread ? Limits.unreadTailBytes : .max))
  }

  /// Lagging subscribers must not get their own messages later, from the archive.
  private func noteOwn(_ part: Part) {
    for item in part.items where item.session.lagging > 0 {
      guard case .append(let sequence, _) = item.role,
        let s = item.session.byChannel[part.channel.ref.id], s.state != .live
      else { continue }
      for next in 0..<UInt64(item.publication.count) { s.publishedItself(sequence + next) }
    }
  }

  /// Frees the messages that archived channels have in memory. Subscribers that lag read them from the archive.
  public mutating func dropTails() {
    for c in loaded {
      if counters.tailBytes == 0 { return }
      dropTail(c)
    }
  }

  private mutating func trimTail(_ c: Channel, to bytes: Int) {
    let before = c.tail.bytes
    while c.tail.bytes > bytes { c.tail.removeFirstPart() }
    counters.tailBytes -= before - c.tail.bytes
    // Over the bound of the shard, tails not used lately are dropped, a few steps per write.
    var steps = 64
    while counters.tailBytes > settings.shardTailBytes, steps > 0, !loaded.isEmpty {
      steps -= 1
      if tailHand >= loaded.count { tailHand = 0 }
      let other = loaded[tailHand]
      tailHand += 1
      if other.tailUsed { other.tailUsed = false } else { dropTail(other) }
    }
  }
}
