public import Base
import CallRules
public import ChannelMessages
import Codec
import Rights

/// The work queue of one skill: decides which worker gets a call, for how long, and what its caller is told.
///
/// Its state is a log. A change takes effect in memory at once, and every later output waits until that entry is committed. So
/// nobody hears of a change that a crash could undo, and an owner without a quorum says nothing.
///
/// The host calls `load`, gives inputs, calls `advance` after each batch of them, and carries out `effects`. While
/// `hasWork`, it also calls `work` between the inputs. docs/internals/queues.md explains why no call is lost.
///
/// A plain call writes three entries: its request, its result and its removal. Its lease is a fourth, unless `writeLease`
/// can add it to the request's entry. The caller asks for the removal with its next request, and `ResponseSender` delays a
/// confirmation that nobody waits for, so a quick call takes four packets between the agents and the relay.
public final class QueueEngine {
  final class Client {
    let identity: QueueClient
    let features: QueueFeatures
    /// nil: the stream is no part of a session.
    let heartbeat: SessionHeartbeat?
    /// Bytes that may be sent to it.
    var credit = Limits.queueStreamWindow
    /// Bytes of its pieces that are not committed.
    var uncommitted = 0
    /// Its requests since the log was committed up to `sequence`.
    var asked = (sequence: UInt64(0), count: 0)
    /// The calls in which it has a cursor, and those that wait for its credit.
    var calls: Set<Call> = []
    var starved: Set<Call> = []
    var worker: Worker?
    /// A caller's lease, and its turn among the callers of its tenant.
    var lease: CallerLeases.Lease?
    var share: UInt64 = 0
    /// The rule that admits a caller, if it has a rate.
    var ratedRule: PolicyTerms.Caller?
    var refusals: UnseenRefusals = UnseenRefusals()
    /// Its unanswered requests for lists.
    var listings: Int = 0

    init(identity: QueueClient, features: QueueFeatures, heartbeat: SessionHeartbeat?) {
      self.identity = identity
      self.features = features
      self.heartbeat = heartbeat
    }
  }

  /// An output that waits until the entries before `sequence` are committed.
  private struct Held {
    let sequence: UInt64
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
      if diskSpace != oldValue { compaction.restingEnd = nil }
    }
  }
  /// The use that the queue's tenant makes of its share of the node's memory.
  public var memory = MemoryLevel.enough
  /// The bytes that the links to the followers carry without delaying later entries; nil: any number.
  public var linkWindow: Int?
  /// The least length of a new lease in a main queue, unless the worker's program has chosen one. It may change at any time.
  public var defaultLeaseMilliseconds: UInt32 = 0 {
    didSet { scheduler.addresses.defaultLeaseMilliseconds = defaultLeaseMilliseconds }
  }
  /// False: a failover could reach a node that loses saved states, so leases do not offer to store any.
  public var storesStates: Bool = true
  /// The same for last turns.
  public var hasLastTurns: Bool = true
  /// A result has not fitted on the disk. No lease is granted, as further calls would run in vain.
  var awaitsSpace = false
  let fault: QueueFault?
  let sizes: PagingSizes
  /// The engine has asked to be discarded.
  private(set) var hasFailed = false
  let table: CallTable
  /// Set until the stored log is loaded.
  var loader: LogLoader?
  var reads = LogReads()
  var checkpoints = Checkpoints()
  var compaction = Compaction()
  var lines: Lines
  var heldRequests = HeldRequests()
  var background = BackgroundWork()
  /// Only the first of each is under way.
  var walks = Fifo<CallWalk>()
  var searches = Fifo<PageSearch>()
  var listings: Fifo<JobListing> = Fifo()
  let scheduler: Scheduler
  /// The revision of `KnownRights` that the clients and the calls have met.
  var appliedRights: Int = 0
  var workerParties: WorkerParties = WorkerParties()
  var election: TermsElection
  var termsBudget = TermsBudget()
  var reporter = SkillReporter()
  var callerLeases = CallerLeases()
  var retriedJobs = RewrittenCalls()
  /// The lowest limit of attempts among the workers; nil: there is no worker.
  var strictestAttempts: UInt32?
  /// The calls that `max_waiting` or a caller's rate has refused.
  var overloadedCalls: UInt64 = 0
  var deadlocks = SlotDeadlocks()
  /// Only a main queue uses this part, and only a lane the next three.
  var followers = Followers()
  var following = Following()
  var intake: LaneIntake = .open
  var earlyCallers = EarlyCallers()
  var fences: Fences
  var timers: CallTimers
  var clock: ClockSteps
  var clients: [UInt64: Client] = [:]
  var lastLease: UInt64
  public internal(set) var totals = QueueFacts.Totals()
  /// The host may replace it before `load`, and shrinks it to its budget.
  public var history = QueueHistory()
  public var meter: CallMeter
  /// The calls whose cursors may move.
  private var dirty = Fifo<Call>()
  private var held = Fifo<Held>()
  /// The entries from this sequence on are still in `effects`, and no supplement describes them.
  var firstUntaken: UInt64 = 0
  private var compactAt = Instant.zero

  /// `firstLease`: random, so that no lease has the number of an earlier one, or of one in another queue.
  /// `seed`: random, and unknown to clients.
  public init(
    _ name: QueueName, firstLease: UInt64, seed: UInt64 = 0, sizes: PagingSizes = PagingSizes(),
    rights: KnownRights = KnownRights(), at now: Now, fault: QueueFault? = nil
  ) {
    self.sizes = sizes
    table = CallTable(of: name.tenant, pages: PageTable(seed: seed, hashMask: sizes.hashMask))
    lines = Lines(sizes)
    meter = CallMeter(host: name.tenant)
    self.name = name
    lastLease = firstLease >> 1
    self.fault = fault
    isLane = name.lane != nil
    fences = Fences(random: firstLease, fault: fault)
    scheduler = Scheduler(name, rights, fault: fault)
    election = TermsElection(fault: fault)
    timers = CallTimers(at: now.monotonic)
    clock = ClockSteps(at: now)
  }

  public var config: QueueConfig { table.config }
  /// Whether a worker has ever configured the queue. Nothing is written before.
  public var exists: Bool { !table.config.identity.isEmpty }
  /// Whether the queue can leave memory without anybody noticing.
  public var isIdle: Bool {
    // A lane without callers does not keep its main queue from expiring.
    clients.count == (exists ? followers.count : 0) && followers.lanesInUse.isEmpty
      && earlyCallers.isEmpty && table.isEmpty && table.log.committed == table.log.next
  }
  /// Seconds of `isIdle` after which the queue is deleted; 0: never.
  public var idleSeconds: UInt32 {
    let seconds = table.config.idleSeconds
    return isLane && !(1...Limits.laneIdleSeconds).contains(seconds)
      ? Limits.laneIdleSeconds : seconds
  }
  /// A lane whose main queue was deleted has a log, although it does not exist.
  public var hasLog: Bool { !table.log.isEmpty }
  /// The sequences of the entries that wait for their commit.
  public var uncommitted: Range<UInt64> { table.log.committed..<table.log.next }
  /// nil: the queue has not accepted the stream, or has closed it.
  public func identity(of client: UInt64) -> QueueClient? { clients[client]?.identity }
  /// Whether a call has no outcome yet.
  public var hasOpenCalls: Bool { table.openCount > 0 }

  /// An estimate of the queue's memory, without its history.
  public var memoryBytes: Int {
    Self.ownBytes + table.memoryBytes + lines.memoryBytes + heldRequests.bytes
      + (clients.count + held.count) * Self.clientBytes
  }
  /// The memory of an engine without calls, with its table and its scheduler.
  private static let ownBytes: Int = 7_000
  /// The memory of a client, and that of an output that waits.
  private static let clientBytes = 512

  // MARK: the log

  /// Whether the log has nothing left to commit, read, rewrite, trim or evict.
  var isLogAtRest: Bool {
    compaction.restingEnd == table.log.next && reads.isEmpty && table.pieces.isEmpty
      && table.pages.cache.isEmpty && retriedJobs.isEmpty && heldRequests.isEmpty && !hasTasks
      && !hasWork && effects.isEmpty && !compaction.scrub.isPending
  }

  /// Has the host discard the engine. Nothing that the engine does afterwards takes effect.
  func giveUp(_ fault: Fault) {
    if !exchange(&hasFailed, with: true) { effects.append(.failed(fault)) }
  }

  func dropPartialResult(of call: Call, at now: Now) {
    guard call.row.partialLease != 0 else { return }
    var row = call.row
    row.dropPartialResult()
    write(row, holding: call.holdsUntil, at: now)
  }

  public func receiveCommit(sequence: UInt64) {
    guard !hasFailed, table.log.commit(at: sequence) else {
      return giveUp(
        Fault(.unavailable, "the log of queue \(name) has skipped to entry \(sequence)"))
    }
    background.isStalled = false
    while let first = held.first, first.sequence <= table.log.committed {
      held.pop()
      release(first.effect, frees: first.frees)
    }
  }

  /// Appends an entry, and applies it.
  @discardableResult
  func write(_ entry: borrowing QueueEntry, at now: Now) -> Call? {
    let encoded: EncodedEntry = EncodedEntry(entry, isExpendable: isExpendable(entry))
    effects.append(.append(encoded))
    return table.apply(entry, at: table.log.append(bytes: encoded.count), writtenAt: now.monotonic)
  }

  @discardableResult
  func write(_ supplement: QueueSupplement) -> LogPlace {
    let encoded: EncodedEntry = EncodedEntry(supplement)
    effects.append(.append(encoded))
    return table.log.append(bytes: encoded.count)
  }

  /// Changes a call. `holding`: the end of its lease.
  @discardableResult
  func write(
    _ row: QueueCall, input: QueuePiece? = nil, output: QueuePiece? = nil, holding: Instant? = nil,
    at now: Now
  ) -> Call {
    let call = write(QueueEntry(row, input: input, output: output), at: now)!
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
  func writeLease(
    _ row: QueueCall, of call: Call, request: QueuePiece, holding: Instant, at now: Now
  ) {
    guard let (sequence, effect) = call.submissionEntry.take(), sequence >= firstUntaken,
      sequence == call.entry.sequence, row.affinity == 0
    else {
      write(row, holding: holding, at: now)
      return
    }
    let entry = QueueEntry(row, input: request, output: nil)
    let encoded: EncodedEntry = EncodedEntry(entry, isExpendable: isExpendable(entry))
    effects[effect] = .append(encoded)
    table.amend(call, to: row, bytes: encoded.count)
    noteChange(of: call, holding: holding, at: now)
  }

  func noteChange(of call: Call, holding: Instant?, at now: Now) {
    call.holdsUntil = holding
    call.isScheduled = true
    call.staysWithGroup = false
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
  func emit(_ effect: QueueEffect, frees: Int = 0) {
    if table.log.committed < table.log.next, fault != .answerBeforeCommit {
      return held.append(Held(sequence: table.log.next, effect: effect, frees: frees))
    }
    release(effect, frees: frees)
  }

  private func release(_ effect: QueueEffect, frees: Int) {
    switch effect {
    case .send(_, let client), .sendSoon(_, let client): clients[client]?.uncommitted -= frees
    default: break
    }
    effects.append(effect)
  }

  // MARK: time

  /// Sets the call's timer, and its place in the line.
  func reschedule(_ call: Call, at now: Now) {
    let next = scheduler.place(call, in: table, at: now) ?? call.holdsUntil ?? .distantFuture
    let end = min(call.instant(call.row.untilUnixMs, now), next)
    timers.setTimer(of: call, to: call.row.state == .gone ? nil : end)
    if lacksWorker(call) {
      background.chores.append((call, .address))
      background.isStalled = false
    }
    lines.update(call)
  }

  /// Called every `Limits.queueTickMilliseconds`, except during a `sleep`.
  public func receiveTick(at now: Now) {
    followRights(at: now)
    followHeartbeats(at: now)
    // Before the pool forgets a worker that has left.
    tickTerms(at: now)
    check(scheduler.tick(table, at: now.monotonic), for: .address, at: now)
    reviewStrictestAttempts(at: now)
    if isLane { tickLane(at: now) } else { reviewFollowers(at: now) }
    background.isStalled = false
    background.hasDuePages = duePage(at: now) != nil
    check(timers.takeDue(at: now.monotonic), for: .timer, at: now)
    check(callerLeases.tick(), for: .lapsedCaller, at: now)
    for call in deadlocks.victims(in: table, scheduler, at: now.monotonic) {
      fail(call, "no_free_slot", SlotDeadlocks.reason, at: now)
    }
    if clock.hasStepped(at: now) {
      if !table.isEmpty { addWalk(.restamp) }
      scheduler.limits.needsEntry = scheduler.limits.hasStoredTimes
      storeLimits(at: now)
    }
    reviewCheckpoint()
    guard now.monotonic >= compactAt else { return }
    compactAt = now.monotonic + .seconds(1)
    dropUnusedKeys(at: now)
    storeLingering(mayFall: true, at: now)
    forgetDepartedWorkers()
    reviewScrub(at: now)
    beginCompaction()
    history.expire(at: now)
  }

  func expire(_ call: Call, at now: Now) {
    if call.row.untilUnixMs <= call.time(now) {
      if call.row.state.isOpen {
        scheduler.noteExpiry(of: call, at: now.monotonic)
        let code = call.dormancy == .forbidden ? "forbidden" : "deadline_exceeded"
        let reason: String =
          call.row.isAsking
          ? "the call has waited for an answer to its handler's question"
          : status(of: call, at: now).reason
        return fail(call, code, reason, at: now)
      }
      if call.cursors.isEmpty { return delete(call, at: now) }
      // A caller is still reading.
      return timers.setTimer(of: call, to: now.monotonic + .seconds(Limits.queueGraceSeconds))
    }
    if call.row.isAsking, call.row.questionLapses, call.row.notBeforeUnixMs <= call.time(now) {
      return closeQuestion(of: call, at: now)
    }
    if let end = call.holdsUntil, end <= now.monotonic, fault != .leaseNeverExpires {
      return endLease(of: call, .vanished, at: now)
    }
    reschedule(call, at: now)
  }

  // MARK: outputs

  /// Leases calls to workers, sends pieces to those who have credit, and pages calls out.
  public func advance(at now: Now) {
    guard isLoaded, !hasFailed else { return }
    followRights(at: now)
    resumeHeldRequests(at: now)
    dispatch(at: now)
    while let call = dirty.pop() {
      call.isDirty = false
      pump(call)
      endFinishedReaders(of: call)
      reviewReader(of: call)
    }
    pageOutSlice(at: now)
    beginReadsAndEvict(at: now)
    firstUntaken = table.log.next
  }

  func markDirty(_ call: Call) {
    if !call.cursors.isEmpty, !exchange(&call.isDirty, with: true) { dirty.append(call) }
  }
}

extension QueueEntry {
  /// The generated initializer copies the whole entry, with the space of its rare configuration.
  fileprivate init(_ row: QueueCall, input: QueuePiece?, output: QueuePiece?) {
    self.init()
    call = row
    self.input = input
    self.output = output
  }
}
