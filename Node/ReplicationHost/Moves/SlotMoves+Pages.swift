import ControlPlane
import NodeCore
import Ownership
import PeerRpc
import SlotStore

// The pages that a source sends to a target that does not follow the slot.
extension SlotMoves {
  func send(_ leaving: SlotLeaving) {
    guard !leaving.isSending, !leaving.isEnded, !leaving.jobs.isEmpty else { return }
    leaving.isSending = true
    let job = leaving.jobs.removeFirst()
    switch job {
    case .leftovers: sendLeftovers(leaving)
    case .log(let from, let through): sendLog(leaving, from, through)
    case .state(let seal): sendState(leaving, seal)
    }
  }

  /// The job is done. Failed: what is left waits for the target's word where to go on.
  private func end(_ leaving: SlotLeaving, failed: Bool = false) {
    leaving.isSending = false
    if failed { leaving.jobs.removeAll() }
    send(leaving)
  }

  /// Runs `work` on a reader thread: at once for a sealed slot, else in the lane.
  func read(for leaving: SlotLeaving, _ work: @escaping @Sendable (Store) -> Void) {
    guard leaving.machine.serves else { return node.store.read(work) }
    runInLane(lane.add(work, for: leaving.slot))
  }

  private func runInLane(_ work: (@Sendable (Store) -> Void)?) {
    guard let work else { return }
    node.store.read { [self] store in
      work(store)
      loop.post { [self] in runInLane(lane.finish()) }
    }
  }

  private func sendLog(_ leaving: SlotLeaving, _ from: UInt64, _ through: UInt64) {
    let id = leaving.id
    let run = run
    read(for: leaving) { [self] store in
      let page = Result { () throws(Fault) in
        try store.slotLog(
          id.slot, from: from, through: through, limitBytes: Limits.movePageBytes)
      }
      var bytes: [UInt8] = []
      var deleted: [ChannelID] = []
      var reached: UInt64 = 0
      if case .success(let page) = page {
        reached = page.through
        let rows = page.rows.map {
          SlotMoveCall.LogRow(index: $0.index, key: $0.key, record: $0.record)
        }
        deleted = rows.compactMap { SlotRows.deletion($0) }
        bytes = SlotMoveCall(id: id, run: run, .log(from: from, through: reached, rows)).encoded
      }
      let made = (bytes, deleted, reached)
      self.loop.post {
        if made.0.isEmpty { return self.end(leaving, failed: true) }
        // Rows of a deleted channel that were sent before go with its deletion at the target.
        for channel in made.1 { leaving.precopied[channel] = nil }
        self.push(made.0, leaving) {
          if made.2 < through {
            self.sendLog(leaving, made.2 + 1, through)
          } else {
            self.end(leaving)
          }
        }
      }
    }
  }

  /// One page, then `next`; while the slot is served, not faster than is allowed.
  private func push(_ bytes: [UInt8], _ leaving: SlotLeaving, _ next: @escaping () -> Void) {
    if leaving.isEnded { return }
    count { $0.bytesSent += bytes.count }
    let after = LoopBound(next, on: loop)
    cluster.calls.ask(
      leaving.id.target, .slotMove, bytes,
      timeout: .milliseconds(Limits.moveCallMilliseconds)
    ) { [self] result in
      if case .failure(let fault) = result {
        noteUnheard(leaving.id, fault)
        return end(leaving, failed: true)
      }
      guard leaving.machine.serves else { return after.value() }
      // All pages one after the other, at the rate that is allowed.
      let cost = Interval(nanoseconds: Int64(bytes.count * 1_000_000_000 / bytesPerSecond))
      paidUntil = max(paidUntil, now) + cost
      leaving.delayed = after
      loop.schedule(after: paidUntil - now) { [self] in goOn(leaving) }
    }
  }

  func goOn(_ leaving: SlotLeaving) {
    guard let next = leaving.delayed else { return }
    leaving.delayed = nil
    next.value()
  }

  private func sendLeftovers(_ leaving: SlotLeaving) {
    let id = leaving.id
    let run = run
    leaving.isReadingLeftovers = true
    read(for: leaving) { [self] store in
      let found = Result { () throws(Fault) in
        let oldest = try SlotRows.oldest(id.slot, in: store)
        var rows: [SlotMoveCall.TableRow] = []
        for (channel, first) in oldest where first > 1 {
          rows += try SlotRows.leftovers(of: channel, before: first, in: store).map {
            SlotMoveCall.TableRow(table: .state, row: $0)
          }
        }
        return (oldest, SlotPages.cut(rows, SlotSeal(run: run, count: 0), id, run))
      }
      self.loop.post {
        leaving.isReadingLeftovers = false
        guard case .success(let (oldest, pages)) = found else {
          return self.end(leaving, failed: true)
        }
        self.sendAll(pages[...], leaving) { leaving.precopied = oldest }
      }
    }
  }

  /// Everything beside the log. The slot is sealed: it is as the log is.
  private func sendState(_ leaving: SlotLeaving, _ seal: SlotSeal) {
    let id = leaving.id
    let run = run
    let precopied = leaving.precopied
    node.store.read { [self] store in
      let found = Result { () throws(Fault) in
        var rows: [SlotMoveCall.TableRow] = []
        for range in SlotRows.sealed(id.slot) {
          rows += try store.rows(in: range, limitBytes: .max).map {
            SlotMoveCall.TableRow(table: range.table, row: $0)
          }
        }
        let hasAccounts = rows.contains { $0.table == .tokens }
        for (channel, first) in try SlotRows.oldest(id.slot, in: store)
        where first > 1 && precopied[channel] != first {
          rows += try SlotRows.leftovers(of: channel, before: first, in: store).map {
            SlotMoveCall.TableRow(table: .state, row: $0)
          }
        }
        return (SlotPages.cut(rows, seal, id, run), hasAccounts)
      }
      self.loop.post {
        guard case .success(let (pages, hasAccounts)) = found else {
          return self.end(leaving, failed: true)
        }
        leaving.hasAccounts = hasAccounts
        self.sendAll(pages[...], leaving) {}
      }
    }
  }

  private func sendAll(
    _ pages: ArraySlice<[UInt8]>, _ leaving: SlotLeaving, _ done: @escaping () -> Void
  ) {
    guard let page = pages.first else {
      done()
      return end(leaving)
    }
    push(page, leaving) { [self] in self.sendAll(pages.dropFirst(), leaving, done) }
  }

  /// Answers with the bytes kept in slots of this node, as eight bytes. Before the node listens for others.
  func serveWeights() {
    let node = node
    cluster.calls.serve(.weigh) { _, request, reply in
      node.store.read { store in
        reply(
          Result { () throws(Fault) in
            var sum: UInt64 = 0
            for slot in try SlotList.read(request) where Int(slot) < SlotSpace.slotCount {
              sum &+= try SlotRows.bytes(slot, in: store)
            }
            return bigEndianBytes(sum)
          })
      }
    }
  }
}

/// Rows as calls: at least one page, each within its bound but for a row that is larger by itself.
enum SlotPages {
  static func cut(
    _ rows: [SlotMoveCall.TableRow], _ seal: SlotSeal, _ id: SlotMoveID, _ run: UInt64
  ) -> [[UInt8]] {
    var parts: [[SlotMoveCall.TableRow]] = [[]]
    var bytes = 0
    for row in rows {
      let size = row.row.key.count + row.row.value.count + 9
      if bytes + size > Limits.movePageBytes, bytes > 0 {
        parts.append([])
        bytes = 0
      }
      parts[parts.count - 1].append(row)
      bytes += size
    }
    return parts.enumerated().map { at, part in
      SlotMoveCall(
        id: id, run: run, .rows(seal, page: UInt32(at), isLast: at == parts.count - 1, part)
      ).encoded
    }
  }
}
