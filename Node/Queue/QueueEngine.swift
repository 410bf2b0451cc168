public import Base
import CallRules
public import ChannelMessages
import Codec

/// The work queue of one skill: decides which worker gets a call, for how long, and what its caller is told.
///
/// Its state is a log. A change takes effect in memory at once, and every later output waits until that entry is committed. So
/// nobody hears of a change that a crash could undo, and an owner without a quorum says nothing.
///
/// The host replays the log, calls `begin`, gives inputs, calls `advance` after each batch of them, and carries out `effects`.
public struct QueueEngine {
  struct Client {
    let identity: QueueClient
    let features: QueueFeatures
    /// nil: the stream is no part of a session.
    let heartbeat: SessionHeartbeat?
    /// Bytes that may be sent to it.
    var credit = Limits.queueStreamWindow
    /// Bytes of its pieces that are not committed.
    var uncommitted = 0
    /// Its requests since the log was committed up to `serial`.
    var asked = (serial: 0, count: 0)
    /// The calls in which it has a cursor, and those that wait for its credit.
    var calls: Set<Call> = []
    var starved: Set<Call> = []
    var worker: Worker?
    /// A caller's lease, and its turn among the callers of its tenant.
    var lease: CallerLeases.Lease?
    var share: UInt64 = 0
  }

  /// An output that waits until the entries before `serial` are committed.
  private struct Held {
    let serial: Int
    let effect: QueueEffect
    let frees: Int
  }

  public let name: QueueName
  let isLane: Bool
  public var effects: [QueueEffect] = []
  /// The tenant has reached its limit of stored bytes: open calls go on, new ones are refused.
  public var isFull = false
  public var diskSpace = DiskSpace.enough {
    didSet {
      if diskSpace != .critical { awaitsSpace = false }
      if diskSpace != oldValue { compactedEnd = nil }
    }
  }
  /// A result has not fitted on the disk. No lease is granted, as further calls would run in vain.
  var awaitsSpace = false
  /// Bytes that compaction has rewritten in this second.
  private var movedBytes = 0
  let fault: QueueFault?
  var table = CallTable()
  var scheduler: Scheduler
  var election: TermsElection
  var termsBudget = TermsBudget()
  var reporter = SkillReporter()
  var callerLeases = CallerLeases()
  var rewrites = RewrittenRequests()
  /// The lowest limit of attempts among the workers; nil: there is no worker.
  var strictestAttempts: UInt32?
  /// The calls that `max_waiting` has refused.
  var overloadedCalls: UInt64 = 0
  var deadlocks = SlotDeadlocks()
  /// Only a main queue uses this part, and only a lane the next three.
  var followers = Followers()
  var following = Following()
  var earlyCallers = EarlyCallers()
  var fences: Fences
  private(set) var timers: TickTimers<Call>
  private var clock: ClockSteps
  var clients: [UInt64: Client] = [:]
  var lastLease: UInt64
  public internal(set) var totals = QueueFacts.Totals()
  /// The host may replace it before `begin`, and shrinks it to its budget.
  public var history = QueueHistory()
  /// The calls whose cursors may move, and those that wait for the read under way.
  private var dirty = Fifo<Call>()
  var awaitingRead: [Call] = []
  /// The entry that is being read.
  private var reading: Int?
  private var held = Fifo<Held>()
  /// The host may have taken the entries before this serial. Later ones are still in `effects`.
  private var firstUntaken = 0
  private var compactAt = Instant.zero
  private var isCompacting = false
  /// The end of the committed log at the last compaction, if that has found nothing to do.
  private var compactedEnd: Int?

  /// `firstLease`: random, so that no lease has the number of an earlier one, or of one in another queue.
  public init(_ name: QueueName, firstLease: UInt64, at now: Now, fault: QueueFault? = nil) {
    self.name = name
    lastLease = firstLease >> 1
    self.fault = fault
    isLane = name.lane != nil
    fences = Fences(random: firstLease, fault: fault)
    scheduler = Scheduler(name, fault: fault)
    election = TermsElection(fault: fault)
    timers = TickTimers(at: now.monotonic)
    clock = ClockSteps(at: now)
  }

  public var config: QueueConfig { table.config }
  /// Whether a worker has ever configured the queue. Nothing is written before.
  public var exists: Bool { !table.config.identity.isEmpty }
  /// Whether the queue can leave memory without anybody noticing.
  public var isIdle: Bool {
    // A lane without callers does not keep its main queue from expiring.
    clients.count == (exists ? followers.count : 0) && followers.lanesInUse.isEmpty
      && earlyCallers.isEmpty && table.calls.isEmpty && table.log.committed == table.log.next
  }
  /// Seconds of `isIdle` after which the queue is deleted; 0: never.
  public var idleSeconds: UInt32 {
    let seconds = table.config.idleSeconds
    return isLane && !(1...Limits.laneIdleSeconds).contains(seconds)
      ? Limits.laneIdleSeconds : seconds
  }
  /// A lane whose main queue was deleted has a log, although it does not exist.
  public var hasLog: Bool { table.log.next > 0 }
  /// Whether a call has no outcome yet.
  public var hasOpenCalls: Bool {
    table.count(.uploading) + table.count(.waiting) + table.count(.leased) > 0
  }

  // MARK: the log

  /// Whether the log has nothing left to commit, read, rewrite, trim or evict.
  var isLogAtRest: Bool {
    compactedEnd == table.log.next && reading == nil && !table.log.hasCachedPieces
      && rewrites.isEmpty && clock.isAtRest && effects.isEmpty
  }

  /// Takes the next entry of the stored log. Throws `damaged`.
  public mutating func replay(_ bytes: [UInt8], sequence: UInt64, at now: Now) throws(Fault) {
    try replay(
      QueueSummary(entry: bytes, entryBytes: UInt32(bytes.count)), sequence: sequence, at: now)
  }

  /// The same for an entry that may lack the data of its piece, which is read when it is needed.
  public mutating func replay(_ summary: QueueSummary, sequence: UInt64, at now: Now) throws(Fault)
  {
    let entry = try entry(summary.entry, sequence)
    if entry.config != nil {
      guard let terms = try? QueueTerms(decoding: entry.terms) else { throw unreadable(sequence) }
      if isLane { fences.replay(terms) } else { election.replay(terms) }
    }
    table.apply(
      entry, bytes: Int(summary.entryBytes),
      omitted: (input: Int(summary.omittedInput), output: Int(summary.omittedOutput)),
      at: now.monotonic)
    table.log.commit(at: sequence)
    table.log.evict(at: now.monotonic)
  }

  private func entry(_ bytes: [UInt8], _ sequence: UInt64) throws(Fault) -> QueueEntry {
    guard let entry = try? QueueEntry(decoding: bytes),
      entry.piece?.index ?? 0 < Limits.queueCallBytes / Limits.queuePieceCost
    else { throw unreadable(sequence) }
    return entry
  }

  private func unreadable(_ sequence: UInt64) -> Fault {
    Fault(.damaged, "entry \(sequence) in the log of queue \(name) cannot be read")
  }

  /// Ends the replay. Each lease lasts in full from here on, as the last owner may have renewed it a moment ago.
  /// `nextSequence`: of the next entry; nil: it follows the last one without a gap.
  public mutating func begin(at now: Now, nextSequence: UInt64? = nil) {
    if isLane, fences.begin(table.log, nextSequence: nextSequence), hasLog {
      write(configEntry(table.config), at: now)
    }
    let calls = table.calls.values.sorted {
      ($0.row.createdUnixMs, $0.number) < ($1.row.createdUnixMs, $1.number)
    }
    scheduler.limits.configure(table.config)
    scheduler.restore(calls)
    for call in calls {
      call.clockOffset = now.clockOffset
      history.noteReload(of: call, holder: scheduler.workers[call.row.worker], at: now)
      callerLeases.update(call)
      // The last owner may not have finished writing a retried job's request.
      if call.row.state.isOpen, call.row.keyed, call.row.failedUnixMs != 0 { rewrites.add(call) }
      if call.row.state == .leased {
        call.holdsUntil =
          now.monotonic + .milliseconds(fault == .leasesForgotten ? 0 : Int64(call.row.leaseMs))
      }
      reschedule(call, at: now)
    }
    for call in calls { checkPieces(of: call, at: now) }
    if isLane { return tickLane(at: now) }
    if exists {
      election.begin(with: table.config)
      history.unsent.noteServed()
      reporter.noteChange()
    }
    reportIfDue(at: now)
  }

  private mutating func checkPieces(of call: Call, at now: Now) {
    // An owner of version 0.3.0 trims partial results, and the requests of failed jobs.
    if !table.isWhole(.input, of: call) { dropRequest(of: call, at: now) }
    if !table.isWhole(.output, of: call) { dropPartialResult(of: call, at: now) }
    if table.isWhole(.input, of: call), table.isWhole(.output, of: call) { return }
    let reason = "a part of the call is missing from the queue's log"
    fail(call, "damaged", reason, keepsOutput: false, isRetryable: false, at: now)
  }

  mutating func dropPartialResult(of call: Call, at now: Now) {
    guard call.row.partialLease != 0 else { return }
    var row = call.row
    row.dropPartialResult()
    write(row, holding: call.holdsUntil, at: now)
  }

  public mutating func receiveCommit(sequence: UInt64) {
    table.log.commit(at: sequence)
    while let first = held.first, first.serial <= table.log.committed {
      held.pop()
      release(first.effect, frees: first.frees)
    }
  }

  /// Answers `read`. Throws `damaged` when the entry that was asked for is missing.
  public mutating func receiveRead(_ entries: [(sequence: UInt64, bytes: [UInt8])], at now: Now)
    throws(Fault)
  {
    // Callers take turns, so each reads at a place of its own. Together they must not push each other out of the cache.
    var budget = Limits.queueCacheBytes / (2 * max(scheduler.ready.callerCount, 1)) + 1
    for (sequence, bytes) in entries where budget > 0 {
      guard let serial = table.log.serial(at: sequence), table.log[serial].piece != nil else {
        continue
      }
      budget -= bytes.count
      let entry = try entry(bytes, sequence)
      table.log.cache(entry.piece?.data ?? [], of: serial, at: now.monotonic)
    }
    if let asked = reading.take(), asked >= table.log.first, table.log[asked].piece != nil,
      table.log[asked].data == nil
    {
      throw Fault(
        .damaged, "entry \(table.log[asked].sequence) is missing from the log of queue \(name)")
    }
    for call in exchange(&awaitingRead, with: []) { markDirty(call) }
  }

  /// Appends an entry, and applies it.
  @discardableResult
  mutating func write(_ entry: QueueEntry, at now: Now) -> Call? {
    let bytes = entry.encoded()
    effects.append(.append(bytes))
    return table.apply(entry, bytes: bytes.count, at: now.monotonic)
  }

  /// Changes a call. `holding`: the end of its lease.
  @discardableResult
  mutating func write(
    _ row: QueueCall, input: QueuePiece? = nil, output: QueuePiece? = nil, holding: Instant? = nil,
    at now: Now
  ) -> Call {
    let call = write(QueueEntry(call: row, input: input, output: output), at: now)!
    // Encoding a larger request again would cost more than a second entry.
    if input?.isSmallPayload == true {
      call.submissionEntry = (table.log.next - 1, effects.count - 1)
    }
    noteChange(of: call, holding: holding, at: now)
    return call
  }

  /// Leases a call. If the entry of its request has not left the engine, the lease becomes a part of that entry.
  ///
  /// A lease with an affinity keeps its own place in the log, behind its route and the end of its group's previous call.
  mutating func writeLease(
    _ row: QueueCall, of call: Call, request: QueuePiece, holding: Instant, at now: Now
  ) {
    guard let (serial, effect) = call.submissionEntry.take(), serial >= firstUntaken,
      serial == call.serial, row.affinity == 0
    else {
      write(row, holding: holding, at: now)
      return
    }
    let bytes = QueueEntry(call: row, input: request).encoded()
    effects[effect] = .append(bytes)
    table.amend(call, to: row, bytes: bytes.count)
    noteChange(of: call, holding: holding, at: now)
  }

  private mutating func noteChange(of call: Call, holding: Instant?, at now: Now) {
    call.holdsUntil = holding
    call.sharesAt = nil
    call.lateSince = nil
    if !call.row.state.isOpen { call.refusedBy = [] }
    call.clockOffset = call.clockOffset ?? now.clockOffset
    if call.row.state != .leased {
      call.attempt = nil
      call.progress = []
      call.isReaderBehind = false
    }
    callerLeases.update(call)
    let successor = scheduler.groups.update(call)
    reschedule(call, at: now)
    if let successor { reschedule(successor, at: now) }
    markDirty(call)
  }

  /// Gives an effect to the host once all entries so far are committed. `frees`: uncommitted bytes of the receiver.
  mutating func emit(_ effect: QueueEffect, frees: Int = 0) {
    if table.log.committed < table.log.next, fault != .answerBeforeCommit {
      return held.append(Held(serial: table.log.next, effect: effect, frees: frees))
    }
    release(effect, frees: frees)
  }

  private mutating func release(_ effect: QueueEffect, frees: Int) {
    switch effect {
    case .send(_, let client), .sendSoon(_, let client): clients[client]?.uncommitted -= frees
    default: break
    }
    effects.append(effect)
  }

  /// Returns a piece, or has it read and returns nil.
  mutating func piece(_ index: Int, _ side: Call.Side, of call: Call) -> QueuePiece? {
    guard let serial = call[side][index] else {
      invariantFailure("piece \(index) of a call is missing")
    }
    guard let data = table.log[serial].data else {
      if reading == nil {
        reading = serial
        effects.append(.read(from: table.log[serial].sequence))
      }
      return nil
    }
    let isComplete = side == .input ? call.row.state != .uploading : call.row.state == .done
    return QueuePiece(
      index: UInt32(index), data: data, last: isComplete && index == call[side].count - 1)
  }

  // MARK: time

  /// Sets the call's timer, and its place in the line.
  mutating func reschedule(_ call: Call, at now: Now) {
    let next = scheduler.place(call, in: table, at: now) ?? call.holdsUntil ?? .distantFuture
    let end = min(call.instant(call.row.untilUnixMs, now), next)
    timers.setTimer(of: call, to: call.row.state == .gone ? nil : end)
  }

  /// Called every `Limits.queueTickMilliseconds`, except during a `sleep`.
  public mutating func receiveTick(at now: Now) {
    followHeartbeats(at: now)
    // Before the pool forgets a worker that has left.
    tickTerms(at: now)
    scheduler.tick(table, at: now.monotonic)
    reviewStrictestAttempts(at: now)
    rewrites.tick()
    if isLane { tickLane(at: now) } else { reviewFollowers(at: now) }
    for call in timers.takeDue(at: now.monotonic) { expire(call, at: now) }
    for call in callerLeases.tick() { abandon(call, at: now) }
    for call in deadlocks.victims(in: table, scheduler, at: now.monotonic) {
      fail(call, "no_free_slot", SlotDeadlocks.reason, at: now)
    }
    for row in clock.restamp(table, at: now) { write(QueueEntry(call: row), at: now) }
    guard now.monotonic >= compactAt else { return }
    compactAt = now.monotonic + .seconds(1)
    isCompacting = true
    movedBytes = 0
    dropUnusedKeys(at: now)
    history.expire(at: now)
  }

  mutating func expire(_ call: Call, at now: Now) {
    if call.row.untilUnixMs <= call.time(now) {
      if call.row.state.isOpen {
        scheduler.noteExpiry(of: call, at: now.monotonic)
        let code = call.dormancy == .forbidden ? "forbidden" : "deadline_exceeded"
        return fail(call, code, status(of: call, at: now).reason, at: now)
      }
      if call.cursors.isEmpty { return remove(call, at: now) }
      // A caller is still reading.
      return timers.setTimer(of: call, to: now.monotonic + .seconds(Limits.queueGraceSeconds))
    }
    if let end = call.holdsUntil, end <= now.monotonic, fault != .leaseNeverExpires {
      return endLease(of: call, .vanished, at: now)
    }
    reschedule(call, at: now)
  }

  // MARK: outputs

  /// Leases calls to workers, sends pieces to those who have credit, and frees space.
  public mutating func advance(at now: Now) {
    dispatch(at: now)
    while let call = dirty.pop() {
      call.isDirty = false
      pump(call)
      endFinishedReaders(of: call)
      reviewReader(of: call)
    }
    rewriteRequests(at: now)
    if isCompacting { compact(at: now) }
    table.log.evict(at: now.monotonic)
    firstUntaken = table.log.next
  }

  mutating func markDirty(_ call: Call) {
    if !call.cursors.isEmpty, !exchange(&call.isDirty, with: true) { dirty.append(call) }
  }

  /// Trims the log. While most of it is unused, the oldest entries in use are written again, so that they hold nothing back.
  private mutating func compact(at now: Now) {
    var end = table.log.dropUnused()
    var moved = 0
    // Each entry has its call's row. A job's report is written once behind its moved pieces, and not with each of them.
    var rowsWithReports: [QueueCall] = []
    while table.log.first < table.log.committed,
      table.log.isOldestWorthMoving(
        isShortOfSpace: diskSpace != .enough && movedBytes < DiskSpace.urgentMoveBytes),
      moved < Limits.queueCallWindow
    {
      let oldest = table.log[table.log.first]
      var entry = oldest.call.map { QueueEntry(call: $0.row) } ?? configEntry(table.config)
      if let (side, index) = oldest.piece, let call = oldest.call {
        guard let piece = piece(index, side, of: call) else { break }
        if !call.row.progress.isEmpty {
          rowsWithReports.append(call.row)
          entry.call?.progress = []
        }
        switch side {
        case .input where call.row.retainsRequest: entry.retained = piece
        case .input: entry.input = piece
        case .output where call.row.partialLease != 0: entry.partial = piece
        case .output: entry.output = piece
        }
      }
      write(entry, at: now)
      moved += oldest.bytes
      movedBytes += oldest.bytes
      end = table.log.dropUnused() ?? end
    }
    for row in rowsWithReports { write(QueueEntry(call: row), at: now) }
    isCompacting = reading != nil
    compactedEnd = end == nil && !isCompacting ? table.log.committed : nil
    if let end { emit(.trim(before: fault == .trimsLiveEntries ? end + 2 : end)) }
  }
}
