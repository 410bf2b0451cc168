package import AdminMessages
import ChannelMessages
package import DataPlane
import Digest
package import Engine
package import NodeCore
import Ownership
package import Queue

/// The queues whose logs are channels of one shard (docs/internals/queues.md). It passes inputs to its parts, and moves
/// queues into and out of memory.
package final class QueueHost: ShardQueues, @unchecked Sendable {
  /// Queues that advance at a turn's end without a look at the clock, and streams that attach, configure, renew or detach at
  /// once. Further ones go through the planner.
  private static let directSteps: Int = 8
  private static let directStreamChanges: Int = 32
  static let inboxesFull = Fault(
    .unavailable, "too many requests wait for queues that are being loaded")

  /// The shard holds it.
  @safe private unowned(unsafe) let shard: Shard
  let planner: TurnPlanner
  let table: QueueTable
  let loaded: LoadedQueues
  let reads: ReadScheduler
  let histories: QueueHistories
  let inboxes: InboxLedger
  let tally = QueueTally()
  private(set) lazy var loader = QueueLoader(on: shard, of: self)
  private(set) lazy var desk = QueueDesk(on: shard, of: self)
  private(set) lazy var rights: RightsWatch = RightsWatch(on: shard, of: self)
  private lazy var audit = QueueAudit(on: shard, of: self)
  var views: QueueViews { QueueViews(host: self, loop: shard.loop) }
  private var marked: [HostedQueue] = []
  private var streamChanges: Int = 0
  private var bursts = Bursts()
  /// The shard's published messages at the last look, plus the queues' entries since. Any more are the traffic of channels.
  private var knownMessages: Int = 0

  package init(shard: Shard, traffic: QueueTraffic) {
    self.shard = shard
    planner = TurnPlanner(on: shard.loop, traffic: traffic)
    table = QueueTable(on: shard, planner: planner)
    loaded = LoadedQueues(on: shard)
    reads = ReadScheduler(of: shard.node, on: shard.loop, planner: planner)
    inboxes = InboxLedger(memoryOfLoop: shard.node.memory.limitBytes / shard.node.shardCount)
    histories = QueueHistories(on: shard)
    // A shard without queues still pushes policies to its streams.
    _ = rights
  }

  // MARK: into and out of memory

  @discardableResult
  func makeQueue(of record: QueueRecord, log: ChannelRef) -> HostedQueue {
    record.slot = log.id.slot
    let queue: HostedQueue = loaded.add {
      HostedQueue(record, LogChannel(log, session: $0, on: shard), on: shard, of: self)
    }
    record.queue = queue
    loader.setTimer(of: record, to: nil)
    table.update(record)
    return queue
  }

  /// Replaces a queue at rest by its stub. The catalogue hears nothing of it.
  func unload(_ queue: HostedQueue, until timer: Instant) {
    histories.keep(of: queue, isErased: false)
    queue.record.stub = queue.engine.makeStub(at: shard.loop.now)
    close(queue)
    loader.setTimer(of: queue.record, to: timer)
  }

  /// Discards a queue after a failure.
  func drop(_ queue: HostedQueue, _ fault: Fault) {
    if queue.isDropped { return }
    let record: QueueRecord = queue.record
    if queue.isServing, queue.exists { table.setStanding(.stored, of: record) }
    close(queue)
    // The subscription to a log that is deleted ends with `not_found`.
    if fault.code == .notFound { table.withdraw(record, isGone: true) }
    // Clients choose names freely, so only a stored queue is remembered.
    if record.standing == .stored {
      invalidate(record)
      retryLater(record)
    } else {
      forget(record, isGone: false)
    }
    queue.dismiss(fault)
  }

  func erase(_ queue: HostedQueue, _ fault: Fault) {
    close(queue)
    if queue.engine.hasLog {
      deleteLog(of: queue.record)
    } else {
      forget(queue.record, isGone: true)
    }
    queue.dismiss(fault)
  }

  private func close(_ queue: HostedQueue) {
    queue.close()
    loader.finish(queue.record)
    histories.count(queue)
    tally.remove(queue)
    loaded.remove(queue)
    queue.record.queue = nil
    table.update(queue.record)
  }

  /// After a failure of the deletion, the queue is loaded again and decides anew.
  private func deleteLog(of record: QueueRecord) {
    table.withdraw(record, isGone: true)
    retryLater(record)
    shard.delete(shard.log(of: record.name)) { [self] fault in
      if fault?.code == .notFound { receiveDeletion(of: record.name) }
    }
  }

  /// Discards all knowledge of an unloaded queue's state, as this shard has ceased to serve it.
  func invalidate(_ record: QueueRecord) {
    record.stub = nil
    record.unusedSince = nil
    table.update(record)
    table.withdraw(record, isGone: shard.isSuspendedHere(record))
    histories.forgetUnloaded(record.name)
    loader.finish(record)
  }

  /// The record stays for that time even if its slot has left, as the scan does not notice a slot that comes back at once.
  func retryLater(_ record: QueueRecord) {
    if case .node = shard.route(of: record.slot) { table.setStanding(.unknown, of: record) }
    loader.setTimer(of: record, to: shard.loop.now.monotonic + .seconds(Limits.queueReloadSeconds))
  }

  func forget(_ record: QueueRecord, isGone: Bool) {
    table.withdraw(record, isGone: isGone)
    invalidate(record)
    loader.setTimer(of: record, to: nil)
    table.remove(record)
  }

  // MARK: the shard's news

  package func receiveStored(_ names: [QueueName]) { loader.receiveStored(names) }
  package func reportWhenLoaded() { loader.reportWhenLoaded() }
  package func reviewSurroundings() { audit.look() }

  package func receiveDeletion(of name: QueueName) {
    guard let record = table[name] else { return }
    if record.queue == nil { return forget(record, isGone: true) }
    // This queue has come behind the deletion, and finds an empty log.
    record.stub = nil
    histories.forgetUnloaded(name)
  }

  package func resume(_ tenant: TenantID) {
    // The tenant may have been erased and created again between two walks.
    histories.sweep { $0.tenant == tenant }
    audit.look()
    audit.walk()
  }

  package func release(slot: UInt16) {
    for queue in loaded.queues(in: slot) { drop(queue, .queueMoves) }
    audit.noteRelease(of: slot)
  }

  package func seal() {
    for queue in loaded.all { drop(queue, Fault(.draining)) }
  }

  package func reportSkill(_ name: QueueName, isAwaited: Bool) {
    let log: ChannelRef = shard.log(of: name)
    guard shard.serves(log) else { return }
    guard log.archived, !shard.ended.tenants.contains(log.tenant) else {
      shard.skillSink?.receive(.gone(name))
      return
    }
    // A queue that has failed keeps its pause, and reports when it is loaded.
    if let record = table[name], record.stub == nil, record.timer != .distantFuture { return }
    guard shard.admits(log) else { return }
    guard !isAwaited, let record = table[name], record.standing == .stored else {
      return loader.demand(name, log: log).repeatReport()
    }
    // Every load of a stored queue ends with a report.
    if let queue = record.queue { queue.repeatReport() } else { loader.loadInBackground(record) }
  }

  // MARK: inputs

  package func receive(_ mail: QueueMail) {
    switch mail {
    case .attach(let id, let name, let client, let open):
      let log: ChannelRef = shard.log(of: name)
      if let fault = refusal(of: client, at: name, log, isWorker: open.worker != 0) {
        return loaded.refuse(id, fault)
      }
      let sender = TenantID(org: accountName(of: client.tenant))
      if inboxes.isFull(for: sender) { return loaded.refuse(id, Self.inboxesFull) }
      let queue: HostedQueue = loader.demand(name, log: log, by: sender)
      loaded.attach(id, of: sender, session: open.worker != 0 ? client.session : 0, to: queue)
      queue.receive(mail, from: id, defers: countStreamChange())
    case .request(let id, let request):
      // An agent that starts, stalls or drains sends these for all its skills at once.
      let isChange: Bool = request.kind == .configure || request.kind == .renew
      guard let queue = loaded.queue(of: id) else { return }
      let defers: Bool = isChange ? countStreamChange() : countRequest(from: id, to: queue)
      queue.receive(mail, from: id, defers: defers)
    case .detach(let id): loaded.detach(id)?.receive(mail, from: id, defers: countStreamChange())
    case .heartbeat(let session, let stamp): loaded.receiveHeartbeat(session: session, stamp: stamp)
    case .response, .end: invariantFailure("a queue gets mail for a stream")
    }
  }

  /// Returns whether the change must wait for the planner.
  private func countStreamChange() -> Bool {
    streamChanges += 1
    return streamChanges > Self.directStreamChanges
  }

  /// Returns whether the request must wait for the planner, so that one tenant's burst does not fill the turn.
  private func countRequest(from client: UInt64, to queue: HostedQueue) -> Bool {
    let tenant: TenantID = queue.record.tenant
    guard planner.hasTraffic(beside: tenant) else { return false }
    if bursts.count(requestOf: tenant, at: shard.loop.now.monotonic) {
      return !inboxes.isHalfFull(for: queue.tenant(of: client))
    }
    if !bursts.isBursting(tenant) { planner.giveWay() }
    return false
  }

  private func refusal(
    of client: QueueClient, at name: QueueName, _ log: ChannelRef, isWorker: Bool
  ) -> Fault? {
    guard shard.serves(log) else { return .queueMoves }
    // Until this loop has the map with the pool, the lane's log would get another id.
    if let region = name.lane, shard.regions.pool(of: region) == nil { return .queueMoves }
    guard log.archived else {
      return Fault(.unimplemented, "the node has no queues, as its archive is off")
    }
    guard shard.ended.tenants.contains(log.tenant) else { return nil }
    return QueueEngine.refusal(name, of: client.tenant, isWorker: isWorker)
  }

  package func receive(_ event: SessionEvent<ChannelRef>, of session: SessionID) {
    if case .answer = event { knownMessages &+= 1 }
    loaded[session]?.receive(event)
  }

  // MARK: turns

  package var hasWork: Bool { !marked.isEmpty || planner.hasWork }

  func planStep(of queue: HostedQueue) {
    loaded.wake(queue)
    if marked.count < Self.directSteps, !queue.hasMail { return marked.append(queue) }
    let tenant: TenantID = queue.record.tenant
    planner.add(bursts.isBursting(tenant) ? .burst : .awaited, of: tenant, queue.step)
  }

  package func endTurn() {
    streamChanges = 0
    bursts.endTurn(at: shard.loop.now.monotonic)
    if audit.isDue {
      audit.look()
      let published: Int = shard.counts.published
      if exchange(&knownMessages, with: published) < published { planner.noteTraffic(of: .none) }
    }
    if !marked.isEmpty { for queue in exchange(&marked, with: []) { queue.step() } }
    planner.endTurn()
  }

  // MARK: operators

  package var census: QueueCensus { (table.skillCount, table.laneCount, loaded.count) }
  package var totals: QueueFacts.Totals { tally.totals }
  package func takeGrowth() -> CallGrowth { tally.takeGrowth() }
  package func figures(of name: QueueName) -> AdminQueueFigures? { views.figures(of: name) }

  package func list(
    prefix: String, after: String, atMost: Int, visit: @escaping (QueueView) -> Void,
    done: @escaping () -> Void
  ) {
    views.list(prefix: prefix, after: after, atMost: atMost, visit: visit, done: done)
  }

  package func survey(visit: @escaping (QueueView) -> Void, done: @escaping () -> Void) {
    views.survey(visit: visit, done: done)
  }

  package func inspect(
    _ name: QueueName, _ done: @escaping (Result<QueueInspection, Fault>) -> Void
  ) {
    desk.inspect(name, done)
  }

  package func activity(
    of name: QueueName, _ filter: AdminCallFilter,
    _ done: @escaping (Result<AdminQueueActivity, Fault>) -> Void
  ) {
    desk.activity(of: name, filter, done)
  }

  package func calls(
    withID id: [UInt8], prefix: String, _ done: @escaping ([AdminCallRecord], Bool) -> Void
  ) {
    CallSearch(for: id, prefix: prefix, at: self, on: shard.loop, done: done).start()
  }

  package func change(
    _ name: QueueName, _ change: QueueEngine.Change, _ done: @escaping (Result<Int, Fault>) -> Void
  ) -> QueueChangeHandle {
    desk.change(name, change, done)
  }

  package func progress(of change: QueueChangeHandle) -> (matched: Int, visited: Int, total: Int)? {
    desk.progress(of: change)
  }
}
