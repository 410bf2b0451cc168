import Base
import ChannelMessages
import Codec

// Compaction, checkpoints and trimming. Each slice returns whether it has made progress.
extension QueueEngine {
  // MARK: compaction

  func beginCompaction() {
    if compaction.restingEnd == table.log.next { return }
    // A large call moves over several rounds, and the log is trimmed behind it.
    if let call = compaction.calls.first?.call { table.raiseFloor(of: call) }
    table.calls.releaseSpareCapacity()
    compaction.beginRound(before: table.log.committed)
  }

  func compactSlice(at now: Now) -> Bool {
    if compaction.isRoundSpent(diskSpace) { return endCompaction() }
    if compaction.calls.isEmpty { return chooseEntriesToMove(at: now) }
    let before = table.log.end.offset
    var calls = exchange(&compaction.calls, with: RewrittenCalls())
    defer {
      compaction.calls = calls
      compaction.movedBytes += table.log.end.offset - before
    }
    return rewriteSlice(of: &calls, at: now)
  }

  private func endCompaction() -> Bool {
    compaction.endRound(table.log)
    reviewCheckpoint()
    trim()
    return true
  }

  private func chooseEntriesToMove(at now: Now) -> Bool {
    guard let floor = table.floor, let horizon = compaction.horizon else { return endCompaction() }
    if floor == table.configPlace {
      guard compaction.isWorthMoving(floor.bytes, from: floor, in: table, diskSpace, isConfig: true)
      else { return endCompaction() }
      write(configEntry(table.config), at: now)
      compaction.movedBytes += floor.bytes
      return true
    }
    let page = table.pages.oldest
    var calls: [Call]
    if let page, page.floor == floor {
      guard compaction.isWorthMoving(floor.bytes, from: floor, in: table, diskSpace) else {
        return endCompaction()
      }
      guard let contents = contents(of: page) else { return false }
      calls = pageIn(page.liveSlots, of: page, contents, at: now).sorted { $0.floor < $1.floor }
    } else {
      let limit = min(page?.floor ?? .end, table.configPlace ?? .end)
      // A last turn is about to move its pieces itself.
      calls = table.calls.oldest(4 * sizes.sliceCalls, before: limit.sequence)
        .prefix { $0.borrowedFloor == .end }
    }
    // A page's calls move together, as the rest would need a new page.
    if page?.floor != floor || diskSpace != .enough {
      calls = compaction.worthMoving(among: calls, in: table, diskSpace)
    }
    for call in calls { compaction.calls.add(call, before: horizon) }
    return calls.isEmpty ? endCompaction() : true
  }

  // MARK: writing entries again

  /// An owner of version 0.3.0 drops a request at the entry with which its job fails, and would find the retried job damaged.
  func rewriteRetriedJobs(at now: Now) -> Bool {
    var calls = exchange(&retriedJobs, with: RewrittenCalls())
    defer { retriedJobs = calls }
    return rewriteSlice(of: &calls, at: now)
  }

  private func rewriteSlice(of calls: inout RewrittenCalls, at now: Now) -> Bool {
    // On a slow link, a renewal waits behind one rewritten piece at most.
    if let linkWindow, table.log.uncommittedBytes >= max(linkWindow, Limits.queuePieceBytes) {
      return false
    }
    let before = (steps: steps, offset: table.log.end.offset)
    var hasTime: Bool {
      steps < before.steps + 2 * sizes.sliceCalls
        && table.log.end.offset < before.offset + Limits.queuePieceBytes
    }
    while hasTime, let (call, horizon) = calls.first {
      let row = call.row
      while hasTime, let (side, index) = calls.nextPiece() {
        guard let piece = cachedPiece(index, side, of: call) else {
          let committed = table.log.committed
          reads.ask(for: call.sequence(ofPiece: index, side)) {
            .entries(calls.sequences(from: index, side, before: committed))
          }
          break
        }
        var entry: QueueEntry = QueueEntry(piece, side, of: row)
        entry.call?.progress = []
        write(entry, at: now)
      }
      // A job's report is written once behind its moved pieces, and not with each of them.
      if call.row.progress != row.progress { write(QueueEntry(call: row), at: now) }
      guard calls.nextPiece() == nil else { break }
      if call.isResident, call.entry.sequence < horizon { write(QueueEntry(call: row), at: now) }
      calls.removeFirst()
      table.raiseFloor(of: call)
      lines.update(call)
    }
    return steps > before.steps
  }

  // MARK: checkpoints

  func reviewCheckpoint() {
    guard table.checkpoint == nil,
      checkpoints.review(table, sizes, scrubbed: compaction.scrub.horizon)
    else { return }
    checkpoints.pageReads = 0
    // A lease must not become a part of an entry that the checkpoint replaces.
    firstUntaken = table.log.next
    table.beginCheckpoint(config: configEntry(table.config).encoded())
  }

  func writeCheckpointSlice() -> Bool {
    guard let writer = table.checkpoint else { return false }
    if let part = writer.nextPart(atMost: 8 * sizes.sliceCalls) {
      table.steps += part.calls.count + part.pages.count
      writer.head.parts.append(write(QueueSupplement(part: part)).sequence)
      return true
    }
    writer.head.sequence = table.log.next
    write(QueueSupplement(checkpoint: writer.head))
    table.checkpoint = nil
    checkpoints.newest = writer.span
    trim()
    return true
  }

  private func trim() {
    guard let used = table.floor else { return }
    let floor = min(used, checkpoints.newest?.floor ?? .end, table.checkpoint?.span.floor ?? .end)
    guard floor > table.log.start else { return }
    table.log.start = floor
    emit(.trim(before: fault == .trimsLiveEntries ? floor.sequence + 2 : floor.sequence))
  }
}
