public import Base

/// A channel's part of a write that is in this node's log and waits for a majority of the slot's copies.
struct UnreleasedPart {
  /// The position of its write in the node's log.
  var position: UInt64
  /// The time of its write, or of the last progress of its slot's replication.
  var since: Instant
  var part: Part
}

// Written here, and released to publishers and readers, are two facts. Between them a part waits in the queue of its slot, so
// that a slot whose followers lag holds up no other slot. A node without a quorum may be cut off, so it ends the streams that
// wait for new messages, whose agents then find the new owner through another node. SLIM apps are not notified.
extension NodeEngine {
  /// The fault of a request whose slot has waited too long for its copies.
  public static let noQuorum = Fault(
    .unavailable, "no quorum of replicas answers")
  /// The fault of a request whose slot another node has taken. The request may have taken effect there.
  public static let ownerChanged = Fault(
    .unavailable, ReleasedTexts.ownerChanged, reason: .ownerChanged)

  /// Takes the result of a write that needs no other copy, and releases its parts behind earlier parts of their slots.
  public mutating func receiveWritten(ticket: UInt64, at now: Now) {
    guard let write = takeWritten(ticket, at: now) else { return }
    var total = (messages: 0, bytes: 0)
    for part in write.parts {
      if !unreleased.isEmpty, let last = unreleased[part.channel.slot]?.last {
        enqueue(part, position: last.position, at: now)
      } else {
        release(part, &total, at: now)
      }
    }
    countAccepted(total)
  }

  /// Takes the result of a write that other nodes must have too. Its parts wait until their slots' watermarks reach `position`,
  /// which may have happened while this node synced.
  public mutating func receiveWrittenLocally(ticket: UInt64, position: UInt64, at now: Now) {
    if settings.faults.contains(.answerBeforeQuorum) {
      return receiveWritten(ticket: ticket, at: now)
    }
    guard let write = takeWritten(ticket, at: now) else { return }
    var total = (messages: 0, bytes: 0)
    for part in write.parts {
      if position <= watermarks[Int(part.channel.slot)] {
        invariant(
          unreleased[part.channel.slot] == nil,
          "a part overtakes others of slot \(part.channel.slot)")
        release(part, &total, at: now)
      } else {
        enqueue(part, position: position, at: now)
      }
    }
    countAccepted(total)
  }

  /// Releases a slot's parts up to a position of the node's log that a quorum of its replicas has.
  public mutating func receiveWatermark(_ position: UInt64, of slot: UInt16, at now: Now) {
    watermarks[Int(slot)] = max(watermarks[Int(slot)], position)
    guard var queue = unreleased.removeValue(forKey: slot) else { return }
    var total = (messages: 0, bytes: 0)
    while !queue.isEmpty, queue[0].position <= position {
      if !overdueSlots.isEmpty { overdueSlots.remove(slot) }
      release(queue.removeFirst().part, &total, at: now)
    }
    if !queue.isEmpty { unreleased[slot] = queue }
    countAccepted(total)
    rollBackIfDue(at: now)
  }

  /// Takes the oldest write in flight. nil: the write stands on a failed one, and fails with it.
  private mutating func takeWritten(_ ticket: UInt64, at now: Now) -> WriteInFlight? {
    invariant(
      !inFlight.isEmpty && inFlight[0].ticket == ticket, "write \(ticket) reported out of order")
    if let failure {
      receiveWriteFailed(ticket: ticket, failure, at: now)
      return nil
    }
    counters.writesInFlight = inFlight.count - 1
    return inFlight.removeFirst()
  }

  private mutating func enqueue(_ part: Part, position: UInt64, at now: Now) {
    unreleased[part.channel.slot, default: Ring()]
      .append(UnreleasedPart(position: position, since: now.monotonic, part: part))
    watchMajorities(at: now)
  }

  private mutating func release(
    _ part: Part, _ total: inout (messages: Int, bytes: Int), at now: Now
  ) {
    part.channel.partsInFlight -= 1
    noteGrowth(part)
    if part.deletes { return finishDelete(part, at: now) }
    if !settings.faults.contains(.deliverBeforeAppend) { publish(part, at: now) }
    confirmWrite(part, at: now)
    let before = total
    for at in part.items.indices {
      let messages = part.items[at].publication.count
      latencies.add(now.monotonic - part.items[at].arrived, messages: messages)
      total.messages += messages
      total.bytes += part.items[at].payloadBytes
    }
    part.channel.traffic.add(
      messages: total.messages - before.messages, bytes: total.bytes - before.bytes)
    if part.trim != nil { finishTrim(part, at: now) }
    if part.channel.deleteToken != nil, part.channel.partsInFlight == 0 { mark(part.channel) }
  }

  private mutating func countAccepted(_ total: (messages: Int, bytes: Int)) {
    guard total.messages > 0 else { return }
    counters.messages += UInt64(total.messages)
    counters.bytes += UInt64(total.bytes)
    effects.append(.note(.accepted(messages: total.messages, bytes: total.bytes)))
  }

  // MARK: without a majority

  private mutating func watchMajorities(at now: Now) {
    guard !isQuorumTimerSet, !unreleased.isEmpty else { return }
    isQuorumTimerSet = true
    timers.set(now.monotonic + .milliseconds(Limits.replicationTickMilliseconds), .quorum)
  }

  /// Starts the hold time of these slots again: their quorums are slow, but receive bytes.
  public mutating func receiveQuorumProgress(in slots: [UInt16], at now: Now) {
    for slot in slots {
      guard var queue = unreleased.removeValue(forKey: slot) else { continue }
      for at in 0..<queue.count { queue[at].since = now.monotonic }
      unreleased[slot] = queue
    }
  }

  /// Ends the streams that wait in slots whose oldest part is older than the hold time. The parts stay: they are in the log, and
  /// are released when a majority is back. So the streams get no refusal, which would say "never in the channel".
  mutating func expireUnreleased(at now: Now) {
    isQuorumTimerSet = false
    for slot in unreleased.keys.sorted() {
      guard let queue = unreleased[slot], queue[0].since + settings.holdTime <= now.monotonic
      else { continue }
      overdueSlots.insert(slot)
      for at in 0..<queue.count { endPublishers(of: queue[at].part) }
      for write in failed {
        for part in write.parts where part.channel.slot == slot { endPublishers(of: part) }
      }
    }
    watchMajorities(at: now)
  }

  /// Ends the streams that wait for new messages of archived channels in these slots, as no majority answers.
  public mutating func endReaders(of slots: Set<UInt16>, sparing spared: SessionID) {
    for c in loaded.filter({ $0.ref.archived && slots.contains($0.slot) }) {
      for s in c.subscriptions where s.until == .max && s.session.id != spared {
        end(s.session, NodeEngine.noQuorum)
      }
    }
  }

  private mutating func endPublishers(of part: Part) {
    for item in part.items { endInDoubt(item.session, part.channel) }
    endLatecomers(of: part.channel)
  }

  private mutating func endLatecomers(of c: Channel) {
    let waiting = c.latecomers
    c.latecomers = []
    for item in waiting { failWithoutQuorum(item, c) }
  }

  /// Drops a publish that has no place in the channel, and ends its stream.
  mutating func failWithoutQuorum(_ item: Item, _ c: Channel) {
    leave(item, c)
    endInDoubt(item.session, c)
  }

  private mutating func endInDoubt(_ session: Session, _ c: Channel) {
    let isFenced = isSealed(c.slot) && fencedSlots.contains(c.slot)
    end(session, isFenced ? NodeEngine.ownerChanged : NodeEngine.noQuorum)
  }

  /// Drops the publishes of a sealed slot that another node has taken, and ends their streams. Readers stay, for
  /// `releaseSlot`. Writes in flight come back later, so the host repeats the call until the slot is quiet.
  public mutating func fenceSlot(_ slot: UInt16, at now: Now) {
    fencedSlots.insert(slot)
    overdueSlots.insert(slot)
    // All of this node's requests for the slot would wait behind the publishes that wait for free space.
    for c in heldChannels where c.slot == slot {
      for at in 0..<c.held.count { end(c.held[at].session, NodeEngine.ownerChanged) }
      expireHeld(c, at: now)
    }
    for c in dropUnreleased(slot) {
      if c.deleteToken != nil, c.partsInFlight == 0 { failDelete(c, NodeEngine.ownerChanged) }
      drain(c, at: now)
      // A request that was drained just now may wait for a part that is gone.
      endLatecomers(of: c)
    }
    resumePaused()
    rollBackIfDue(at: now)
  }

  /// Drops the waiting parts of a slot that has had another owner since, ends their streams, and forgets its channels.
  public mutating func abandonUnreleased(_ slot: UInt16, at now: Now) {
    overdueSlots.remove(slot)
    if dropUnreleased(slot).isEmpty { return }
    forgetChannels(of: slot)
    resumePaused()
    rollBackIfDue(at: now)
  }

  /// Returns the channel of each dropped part.
  private mutating func dropUnreleased(_ slot: UInt16) -> [Channel] {
    guard var queue = unreleased.removeValue(forKey: slot) else { return [] }
    var touched: [Channel] = []
    while !queue.isEmpty {
      let part = queue.removeFirst().part
      part.channel.partsInFlight -= 1
      endPublishers(of: part)
      for item in part.items { leave(item, part.channel) }
      if part.deletes { failDelete(part.channel, NodeEngine.noQuorum) }
      touched.append(part.channel)
    }
    return touched
  }
}
