import Engine
import NodeCore
import SlotStore

// The engine's reads and writes of the store. The store answers off the loop; the loop
// goes on with the answer.
extension Shard {
  func write(_ ticket: UInt64, _ set: WriteSet, synced: Bool) {
    writesUnderWay += 1
    if synced, writesUnderWay == 1, NodeContext.looksBeforeSleep,
      set.operations <= Limits.singlePublishOperations
    {
      loop.expectSoon()
    }
    // A lone unsynced write mostly ends before its watermark comes, which wakes the loop for both.
    let isLone = !synced && writesUnderWay == 1 && node.awaitedQuorum != nil
    let lazily = isLone ? loop.lazyPost(for: .milliseconds(1)) : nil
    let finishesWork = engine.finishesWork(ticket)
    let isDeferred = node.store.scheduleInlineCommit(of: set, synced: synced, on: loop)
    node.store.submit(
      set, synced: synced, finishesWork: finishesWork, chain: chain, isDeferred: isDeferred
    ) { [self] result in
      let finish: @Sendable () -> Void = { [self] in
        writesUnderWay -= 1
        if writesUnderWay == 0 { chain.repair() }
        switch result {
        case .success(let position): receiveWritten(ticket, at: position)
        case .failure(let fault):
          if fault.code == .diskFull { plane.freeAtRefusal.value = node.store.lastDiskFree }
          engine.receiveWriteFailed(ticket: ticket, fault, at: loop.now)
        }
        runEffects()
      }
      if let lazily { lazily(finish) } else { loop.post(finish) }
    }
  }

  private func receiveWritten(_ ticket: UInt64, at position: UInt64) {
    guard node.awaitedQuorum != nil else {
      return engine.receiveWritten(ticket: ticket, at: loop.now)
    }
    engine.receiveWrittenLocally(ticket: ticket, position: position, at: loop.now)
  }

  func sendAhead(_ ticket: UInt64, _ frame: Bytes, of session: SessionID, to channel: ChannelRef) {
    let arrive: @Sendable (UInt64) -> Void = { [self] _ in
      loop.post { [self] in
        sendJoined()
        // A message must not enter a channel that has been erased meanwhile.
        let isEnded = ended.tenants.contains(channel.tenant)
        engine.receiveSentAhead(ticket: ticket, isEnded ? Fault(.unavailable) : nil, at: loop.now)
        runEffects()
      }
    }
    guard let quorum = node.awaitedQuorum else { return arrive(0) }
    // A record lacks the frame's prefix, and has the sequence in place of its suffix.
    let start = RecordHeader.framePrefix
    let data = frame.array(start..<max(start, frame.count - Limits.suffixBytes))
    _ = quorum.sendAhead(
      data, to: channel.id.slot, tenant: channel.tenant, client: session.value, arrive)
  }

  /// Loads a channel once a quorum has its slot: the disk may hold messages of an earlier run that no other node got.
  func load(_ channel: ChannelRef) {
    let grantID = regions.grantID(ofStored: channel.id, named: channel.name)
    guard channel.archived, !engine.isSealed(channel.id.slot), let quorum = node.awaitedQuorum
    else { return load(channel, grantID: grantID, unless: nil) }
    quorum.noteTenant(channel.tenant, of: channel.id.slot)
    quorum.confirm([channel.id.slot], at: 0) { [self] fault in
      load(channel, grantID: grantID, unless: fault)
    }
  }

  private func load(_ channel: ChannelRef, grantID: ChannelID?, unless fault: Fault?) {
    node.readRepairing { (store) throws(Fault) in
      if let fault { throw fault }
      return try store.stateRows(of: channel.id, grantID: grantID)
    } then: { [self] _, rows in
      loop.post { [self] in
        // The engine may end a session: its publishes go first.
        sendJoined()
        switch rows {
        case .success(let rows): engine.receiveLoaded(channel, rows: rows, at: loop.now)
        case .failure(let fault): engine.receiveLoadFailed(channel, fault, at: loop.now)
        }
        runEffects()
      }
    }
  }

  func read(_ ticket: UInt64, _ channel: ChannelRef, from: UInt64, limitBytes: Int) {
    node.readRepairing { (store) throws(Fault) in
      try store.records(of: channel.id, from: from, limitBytes: limitBytes)
    } then: { [self] store, rows in
      loop.post { [self] in
        // The engine may end a session: its publishes go first.
        sendJoined()
        switch rows {
        case .success(let rows): engine.receiveRecords(ticket: ticket, rows: rows, at: loop.now)
        case .failure(let fault):
          engine.receiveReadFailed(ticket: ticket, fault, at: loop.now)
          node.log.error("archive read failed", ["channel": .of(channel.name), "why": .of(fault)])
        }
        runEffects()
      }
      // While the loop hands out these records, the next ones are read.
      if case .success(let rows) = rows, let last = rows.last,
        rows.reduce(0, { $0 + $1.value.count }) >= limitBytes / 2
      {
        store.readAhead(of: channel.id, behind: last.key, bytes: limitBytes)
      }
    }
  }

  func seek(_ ticket: UInt64, key: [UInt8], prefix: Int) {
    node.readRepairing { (store) throws(Fault) in
      try store.lastRow(.state, atOrBefore: key, prefix: prefix)
    } then: { [self] _, row in
      loop.post { [self] in
        // The engine may end a session: its publishes go first.
        sendJoined()
        switch row {
        case .success(let row): engine.receiveRow(ticket: ticket, row: row, at: loop.now)
        case .failure(let fault): engine.receiveReadFailed(ticket: ticket, fault, at: loop.now)
        }
        runEffects()
      }
    }
  }
}
