public import Base
import ChannelMessages
import Codec

// A load rebuilds the queue from its newest checkpoint and the entries since, one slice at a time.
extension QueueEngine {
  public var isLoaded: Bool { loader == nil }

  /// Begins to load a stored log, whose next entry gets `sequences.upperBound`. Until `isLoaded`, the host only carries out
  /// effects and calls `work`. `usesCheckpoint` false: the whole log is replayed, as a supplement is damaged.
  public func load(_ sequences: Range<UInt64>, usesCheckpoint: Bool = true, at now: Now) {
    invariant(!hasLog, "queue \(name) is loaded twice")
    table.log = QueueLog(stored: sequences)
    clock.first.end = sequences.upperBound
    loader = LogLoader(sequences, usesCheckpoint: usesCheckpoint)
    work(at: now)
  }

  /// Returns false if the load has to wait.
  func loadSlice(with loader: LogLoader, at now: Now) throws(Fault) -> Bool {
    // Replaying an entry writes nothing, so it takes a fraction of the time of other work.
    let end = steps + 8 * sizes.sliceCalls
    while steps < end {
      table.steps += 1
      switch loader.nextStep() {
      case .read(let read): effects.append(.read(read))
      case .wait: return false
      case .restore(let checkpoint): try restore(checkpoint, at: now)
      case .supplement(let entry): try restore(entry, with: loader, at: now)
      case .replay(let entry):
        guard !table.log.isCongested, try replay(entry, with: loader, at: now) else { return false }
        loader.noteReplayed()
      case .missing(let sequence): throw unreadable(sequence)
      case .finish:
        guard table.count == table.calls.count + table.pages.callCount else {
          throw Fault(.damaged, "the checkpoint of queue \(name) has a wrong number of calls")
        }
        if scheduleNextCall(of: loader, at: now) { continue }
        begin(after: loader, at: now)
        return true
      }
    }
    return true
  }

  // MARK: the checkpoint

  private func restore(_ checkpoint: QueueCheckpoint, at now: Now) throws(Fault) {
    guard let start = LogPlace(checkpoint.start), let floor = LogPlace(checkpoint.floor),
      let configPlace = LogPlace(checkpoint.configPlace), floor <= configPlace, configPlace < start,
      let entry = try? QueueEntry(decoding: checkpoint.config), let config = entry.config
    else { throw unreadable(checkpoint.sequence) }
    try replayTerms(of: entry, in: checkpoint.sequence, at: now)
    table.log.resume(floor: floor, tail: start)
    table.restore(checkpoint, config, at: configPlace)
    checkpoints.newest = Checkpoints.Span(floor: floor, start: start)
  }

  private func restore(_ entry: LogLoader.Entry, with loader: LogLoader, at now: Now)
    throws(Fault)
  {
    let damage = unreadable(entry.sequence)
    guard let supplement = try? QueueSupplement(decoding: entry.bytes),
      supplement.part != nil || !supplement.keys.isEmpty
    else { throw damage }
    let earlier = table.log.start.sequence..<max(entry.sequence, table.log.start.sequence)
    for stored in supplement.part?.calls ?? [] {
      guard stored.liesWithin(earlier), table.restore(stored) != nil else { throw damage }
    }
    for state in supplement.part?.pages ?? [] {
      let line = lines.line(LineKey(state.line ?? QueueLine()))
      guard let page = Page(state, in: line, clockOffset: now.clockOffset),
        earlier.contains(page.floor.sequence), earlier.contains(page.sequence),
        state.keysSequence < entry.sequence, loader.restoredPages.insert(page.sequence).inserted
      else { throw damage }
      table.pages.add(page)
      lines.add(page)
      table.steps += 1
      if case .stored(let sequence) = page.keys { loader.expectKeys(of: page, at: sequence) }
    }
    for keys in supplement.keys {
      guard let page = loader.takePage(for: keys) else { continue }
      guard keys.fit(page.count) else { throw damage }
      table.pages.index(page, by: keys)
      table.steps += 8
    }
  }

  // MARK: entries

  /// Returns false if the entry's call has to be read from its page first.
  private func replay(_ stored: LogLoader.Entry, with loader: LogLoader, at now: Now)
    throws(Fault) -> Bool
  {
    guard let entry = try? QueueEntry(decoding: stored.bytes),
      entry.piece?.index ?? 0 < Limits.queueCallBytes / Limits.queuePieceCost
    else { throw unreadable(stored.sequence) }
    if let row = entry.call {
      guard pageIn(row.id, at: now) else { return false }
      clock.noteStored(row)
      if let call = table.calls[row.id] {
        unschedule(call, at: now)
        // After a step of the clock, a trimmed log has only the corrected times of some calls.
        if checkpoints.newest == nil {
          call.arrival &+= (row.createdUnixMs &- call.row.createdUnixMs) &* 1_000_000
        }
      }
    }
    if entry.config != nil { try replayTerms(of: entry, in: stored.sequence, at: now) }
    let place = table.log.replay(bytes: stored.bytes.count, at: stored.sequence)
    // A lane writes nothing before it has looked for a gap at the end of its log.
    guard let call = table.apply(entry, at: place, writtenAt: nil), !isLane else { return true }
    loader.recentCalls.append(call)
    if loader.recentCalls.count > sizes.replayCalls, let old = loader.recentCalls.pop(),
      old.mayLeaveMemory, !old.isScheduled, old.isIntact
    {
      schedule(old, at: now)
    }
    return true
  }

  private func replayTerms(of entry: QueueEntry, in sequence: UInt64, at now: Now) throws(Fault) {
    guard let terms = try? QueueTerms(decoding: entry.terms) else { throw unreadable(sequence) }
    if isLane { fences.replay(terms) } else { election.replay(terms) }
    compaction.scrub.replay(isPending: terms.needsScrub)
    scheduler.limits.restore(entry.config ?? QueueConfig(), terms, at: now)
    scheduler.rights.configure(entry.config ?? QueueConfig())
  }

  // MARK: the end of the load

  /// Returns false once the scheduler has all calls in memory.
  private func scheduleNextCall(of loader: LogLoader, at now: Now) -> Bool {
    if loader.unscheduled == nil { loader.unscheduled = table.calls.all.reversed() }
    guard let call = loader.unscheduled?.popLast() else { return false }
    guard call.isResident else { return true }
    clock.noteStored(call.row)
    table.steps += 1
    if !call.isIntact {
      call.pins += 1
      loader.incomplete.append(call)
    } else if call.row.state.isOpen, call.row.keyed, call.row.failedUnixMs != 0 {
      // The last owner may not have finished writing a retried job's request.
      retriedJobs.add(call, before: table.log.next)
    }
    scheduler.restore(call)
    // Each lease lasts in full from here on, as the last owner may have renewed it a moment ago.
    if call.row.state == .leased {
      call.holdsUntil =
        now.monotonic + .milliseconds(fault == .leasesForgotten ? 0 : Int64(call.row.leaseMs))
    }
    // A call that was scheduled during the replay has seen an older configuration.
    if call.isScheduled { reschedule(call, at: now) } else { schedule(call, at: now) }
    return true
  }

  private func begin(after loader: LogLoader, at now: Now) {
    self.loader = nil
    if isLane, fences.begin(replayedEnd: loader.replayedEnd, next: table.log.next), hasLog {
      write(configEntry(table.config), at: now)
    }
    for call in loader.incomplete {
      call.pins -= 1
      dropMissingPieces(of: call, at: now)
    }
    if clock.isBehindStoredCalls(at: now), !table.isEmpty { addWalk(.restamp) }
    if isLane { return tickLane(at: now) }
    if exists {
      election.begin(with: table.config)
      history.unsent.noteServed()
      reporter.noteChange()
    }
    reportIfDue(at: now)
  }

  private func dropMissingPieces(of call: Call, at now: Now) {
    // An owner of version 0.3.0 trims partial results, saved states, and the requests of failed jobs.
    if !call.isWhole(.input) || !call.isWhole(.saved) { dropRequest(of: call, at: now) }
    if !call.isWhole(.output) { dropPartialResult(of: call, at: now) }
    if call.isIntact { return }
    // Only damage gives pieces to a route, or to a row of no known state.
    if CallPhase(call.row) == .absent { return giveUp(unreadable(call.entry.sequence)) }
    let hasLostState: Bool = call.row.hasLostState || !call.isWhole(.saved)
    let reason =
      "\(hasLostState ? "the saved state" : "a part") of the call is missing from the queue's log"
    fail(call, "damaged", reason, keepsOutput: false, isRetryable: false, at: now)
  }
}
