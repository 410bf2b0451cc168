import BaseCrypto
import ChannelMessages
import DataPlane
import Digest
import Engine
import Grpc
import NodeCore
import Queue
import Replication

/// Runs one `QueueEngine` on its log. Any failure discards both: the clients attach again, and a new engine reads the log.
final class HostedQueue: @unchecked Sendable {
  enum Phase: Equatable {
    /// In the phases `new` and `opened`, the queue waits at a gate of `QueueLoader`.
    case new
    /// The channel is being loaded, or has writes of an earlier engine under way.
    case opening(since: Instant)
    case opened
    /// `end`: the sequence behind the stored entries.
    case loading(end: UInt64)
    case serving
    case dropped
  }

  /// A log that takes longer to open waits for its slot's quorum, and lets the loads of other slots pass.
  private static let gateTimeout: Interval = .milliseconds(500)
  /// The memory of this object and of its channel.
  private static let ownBytes: Int = 2 << 10
  /// Bytes by which the queue's memory may change between two ticks before the node's budget hears of it.
  private static let memoryTolerance: Int = 16 << 10

  /// The shard holds the host, and outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  @safe private unowned(unsafe) let host: QueueHost
  let record: QueueRecord
  let log: LogChannel
  var engine: QueueEngine { boundEngine.value }
  private let boundEngine: LoopBound<QueueEngine>
  private let responses: ResponseSender
  private let payloads: QueuePayloads
  private(set) var lane: HostedLane?
  private(set) var phase: Phase = .new
  /// With their tenants.
  var clients: [UInt64: TenantID] = [:]
  /// The gates whose capacity its load uses.
  var gates: [QueueLoader.Ticket] = []
  /// A client, an operator or the catalogue has asked for the queue.
  var isAwaited: Bool = false
  /// `QueueTally` has all its events.
  var isTallied: Bool = true
  private var inbox: QueueInbox
  private var pieceGate = PieceGate()
  private var commands = QueueCommands()
  private var idleLife: IdleLife
  private var vacancy = Vacancy()
  /// Each is set while `step`, `tick` or `work` is about to run.
  private var isMarked: Bool = false
  private var isTickPlanned: Bool = false
  private var isWorkPlanned: Bool = false
  /// A client has sent a request since the last tick.
  private var hasTraffic: Bool = false
  private var now: Now { record.stub?.timeOfLoad(at: shard.loop.now) ?? shard.loop.now }

  init(_ record: QueueRecord, _ log: LogChannel, on shard: Shard, of host: QueueHost) {
    self.shard = shard
    self.host = host
    self.record = record
    self.log = log
    inbox = QueueInbox(host.inboxes)
    responses = ResponseSender(on: shard)
    payloads = QueuePayloads(of: record.name.tenant, on: shard)
    idleLife = IdleLife(unusedSince: record.unusedSince.take())
    let now: Now = record.stub?.timeOfLoad(at: shard.loop.now) ?? shard.loop.now
    boundEngine = LoopBound(
      QueueEngine(
        record.name, firstLease: Random.uint64(), seed: Random.uint64(), rights: host.rights.known,
        at: now),
      on: shard.loop)
    if record.name.lane != nil { lane = HostedLane(self, on: shard) }
  }

  var place: Int { log.session.index }
  var isServing: Bool { phase == .serving }
  var isDropped: Bool { phase == .dropped }
  private var isLoading: Bool { if case .loading = phase { true } else { false } }
  var exists: Bool { engine.exists }
  var hasStoredRequests: Bool { engine.hasStoredRequests }
  var memoryBytes: Int {
    Self.ownBytes + engine.memoryBytes + engine.history.usage.calls * QueueHistories.callBytes
  }

  // MARK: loading

  func open() {
    phase = .opening(since: now.monotonic)
    host.loaded.wake(self)
    log.open()
  }

  private func continueOpening() {
    guard case .opening(let since) = phase else { return }
    if log.hold() != nil {
      phase = .opened
      host.loader.receiveOpened(self)
    } else if now.monotonic - since >= .seconds(Int64(Limits.publishHoldSeconds)) {
      host.drop(self, NodeEngine.noQuorum)
    } else if now.monotonic - since >= Self.gateTimeout {
      host.loader.leaveGates(self)
    }
  }

  func load() {
    guard let sequences = log.hold() else { return host.drop(self, .queueMoves) }
    phase = .loading(end: sequences.upperBound)
    updateSurroundings()
    let totals: QueueFacts.Totals = host.histories.totals(of: record.name)
    host.tally.resume(self, from: totals)
    engine.inherit(host.histories.take(record.name), totals: totals)
    engine.meter.isEnabled = true
    engine.load(sequences, usesCheckpoint: record.usesCheckpoint, at: now)
    mark()
  }

  private func start(_ read: LogRead) {
    // A load sends nothing to clients, so it does not wait for those that are behind.
    if isLoading { return host.reads.add(read, of: self) { self.receive($0, of: read) } }
    payloads.admitRead { [self] in
      host.reads.add(read, of: self) { [self] result in
        payloads.finishRead(bytes: (try? result.get())?.reduce(0) { $0 + $1.bytes.count } ?? 0)
        receive(result, of: read)
      }
    }
  }

  private func receive(_ result: Result<LogReader.Entries, Fault>, of read: LogRead) {
    switch result {
    case .failure(let fault): fail(fault)
    case .success(let entries):
      if case .loading(let end) = phase, let last = entries.last, last.sequence + 1 == end {
        idleLife.receive(lastEntry: last.bytes, at: now)
      }
      engine.receiveRead(read, entries, at: now)
      host.loaded.wake(self)
      advance()
    }
  }

  private func fail(_ fault: Fault) {
    shard.node.log.error(
      "queue's log cannot be read", ["queue": .of(record.name.description), "why": .of(fault)])
    if fault.code == .damaged { record.usesCheckpoint = isServing ? false : !record.usesCheckpoint }
    host.drop(self, fault)
  }

  private func serve() {
    phase = .serving
    record.usesCheckpoint = true
    if let stub = record.stub.take() { engine.resume(from: stub, at: now) }
    host.table.setStanding(exists ? .stored : .unknown, of: record)
    if !exists { host.table.withdraw(record, isGone: true) }
    host.loader.finish(record)
    lane?.followRing()
    // The calls whose time has come during the unloading end before anybody sees them.
    engine.receiveTick(at: now)
    for done in exchange(&commands.loads, with: []) { done(.success(self)) }
    mark()
    if inbox.isEmpty { planTick() }
  }

  // MARK: inputs

  /// `defers`: the turn has had enough mail of this kind.
  func receive(_ mail: QueueMail, from client: UInt64, defers: Bool = false) {
    // A client that outruns the planner is slowed by the loop itself, and not refused.
    let mustDrain: Bool =
      hasMail && (inbox.isLong || host.inboxes.isHalfFull(for: tenant(of: client)))
    if mustDrain { for mail in inbox.nextBatch() { deliver(mail) } }
    if isServing, inbox.isEmpty, !defers {
      if !isMarked { updateSurroundings() }
      deliver(mail)
      return mark()
    }
    let sender: TenantID = tenant(of: client)
    if case .request = mail, host.inboxes.isFull(for: sender) {
      host.loaded.refuse(client, QueueHost.inboxesFull)
      inbox.append(.detach(client), from: sender)
    } else {
      inbox.append(mail, from: sender)
    }
    if isServing { mark() }
  }

  /// A client that detaches has left the list.
  func tenant(of client: UInt64) -> TenantID { clients[client] ?? .none }

  private func deliver(_ mail: QueueMail) {
    switch mail {
    case .attach(let id, _, let client, let open):
      do throws(Fault) { try attach(id, client, open) } catch { host.loaded.refuse(id, error) }
    case .request(let id, let request):
      if !exchange(&hasTraffic, with: true) { host.planner.noteTraffic(of: record.tenant) }
      lane?.followDistances()
      if !holdForFollowers(request, from: id) { engine.receive(request, from: id, at: now) }
    case .detach(let id):
      dropHeldRequests(of: id)
      engine.detach(id, at: now)
    case .response, .end, .heartbeat:
      invariantFailure("a queue gets mail that is not for it")
    }
  }

  private func attach(_ id: UInt64, _ client: QueueClient, _ open: QueueRequest) throws(Fault) {
    guard lane?.acceptsClients != false else { throw .noLane(record.name) }
    // A main queue refuses another tenant in the same words whether or not it exists.
    if !exists, lane != nil || client.tenant == record.name.tenant {
      try host.table.admit(toNew: record, isWorker: open.worker != 0)
    }
    engine.attach(id, client, open, heartbeat: host.loaded.heartbeat(of: id), at: now)
    idleLife.noteUse(of: engine)
    vacancy.noteVisit()
  }

  private func updateSurroundings() {
    engine.isFull = log.isTenantFull
    engine.meter.storageLimit = log.storageLimit
    engine.meter.exhaustedAccounts = shard.slowTenants
    engine.diskSpace = log.diskSpace
    engine.defaultLeaseMilliseconds = shard.far?.defaultLeaseMilliseconds ?? 0
    engine.storesStates = shard.far?.queues.storeStates ?? true
    engine.hasLastTurns = shard.far?.queues.haveLastTurns ?? true
    engine.memory = shard.memoryLevels[record.name.tenant]
  }

  func receive(_ event: SessionEvent<ChannelRef>) {
    switch event {
    case .answer(_, _, _, .accepted(let sequence, _)):
      payloads.noteCommit()
      engine.receiveCommit(sequence: sequence)
      while let call = engine.meter.nextFinished(through: sequence) {
        shard.record(call, of: record.name, isConfirmed: true)
      }
      mark()
    case .answer(_, _, _, .refused(let fault, _)), .subscribed(_, _, _, let fault?),
      .end(let fault):
      host.drop(self, fault)
    case .subscribed: continueOpening()
    default: break
    }
  }

  func repeatReport() {
    engine.repeatReport()
    if isServing { mark() }
  }

  // MARK: slow links

  /// Returns whether the request waits at the `PieceGate`.
  private func holdForFollowers(_ request: QueueRequest, from id: UInt64) -> Bool {
    let bytes: Int = request.piece?.data.count ?? 0
    let window: Int? = log.linkPace.limit(forBytes: bytes, in: log.channel.id.slot)
    guard window != nil || !pieceGate.isEmpty, let quorum = shard.node.awaitedQuorum,
      let session = engine.identity(of: id)?.session
    else { return false }
    defer { runGate() }
    if !pieceGate.mustFollow(request, from: id, isOfSession: session != 0) {
      let uncommitted: Range<UInt64> = engine.uncommitted
      guard let window,
        !pieceGate.admit(pieceBytes: bytes, window: window, uncommitted: uncommitted)
      else {
        return false
      }
    }
    var token: UInt64?
    if window != nil, let data = request.piece?.data {
      token = quorum.sendAhead(data, to: log.channel.id.slot, tenant: tenant(of: id), client: id) {
        [self, loop = shard.loop] token in loop.post { self.receiveArrival(of: token, from: id) }
      }
    }
    pieceGate.hold(request, from: id, token: token)
    return true
  }

  private func receiveArrival(of token: UInt64, from id: UInt64) {
    guard isServing else { return }
    updateSurroundings()
    pieceGate.receiveArrival(of: token, from: id)
    runGate()
    host.loaded.wake(self)
    mark()
  }

  private func dropHeldRequests(of id: UInt64) {
    pieceGate.remove(id)
    runGate()
  }

  private func runGate() {
    payloads.noteHeld(bytes: pieceGate.bytes)
    for effect in exchange(&pieceGate.effects, with: []) {
      switch effect {
      case .deliver(let request, let id): engine.receive(request, from: id, at: now)
      case .recall(let token): shard.node.quorum?.recall(token)
      }
    }
  }

  // MARK: operators

  func whenServing(_ done: @escaping (Result<HostedQueue, Fault>) -> Void) {
    vacancy.noteVisit()
    if isServing { done(.success(self)) } else { commands.loads.append(done) }
  }

  /// Requires `isServing`, as does `change`.
  func search(
    _ query: PageQuery, token: UInt64, _ done: @escaping (Result<PagedRows, Fault>) -> Void
  ) {
    guard engine.needsSearch(query) else { return done(.success(PagedRows())) }
    commands.searches[token] = done
    engine.search(query, token: token, at: now)
    mark()
  }

  func change(
    _ change: QueueEngine.Change, token: UInt64, _ done: @escaping (Result<Int, Fault>) -> Void
  ) {
    commands.changes[token] = done
    engine.change(change, token: token, at: now)
    mark()
  }

  // MARK: jobs

  /// Follows each input.
  func mark() {
    if !isDropped, !exchange(&isMarked, with: true) { host.planStep(of: self) }
  }

  /// Whether `step` has more to do than to carry out the effects of inputs.
  var hasMail: Bool { isServing && !inbox.isEmpty }

  func step() {
    isMarked = false
    if hasMail {
      updateSurroundings()
      for mail in inbox.nextBatch() { deliver(mail) }
      if hasMail { mark() }
    }
    advance()
  }

  private func planWork() {
    if exchange(&isWorkPlanned, with: true) { return }
    host.planner.add(isLoading && isAwaited ? .awaited : .background, of: record.tenant) { [self] in
      isWorkPlanned = false
      if isDropped { return }
      updateSurroundings()
      engine.linkWindow = log.linkPace.window
      engine.work(at: now)
      host.loaded.wake(self)
      advance()
    }
  }

  func planTick() {
    if exchange(&isTickPlanned, with: true) { return }
    host.planner.add(.routine, of: record.tenant) { [self] in
      isTickPlanned = false
      if isServing { tick() } else { continueOpening() }
    }
  }

  private func tick() {
    hasTraffic = false
    updateSurroundings()
    engine.receiveTick(at: now)
    if !shard.ended.tenants.isEmpty {
      engine.dismissTenants(where: { shard.ended.tenants.contains(TenantID(org: $0)) }, at: now)
    }
    lane?.followRing()
    advance()
    guard isServing else { return }
    if exists { host.table.setStanding(.stored, of: record) }
    host.histories.count(self)
    host.table.countMemory(of: record)
    if let lane, lane.isDraining, !lane.finishDrain(at: host) { return }
    let isVacant: Bool = clients.isEmpty && commands.isEmpty
    if isVacant { vacancy.noteVacant(at: now.monotonic) } else { vacancy.noteVisit() }
    guard !isMarked, !isWorkPlanned, commands.isEmpty else { return }
    idleLife.tick(engine, at: now)
    if engine.effects.isEmpty { rest() } else { mark() }
  }

  /// Erases the queue, unloads it or puts it to sleep, as far as its state allows.
  private func rest() {
    let time: Instant = now.monotonic
    let expiry: Instant = idleLife.expiry(of: engine) ?? .distantFuture
    if expiry <= time {
      host.histories.keep(of: self, isErased: true)
      return host.erase(self, .queueMoves)
    }
    var sleep: QueueSleep? = engine.sleep(at: now)
    if clients.isEmpty, engine.mayUnload {
      guard log.isQuiet else { return }
      let timer: Instant = min(engine.nextTimer ?? .distantFuture, expiry)
      let end: Instant = vacancy.end(
        calls: engine.facts(at: now).storedCalls, nextTimer: timer, memory: engine.memory,
        isCrowded: host.loaded.isCrowded, at: time)
      if end <= time {
        record.unusedSince = idleLife.unusedSince
        return host.unload(self, until: timer)
      }
      // Its ticks would only count the time for which the last owner's workers are expected.
      if !vacancy.wasVisited, end <= time + Vacancy.shortestStay { sleep = sleep ?? QueueSleep() }
      sleep?.end(by: min(end, timer))
    }
    sleep?.end(by: expiry)
    guard let sleep else { return }
    host.table.update(record)
    host.loaded.put(self, to: sleep)
  }

  // MARK: effects

  private func advance() {
    guard isServing || isLoading else { return }
    guard shard.mayWrite(to: log.channel) else { return host.drop(self, .queueMoves) }
    engine.advance(at: now)
    while let charge = engine.meter.nextCharge() { log.charge(charge) }
    for effect in exchange(&engine.effects, with: []) where !isDropped { run(effect) }
    if isLoading, engine.isLoaded { serve() }
    if isDropped { return }
    if isServing { lane?.followMainQueue() }
    if engine.hasWork { planWork() }
    payloads.noteAdvance()
    host.tally.noteChange(of: self)
    host.table.countMemory(of: record, tolerance: Self.memoryTolerance)
  }

  private func run(_ effect: QueueEffect) {
    switch effect {
    case .append(let entry):
      idleLife.noteAppend(entry, at: shard.loop.now)
      payloads.noteAppend(entry.count)
      log.append(entry)
    case .send(let response, let id):
      if response.piece?.data.count ?? 0 >= ResponseSender.largeBytes {
        payloads.noteLargeResponse()
      }
      responses.send(response, to: id)
    case .sendSoon(let response, let id): responses.sendSoon(response, to: id)
    case .close(let id, let fault):
      dropHeldRequests(of: id)
      responses.flush(id)
      host.loaded.end(id, fault)
    case .read(let read): start(read)
    case .trim(let floor): log.trim(before: floor)
    case .changed(let token, let count):
      commands.changes.removeValue(forKey: token)?(.success(count))
    case .found(let token, let rows): commands.searches.removeValue(forKey: token)?(.success(rows))
    case .erased(let id, let caller):
      shard.node.audit.recordUnlessBusy(AuditEntry(erasureOf: id, in: record.name, by: caller))
    case .report(let report): host.table.report(report, of: record)
    case .failed(let fault): fail(fault)
    }
  }

  /// Called by `QueueHost`, which calls `dismiss` once its tables are in order.
  func close() {
    phase = .dropped
    while let call = engine.meter.nextFinished(through: .max) {
      shard.record(call, of: record.name, isConfirmed: false)
    }
    inbox.removeAll()
    pieceGate.removeAll()
    runGate()
    payloads.close()
    log.close()
  }

  /// Ends the streams and the commands.
  func dismiss(_ fault: Fault) {
    responses.flushAll()
    lane?.close()
    for id in clients.keys.sorted() { host.loaded.end(id, fault) }
    exchange(&commands, with: QueueCommands()).fail(fault)
  }
}
