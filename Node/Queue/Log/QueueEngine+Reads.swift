public import Base
import ChannelMessages
import Codec

// Pieces and pages are read from the log when they are needed. Whoever finds one missing tries again after the read.
extension QueueEngine {
  /// Returns a piece if it is in memory.
  func cachedPiece(_ index: Int, _ side: Call.Side, of call: Call) -> QueuePiece? {
    guard let data = table.pieces[call.sequence(ofPiece: index, side)] else { return nil }
    let isComplete =
      side == .input ? call.row.state != .uploading : side == .output && call.row.state == .done
    return QueuePiece(
      index: UInt32(index), data: data, last: isComplete && index == call[side].count - 1)
  }

  /// The same for a piece that is about to be sent, with the index that its receiver expects.
  func pieceToSend(_ source: Call.Source, as index: Int, of call: Call) -> QueuePiece? {
    guard var piece = cachedPiece(source.index, source.side, of: call) else { return nil }
    table.pieces.markSpare(
      call.sequence(ofPiece: source.index, source.side), bytes: piece.data.count)
    piece.index = UInt32(clamping: index)
    piece.role = source.role
    return piece
  }

  /// Reads a piece for a cursor, with the call's next pieces and no other entry.
  func readPieces(from index: Int, _ side: Call.Side, of call: Call) {
    let committed = table.log.committed
    reads.ask(for: call.sequence(ofPiece: index, side), reader: call) {
      .entries(call[side].sequences(from: index, before: committed))
    }
  }

  /// Reads the first piece of a lease, with the rest of its state, or with the requests that are likely to start next.
  func readRequest(of call: Call) {
    let source: Call.Source = call.source(of: 0, .input)
    let sequence = call.sequence(ofPiece: source.index, source.side)
    let committed = table.log.committed
    reads.ask(for: sequence) {
      if source.side == .saved {
        return .entries(call[.saved].sequences(from: source.index, before: committed))
      }
      return call.neighbours.isEmpty
        ? .start(of: sequence..<committed)
        : .entries([sequence] + call.neighbours.filter { $0 > sequence && $0 < committed })
    }
  }

  /// Returns a page's calls, or has them read and returns nil.
  func contents(of page: Page) -> QueuePage? {
    guard let contents = table.pages.cache[page.sequence] else {
      reads.ask(forPage: page.sequence)
      return nil
    }
    if contents.holds(page.count) { return contents }
    giveUp(unreadable(page.sequence))
    return nil
  }

  /// Answers `read`.
  public func receiveRead(
    _ read: LogRead, _ entries: [(sequence: UInt64, bytes: [UInt8])], at now: Now
  ) {
    background.isStalled = false
    if loader?.receive(read, entries) == true { return }
    let isForPage = reads.isForPage(read)
    for call in reads.finish(read) { markDirty(call) }
    heldRequests.noteRead()
    // The entry may have lost its use, and been trimmed, during the read.
    guard read.first >= table.log.start.sequence else { return }
    guard let first = entries.first, first.sequence == read.first else {
      return giveUp(Fault(.damaged, "entry \(read.first) is missing from the log of queue \(name)"))
    }
    if isForPage, let page = try? QueueSupplement(decoding: first.bytes).page {
      table.pages.cache.add(page, bytes: first.bytes.count, of: first.sequence, at: now.monotonic)
      checkpoints.pageReads += 1
    } else if !isForPage, let data = try? QueueEntry(decoding: first.bytes).piece?.data {
      table.pieces.add(data, bytes: data.count, of: first.sequence, at: now.monotonic)
      cachePieces(in: entries.dropFirst(), after: data.count, at: now)
    } else {
      giveUp(unreadable(first.sequence))
    }
  }

  private func cachePieces(
    in entries: ArraySlice<(sequence: UInt64, bytes: [UInt8])>, after firstBytes: Int, at now: Now
  ) {
    // Callers take turns, so each reads at a place of its own. Together they must not push each other out of the cache.
    var budget = pieceCacheBytes / (2 * max(scheduler.ready.callerCount, 1)) - firstBytes
    for (sequence, bytes) in entries where budget > 0 {
      guard let entry = try? QueueEntry(decoding: bytes), let piece = entry.piece,
        let row = entry.call, table.calls[row.id]?.hasPiece(Int(piece.index), at: sequence) == true
      else { continue }
      budget -= bytes.count
      table.pieces.add(piece.data, bytes: piece.data.count, of: sequence, at: now.monotonic)
    }
  }

  /// Even the small cache holds the answer to a read.
  private var pieceCacheBytes: Int {
    memory == .enough ? Limits.queueCacheBytes : Limits.queueCacheBytes / 3
  }

  /// Ends a step of the engine.
  func beginReadsAndEvict(at now: Now) {
    while let read = reads.next() { effects.append(.read(read)) }
    let committed = table.log.committed
    // Even small caches add up when a tenant has many queues.
    if memory != .enough { table.pieces.evictSpare(committed: committed) }
    table.pieces.evict(downTo: pieceCacheBytes, committed: committed, at: now.monotonic)
    table.pages.cache.evict(downTo: PageTable.cacheBytes, committed: committed, at: now.monotonic)
  }

  func unreadable(_ sequence: UInt64) -> Fault {
    Fault(.damaged, "entry \(sequence) in the log of queue \(name) cannot be read")
  }
}
