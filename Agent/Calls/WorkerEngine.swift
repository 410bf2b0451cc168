package import Base
package import CallRules
package import ChannelMessages

/// The leases of one worker in one queue, over any number of streams.
///
/// A lease counts from a stamp of this clock that the relay has confirmed, so it ends here before it ends there. The host calls
/// `flush` after its inputs and `receiveTick` ten times a second unless `isIdle`, and carries out `events` and the channel's
/// `outbox`. `flush` may add events.
package struct WorkerEngine {
  package var events: [Event] = []
  package var channel = QueueChannel()
  /// An encoded `SkillListing`, which `configure` sends; empty: the worker has no record.
  package var listing: [UInt8] = []
  /// The place of this worker's terms among those of the other replicas. With it, the worker is no newcomer after an outage.
  private var rank: UInt64 = 0
  /// The features of the present stream's node; nil: it has not answered yet.
  package private(set) var node: QueueFeatures?
  private let name: QueueName
  private let open: QueueRequest
  private var concurrency: Int
  var control: ControlSlots = ControlSlots(count: 0)
  private(set) var isRetiring: Bool = false
  /// The terms that this worker has stated to the queue, and the limit of attempts in the queue's own.
  private var terms: WorkerTerms?
  private var queueLimit = UInt32.max
  /// The queue limits the running handlers, so it needs a renewal as soon as a lease has ended under one.
  private var isRunningLimited = false
  private var isRenewalDue = false
  package private(set) var limits: StartLimits = StartLimits()
  private var leases: [UInt64: Lease] = [:]
  /// The leases in the phase `held`, in order. May name others.
  private var held: [UInt64] = []
  /// The handlers that still run after the end of their leases.
  private var lingering: [UInt64: (group: UInt64, since: Instant)] = [:]
  /// The leases in the phase `waiting`, in order.
  private var waiting: ArraySlice<UInt64> = []
  /// The number of leases that have an ordinary slot. A waiting or finished lease has none.
  private(set) var activeCount = 0
  /// The latest lease that is to run alone.
  private var isolated: UInt64?
  /// nil: the worker has no other queue, and all slots are this one's.
  var offer: SharedSlots.Offer?
  private var isStalled = false
  private(set) var isDraining = false
  /// The slots in the last renewal.
  private var offered = 0
  /// Whether the last renewal has said that slots will return from other queues; nil: it has withheld none.
  private var promisedReturn: Bool?
  /// The identity that the present stream has shown to its lane, and the stamp of the renewal after that.
  private var joined: (identity: [UInt8], stamp: UInt64)?
  /// The time of the first renewal since the last response of the queue's owner.
  private var silentSince: Instant?
  private var renewals: Renewals
  /// The stamp of the first renewal after `drain`.
  private var drainedAt: UInt64?

  /// `id`: random, and not 0. `isLeaseDefault`: the queue may grant longer leases.
  package init(
    _ queue: QueueName, id: UInt64, leaseMilliseconds: UInt64, isLeaseDefault: Bool = false,
    slots: Int, label: WorkerLabel? = nil, address: UInt64 = 0
  ) {
    open = QueueRequest(
      kind: .open, queue: queue.description, milliseconds: leaseMilliseconds, worker: id,
      revision: Limits.queueRevision, workerName: label?.name ?? "",
      workerVersion: label?.version ?? "", defaultLease: isLeaseDefault, address: address)
    renewals = Renewals(leaseMilliseconds: leaseMilliseconds)
    concurrency = slots
    name = queue
  }

  /// After `drain`: it has no lease, and none is on its way.
  package var isDrained: Bool {
    leases.isEmpty && !renewals.mayHaveLeaseOnItsWay
      && (!channel.isOpen || confirmed >= drainedAt ?? .max)
  }

  /// The session's heartbeats stand in for this worker's renewals (docs/specification/workers.md).
  package var isIdle: Bool { renewals.areSuspended && mayBeIdle }

  /// Without a stream, only leases and handlers need ticks.
  var needsTicks: Bool { channel.isOpen ? !isIdle : !mayBeIdle }

  /// Further renewals would all say the same.
  private var mayBeIdle: Bool {
    leases.isEmpty && lingering.isEmpty && !isDraining && offer?.limit ?? concurrency == concurrency
      && (control.isAtRest || !channel.isOpen)
  }

  package var renewalPause: Interval { renewals.pause }
  var confirmed: UInt64 { renewals.confirmed }
  private var duration: Interval { renewals.duration }

  /// Whether the relay has yet to confirm the end of a lease.
  package func holds(_ tag: UInt64) -> Bool { leases[tag] != nil }

  /// Whether a handler runs past the last confirmed end of its lease.
  package func hasExpiredHandler(at now: Instant) -> Bool {
    leases.values.contains { $0.phase == .running && $0.until <= now }
  }

  func hasLiveLease(at now: Instant) -> Bool { leases.values.contains { $0.until > now } }
  func silence(at now: Instant) -> Interval { now - (silentSince ?? now) }
  var hasJoined: Bool { confirmed >= joined?.stamp ?? .max }
  var acceptsCalls: Bool { !isStalled && !isDraining }

  private var slots: Int { slots(within: offer?.limit ?? concurrency) }
  private func slots(within limit: Int) -> Int {
    acceptsCalls ? max(limit - lingering.count, 0) : 0
  }
  private var sortedLeases: [(key: UInt64, value: Lease)] { leases.sorted { $0.key < $1.key } }

  // MARK: the program

  /// `outcome` and `code`: of the last piece, and of the error in it.
  package mutating func add(
    _ data: [UInt8], isLast: Bool, outcome: QueueOutcome = .unspecified, code: String = "",
    role: QueueRole = .unspecified, to tag: UInt64
  ) {
    add(QueuePiece(data: data, last: isLast, role: role), outcome: outcome, code: code, to: tag)
  }

  /// The same for a piece with further fields, but without its index.
  package mutating func add(
    _ piece: QueuePiece, outcome: QueueOutcome = .unspecified, code: String = "", to tag: UInt64
  ) {
    guard let lease = leases[tag], lease.phase == .running else { return }
    if piece.last {
      channel.setLastProgress(lease.progress ?? [], of: tag)
      finish(tag, lease)
    }
    if outcome != .unspecified { channel.setOutcome(outcome, code: code, of: tag) }
    channel.add(piece, to: tag)
  }

  /// The program has taken a piece of the request.
  package mutating func take(from tag: UInt64) {
    guard let bytes = leases[tag]?.download.take() else { return }
    channel.send(QueueRequest(kind: .read, tag: tag, bytes: bytes))
  }

  /// Takes a sealed report of at most `Limits.queueProgressBytes`. The next tick, or the end of the lease, sends the newest one.
  package mutating func report(progress: [UInt8], of tag: UInt64) {
    leases[tag]?.progress = progress
    leases[tag]?.isProgressSent = false
  }

  private mutating func sendProgress(of tag: UInt64, _ lease: Lease) {
    guard let progress = lease.progress, !lease.isProgressSent, node?.hasJobs == true else {
      return
    }
    lease.isProgressSent = true
    channel.send(QueueRequest(kind: .progress, tag: tag, progress: progress))
  }

  /// Ends a lease whose handler has ended without a result, or has never started.
  package mutating func giveBack(_ tag: UInt64, _ parting: Parting) {
    guard let lease = leases[tag], lease.phase != .finished else { return }
    var request: QueueRequest =
      switch parting {
      case .unbegun: QueueRequest(kind: .release, tag: tag)
      case .interrupted: QueueRequest(interrupting: tag, lease.budget, at: node)
      case .retry(let reason, let pause, let counts):
        QueueRequest(
          kind: .retry, tag: tag, milliseconds: pause, reason: reason, uncounted: !counts)
      case .reject(let reason): QueueRequest(kind: .reject, tag: tag, reason: reason)
      }
    request.progress = lease.progress ?? []
    finish(tag, lease)
    lease.parting = request
    channel.flushEarly()
    channel.endUpload(tag)
    channel.send(request)
  }

  /// Ends a lease against its handler's will, as at the attempt timeout. `lost` follows if the handler runs.
  package mutating func abort(
    _ tag: UInt64, _ parting: Parting, code: String, reason: String, at now: Instant
  ) {
    guard let lease = leases[tag], lease.phase == .running else { return giveBack(tag, .unbegun) }
    // The queue has to count the handler before it counts the lease no more.
    if isRunningLimited, lease.controlUser == nil {
      lingering[tag] = (lease.group, now)
      renew(at: now)
    }
    giveBack(tag, parting)
    lose(tag, lease, code: code, reason: reason, at: now)
  }

  /// Asks the queue to start no call before this time.
  mutating func throttle(until end: Instant, at now: Instant) {
    limits.beginPause(until: end)
    sendThrottle(at: now)
  }

  private mutating func sendThrottle(at now: Instant) {
    guard let node else { return }
    // A node of version 0.3.0 cannot be asked.
    guard node.hasLimits else { return limits.endPause() }
    guard let request = limits.takeThrottle(after: renewals.stamp, at: now) else { return }
    channel.send(request)
    isRenewalDue = true
  }

  /// Lets the handler run ahead of a slow reader from the next tick on.
  package mutating func endBackpressure(of tag: UInt64) { leases[tag]?.backpressure.endsAt = .zero }

  /// The handler of a lost lease has ended.
  package mutating func endHandler(_ tag: UInt64) {
    if lingering.removeValue(forKey: tag) != nil, isRunningLimited { isRenewalDue = true }
    control.endHandler(tag)
  }

  /// Offers no slots while the program takes no events. The host then gives back the calls that the program has not begun.
  package mutating func setStalled(_ stalled: Bool, at now: Instant) {
    if exchange(&isStalled, with: stalled) != stalled { renew(at: now) }
  }

  /// Asks the queue for addressed calls only. Other leases still run, as a node of version 0.3.0 goes on sending them.
  package mutating func retire(at now: Instant) {
    if !exchange(&isRetiring, with: true) { renew(at: now) }
  }

  /// Changes the number of ordinary slots. The next `flush` tells the queue.
  mutating func resize(to count: Int) {
    if exchange(&concurrency, with: count) != count { isRenewalDue = true }
  }

  /// Takes no further calls; those under way go on.
  package mutating func drain(at now: Instant) {
    isDraining = true
    let stamp: UInt64 = renew(at: now)
    drainedAt = drainedAt ?? stamp
  }

  mutating func cancelDrain() {
    isDraining = false
    drainedAt = nil
  }

  /// Gives back every call whose handler has not ended.
  package mutating func releaseAll(at now: Instant) {
    for tag in leases.keys.sorted() {
      abort(tag, .interrupted, code: "cancelled", reason: "the worker is stopping", at: now)
    }
  }

  // MARK: the stream

  package mutating func receiveOpened(at now: Instant) {
    node = nil
    joined = nil
    renewals.endStream()
    limits.endStream()
    channel.open(with: renewal(open, at: now), tags: leases.keys.sorted())
    for (tag, lease) in sortedLeases {
      lease.isProgressSent = false
      // The news that the reader has caught up may be lost.
      lease.backpressure.isReaderBehind = false
      if let parting = lease.parting {
        channel.send(parting)
      } else if [.waiting, .held, .asking].contains(lease.phase) {
        // The node of this stream may not know `begin`.
        giveBack(tag, .unbegun)
      } else if !lease.hasAllInput {
        let bytes = lease.download.reopen()
        channel.send(QueueRequest(kind: .follow, tag: tag, next: lease.download.next, bytes: bytes))
      }
    }
  }

  package mutating func receiveClosed() {
    channel.close()
    renewals.endStream()
    joined = nil
    node = nil
  }

  /// `release`: as in `WorkerTerms`.
  package mutating func configure(_ config: QueueConfig, release: UInt64 = 0) {
    terms = WorkerTerms(config, release: release)
    channel.send(
      QueueRequest(kind: .configure, config: config, listing: listing, rank: rank, release: release)
    )
  }

  /// Shows the skill's identity and this worker's terms to a lane, which then leases calls. The lane answers only the renewal
  /// that follows.
  package mutating func join(_ config: QueueConfig, release: UInt64 = 0, at now: Instant) {
    guard channel.isOpen, !config.identity.isEmpty else { return }
    configure(config, release: release)
    if joined?.identity != config.identity { joined = (config.identity, renew(at: now)) }
  }

  package mutating func receive(_ response: QueueResponse, at now: Instant) {
    renewals.receive(response)
    // These come from the worker's own node, and not from the queue.
    if response.kind == .nearest || response.kind == .unspecified { return }
    silentSince = nil
    let tag = response.tag
    if let piece = response.piece { channel.noteReceived(piece) }
    switch response.kind {
    case .config:
      node = QueueFeatures(of: response)
      queueLimit = response.config?.maxAttempts ?? .max
      isRunningLimited = response.config?.maxRunning ?? 0 > 0
      limits.configure(rate: response.config?.rate ?? 0)
      sendThrottle(at: now)
      if joined?.identity != response.config?.identity { joined = nil }
      if response.rank != 0 { rank = response.rank }
    case .lease: accept(response, at: now)
    case .begun:
      if let lease = leases[tag], lease.phase == .asking { start(tag, lease, at: now) }
    case .data:
      guard let piece = response.piece, let lease = leases[tag], lease.download.next == piece.index,
        lease.phase == .running || !lease.download.isOverrun
      else { return }
      lease.download.receive(piece)
      lease.hasAllInput = piece.last
      if lease.phase == .running {
        events.append(.piece(tag, piece))
      } else if lease.download.isOverrun {
        giveBack(tag, .unbegun)
      } else if lease.phase != .finished {
        lease.pieces.append(piece)
      }
    case .stored:
      let stored = channel.receiveStored(response.count, of: tag)
      if stored.isLast {
        remove(tag)
      } else if let lease = leases[tag] {
        lease.backpressure.isReaderBehind = response.readerBehind
        report(stored: stored.pieces, of: tag, lease, at: now)
      }
    case .renewed:
      limits.noteConfirmed(confirmed)
      let unrenewed = Set(response.unrenewed)
      for (tag, lease) in leases
      where lease.renewedFrom ?? .max <= response.stamp && !unrenewed.contains(tag) {
        lease.until = max(lease.until, renewals.time(of: response.stamp, at: now) + lease.duration)
      }
    case .ended:
      isRenewalDue = isRunningLimited
      if let lease = leases[tag], lease.phase == .running {
        lose(tag, lease, code: response.code, reason: response.reason, at: now)
      }
      remove(tag)
    default: break
    }
  }

  private mutating func report(stored: Int, of tag: UInt64, _ lease: Lease, at now: Instant) {
    if isDraining { lease.backpressure.endsAt = .zero }
    let pieces = lease.backpressure.pass(stored, at: now)
    if pieces > 0 { events.append(.stored(tag, pieces: pieces)) }
  }

  package mutating func receiveTick(at now: Instant) {
    for (tag, lease) in sortedLeases where lease.phase != .finished {
      report(stored: 0, of: tag, lease, at: now)
      if lease.until <= now {
        let reason = "the worker could not renew its lease"
        abort(tag, .retry(reason: reason), code: "lease_lost", reason: reason, at: now)
      } else {
        sendProgress(of: tag, lease)
      }
    }
    if channel.isOpen, renewals.isDue(mayBeIdle: mayBeIdle, at: now) || control.hasFreedSlots {
      renew(at: now)
    }
  }

  package mutating func flush(at now: Instant) {
    for tag in exchange(&held, with: []) {
      if let lease = leases[tag], lease.phase == .held { proceed(tag, lease, at: now) }
    }
    if !acceptsCalls { giveBackWaiting(waiting.count, at: now) }
    let isPromiseStale = promisedReturn.map { $0 != (offer?.returning ?? 0 > 0) } ?? false
    if channel.isOpen, slots > offered || isPromiseStale || isRenewalDue { renew(at: now) }
    channel.flush()
  }

  // MARK: slots that are shared with other queues

  var usedSlots: Int { activeCount + lingering.count }
  var waitingCount: Int { waiting.count }

  func countWaiting(for time: Interval, at now: Instant) -> Int {
    waiting.prefix { now - leases[$0]!.since >= time }.count
  }

  /// A handler that has ignored its cancellation for a whole lease may never end.
  func countStuckHandlers(at now: Instant) -> Int {
    lingering.values.count { now - $0.since >= duration }
  }

  /// Whether no other call may start, as one may have crashed its earlier workers.
  func isolatesCall(at now: Instant) -> Bool {
    guard let isolated, let lease = leases[isolated], lease.phase != .finished else { return false }
    return (now - lease.since).nanoseconds < duration.nanoseconds / 2
  }

  /// Gives a slot to the lease that has waited longest. `flush` starts it.
  mutating func assignSlot() {
    let tag = waiting.removeFirst()
    activate(tag, leases[tag]!)
    held.append(tag)
  }

  /// Gives back the leases that have waited longest.
  mutating func giveBackWaiting(_ count: Int, at now: Instant) {
    for _ in 0..<count { decline(waiting.first!, at: now) }
  }

  // MARK: starting handlers

  private mutating func accept(_ grant: QueueResponse, at now: Instant) {
    guard let piece = grant.piece, piece.index == 0, leases[grant.tag] == nil,
      leases.count < concurrency + control.count + WorkerLimits.unconfirmedLeases
    else { return }
    let budget = grant.leaseBudget(queueLimit: queueLimit).lowered(to: terms?.attempts ?? .max)
    let lease = Lease(
      grant, budget, from: renewals.start(of: grant, at: now), for: duration(of: grant), at: now)
    lease.download.receive(piece)
    leases[grant.tag] = lease
    channel.beginUpload(QueueRequest(kind: .output, tag: grant.tag))
    // The queue extends the lease with the renewals that were already on their way, or reports its end before it answers them.
    // Without those renewals, a short lease from a far queue would expire first.
    if node?.renewsUnnamedLeases == true, grant.stamp < .max {
      lease.renewedFrom = grant.stamp + 1
    }
    if let reason = objection(to: grant, budget) {
      // The pause keeps the call from coming straight back.
      giveBack(grant.tag, .retry(reason: reason, pauseMilliseconds: 1_000, counts: false))
      events.append(.returned(reason: reason))
    } else if let user = ControlUser(of: grant) {
      activateControl(grant.tag, lease, for: user, at: now)
    } else if activeCount + waiting.count >= slots(within: concurrency) {
      decline(grant.tag, at: now)
    } else if offer != nil {
      waiting.append(grant.tag)
    } else {
      activate(grant.tag, lease)
      proceed(grant.tag, lease, at: now)
    }
  }

  private func duration(of grant: borrowing QueueResponse) -> Interval {
    let stated: UInt64 = min(UInt64(grant.leaseMs), Limits.queueLeaseMilliseconds.upperBound)
    guard open.defaultLease, stated > open.milliseconds else { return duration }
    return Renewals.duration(ofLease: stated)
  }

  /// Only a dishonest relay, or one of version 0.3.0, leases a call against the worker's terms.
  private func objection(to grant: QueueResponse, _ budget: AttemptBudget) -> String? {
    // Under a policy, the host decides once it has verified the caller's name.
    var call = CallSummary(
      guest: name.guest(grant.tenant), budget: budget, isListed: grant.policySerial != 0)
    _ = call.budget.end(.unopened)
    guard let terms, let obstacle = StartRule.obstacle(to: call, in: terms) else { return nil }
    guard obstacle == .tenant else {
      return "this worker's limit of attempts allows no further start"
    }
    let tenant = isOrgName(grant.tenant) ? grant.tenant : "of the call"
    return "the tenant \(tenant) is not among this worker's callers"
  }

  private mutating func decline(_ tag: UInt64, at now: Instant) {
    // The renewal goes first, so that the call does not come straight back.
    if offered > slots { renew(at: now) }
    giveBack(tag, .unbegun)
  }

  private mutating func activate(_ tag: UInt64, _ lease: Lease) {
    lease.phase = .held
    activeCount += 1
    if lease.grant?.alone == true { isolated = tag }
  }

  private mutating func activateControl(
    _ tag: UInt64, _ lease: Lease, for user: ControlUser, at now: Instant
  ) {
    guard control.take(for: user) else {
      if control.isStatementStale { renew(at: now) }
      return giveBack(tag, .unbegun)
    }
    lease.controlUser = user
    lease.phase = .held
    proceed(tag, lease, at: now)
  }

  private mutating func proceed(_ tag: UInt64, _ lease: Lease, at now: Instant) {
    if !acceptsCalls || lease.until <= now {
      giveBack(tag, .unbegun)
    } else if waitsForOthers(lease, at: now) {
      held.append(tag)
    } else if lease.grant?.asksFirst == true {
      lease.phase = .asking
      channel.send(QueueRequest(kind: .begin, tag: tag))
    } else {
      start(tag, lease, at: now)
    }
  }

  private func waitsForOthers(_ lease: Lease, at now: Instant) -> Bool {
    if lease.group != 0,
      lingering.values.contains(where: { $0.group == lease.group && now - $0.since < duration })
    {
      return true
    }
    return lease.grant?.alone == true && (now - lease.since).nanoseconds < duration.nanoseconds / 4
      && (offer?.hasHandlersElsewhere == true
        || leases.values.contains { $0.phase == .running && $0.controlUser == nil })
  }

  private mutating func start(_ tag: UInt64, _ lease: Lease, at now: Instant) {
    guard acceptsCalls, lease.until > now, var grant = lease.grant.take() else {
      return giveBack(tag, .unbegun)
    }
    let waited = UInt64(clamping: (now - lease.since).nanoseconds / 1_000_000)
    // The queue fails a call whose deadline has passed, but that news may still be on its way.
    guard waited < grant.milliseconds, lease.controlUser != nil || limits.admitStart(at: now) else {
      return giveBack(tag, .unbegun)
    }
    // A change copies the grant, and most have not waited.
    if waited > 0 { grant.milliseconds -= waited }
    lease.phase = .running
    events.append(.lease(grant))
    for piece in exchange(&lease.pieces, with: []) { events.append(.piece(tag, piece)) }
  }

  // MARK: renewing and ending leases

  /// Returns the renewal's stamp.
  @discardableResult
  mutating func renew(at now: Instant) -> UInt64 {
    channel.send(renewal(QueueRequest(kind: .renew), at: now))
    return renewals.stamp
  }

  private mutating func renewal(_ head: QueueRequest, at now: Instant) -> QueueRequest {
    var request: QueueRequest = head
    control.state(in: &request)
    let asksForIdleness: Bool = head.kind == .renew && mayBeIdle
    let stamp: UInt64 = renewals.next(asksForIdleness: asksForIdleness, at: now)
    offered = slots
    isRenewalDue = false
    silentSince = silentSince ?? now
    request.stamp = stamp
    request.idle = asksForIdleness
    request.retiring = isRetiring
    request.slots = UInt32(clamping: slots)
    request.paused = slots == 0 && !isDraining
    request.leases = leases.keys.sorted()
    let returning = offer?.returning ?? 0
    if acceptsCalls {
      request.lingering = UInt32(lingering.count - countStuckHandlers(at: now) + returning)
      request.busyElsewhere = UInt32(offer?.busy ?? 0)
    } else {
      request.stoppingHandlers = UInt32(lingering.count - countStuckHandlers(at: now))
    }
    promisedReturn = request.busyElsewhere > 0 ? returning > 0 : nil
    for lease in leases.values where lease.renewedFrom == nil { lease.renewedFrom = stamp }
    return request
  }

  private mutating func lose(
    _ tag: UInt64, _ lease: Lease, code: String, reason: String, at now: Instant
  ) {
    if let user = lease.controlUser {
      control.linger(tag, for: user)
    } else {
      lingering[tag] = (lease.group, now)
    }
    isRenewalDue = isRunningLimited
    events.append(.lost(tag, code: code, reason: reason))
  }

  private mutating func finish(_ tag: UInt64, _ lease: Lease) {
    lease.grant = nil
    lease.pieces = []
    switch exchange(&lease.phase, with: .finished) {
    case .waiting where waiting.first == tag: waiting.removeFirst()
    case .waiting: waiting.removeAll { $0 == tag }
    case .held, .asking, .running:
      if let user = lease.controlUser { control.release(for: user) } else { activeCount -= 1 }
    case .finished: break
    }
  }

  private mutating func remove(_ tag: UInt64) {
    channel.endUpload(tag)
    if let lease = leases.removeValue(forKey: tag) { finish(tag, lease) }
    // Only an answer that counts no lease ends a drain.
    if isDraining, leases.isEmpty, renewals.mayHaveLeaseOnItsWay { isRenewalDue = true }
  }
}
