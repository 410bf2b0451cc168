import Activity
package import AdminMessages
package import ChannelMessages
package import DataPlane
import Digest
package import Engine
package import NodeCore
import Ownership
package import Queue

/// The queues whose logs are channels of one shard. A queue that exists stays in memory while its slot is this node's.
package final class QueueHost: ShardQueues, @unchecked Sendable {
  /// A tenant's main queues, or its lanes in one region. Each has `Limits.queuesOfTenant` to itself.
  private struct Share: Hashable {
    let tenant: String
    let lane: String?

    init(of name: QueueName) {
      tenant = name.tenant
      lane = name.lane
    }
  }

  private static let loadPoll = Interval.milliseconds(20)

  /// The shard holds it.
  @safe private unowned(unsafe) let shard: Shard
  @LoopBound private var queues: [QueueName: HostedQueue]
  @LoopBound private var byClient: [UInt64: HostedQueue]
  /// By the index of their sessions; place 0 is `SlimHub`'s.
  @LoopBound private var bySession: [HostedQueue?]
  private var freePlaces: [Int] = []
  private var generation: UInt32 = 0
  private var counts: [Share: Int] = [:]
  private var marked: [HostedQueue] = []
  /// Queues that have failed, and when they are loaded again.
  @LoopBound private var dormant: [QueueName: Instant]
  /// The events of the engines that are gone.
  private var pastTotals = QueueFacts.Totals()
  /// Those of them that no scrape has taken yet.
  private var growth = CallGrowth()
  private var isTicking = false
  /// The schedule identifies each queue by its index in `bySession`.
  private var schedule: QueueSchedule
  /// As of the last tick.
  private var surroundings: QueueSurroundings?
  /// The sum of the queues' `countedCalls`.
  private var historyCalls: Int = 0
  private let historyBudget: HistoryBudget
  /// No name is both here and in `queues`.
  private var retired = RetiredHistories<ChannelRef>()
  private var sweepAt = Instant.zero

  package init(shard: Shard) {
    self.shard = shard
    schedule = QueueSchedule(at: Now(monotonic: .zero, wall: .zero))
    historyBudget = HistoryBudget(
      callsOfNode: shard.node.settings.queueHistoryCalls, loops: shard.node.shardCount)
    _queues = LoopBound([:], on: shard.loop)
    _byClient = LoopBound([:], on: shard.loop)
    _bySession = LoopBound([nil], on: shard.loop)
    _dormant = LoopBound([:], on: shard.loop)
  }

  private func route(of channel: ChannelID) -> SlotRoute {
    shard.isSealed ? .nobody : shard.far?.routes.route(of: channel.slot, for: .sessions) ?? .here
  }

  /// Nothing is written to a slot that is being handed over, outside a tenant's region, or for a tenant that is suspended or
  /// being erased.
  private func mayWrite(to channel: ChannelRef) -> Bool {
    route(of: channel.id) == .here && shard.admits(channel)
      && !shard.ended.tenants.contains(channel.tenant)
  }

  // MARK: loading and dropping

  package func load(_ name: QueueName) {
    guard queues[name] == nil else { return }
    let channel = shard.channel(ChannelName(logOf: name))
    if case .node = route(of: channel.id) { return }
    guard shard.owner(of: channel.id) == shard.index else { return }
    if mayWrite(to: channel) { return make(name, channel).begin() }
    // A suspended tenant's lane is never loaded, and has no clients to drain.
    let isForbidden = name.lane != nil && shard.regions[name.tenant]?.isBound == true
    if isForbidden, isSuspendedHere(channel) { deleteLog(of: name) } else { retryLater(name) }
  }

  /// After a failure the queue is loaded again, and decides anew.
  func deleteLog(of name: QueueName) {
    shard.delete(shard.channel(ChannelName(logOf: name))) { [self] fault in
      if let fault, fault.code != .notFound { retryLater(name) }
    }
  }

  package func resume(_ tenant: TenantID) {
    // The tenant may have been erased and created again between two sweeps.
    retired.sweep(at: shard.loop.now.monotonic) { _, log in log.tenant == tenant }
    for name in dormant.keys.filter({ TenantID(org: $0.tenant) == tenant }).sorted() { load(name) }
  }

  private func make(_ name: QueueName, _ channel: ChannelRef) -> HostedQueue {
    let place = freePlaces.popLast() ?? bySession.count
    if place == bySession.count { bySession.append(nil) }
    generation = (generation + 1) & 0xff_ffff
    let session = SessionID(loop: SessionID.queueLoop, generation: generation, index: place)
    let queue = HostedQueue(name, channel, session: session, on: shard, of: self)
    queue.engine.history = retired.take(name) ?? QueueHistory(recordsCalls: historyBudget.calls > 0)
    queues[name] = queue
    bySession[place] = queue
    schedule.wake(place)
    dormant[name] = nil
    counts[Share(of: name), default: 0] += 1
    scheduleTick()
    return queue
  }

  func drop(_ queue: HostedQueue, _ fault: Fault, reloads: Bool = true) {
    let name = queue.engine.name
    guard queues[name] === queue else { return }
    queues[name] = nil
    bySession[queue.session.index] = nil
    schedule.remove(queue.session.index)
    historyCalls -= queue.countedCalls
    freePlaces.append(queue.session.index)
    counts[Share(of: name)] = counts[Share(of: name)].flatMap { $0 > 1 ? $0 - 1 : nil }
    pastTotals += queue.engine.totals
    growth.add(queue.takeGrowth(), ofDropped: name)
    queue.close(fault)
    for id in queue.clients.sorted() { end(id, fault) }
    if reloads { retryLater(name) }
    guard queue.isListed else { return }
    // The subscription to a log that is deleted ends with `not_found`.
    let isGone = !reloads || fault.code == .notFound || isSuspendedHere(queue.channel)
    report(isGone ? .gone(name) : .released(name))
  }

  package func dropAll(_ fault: Fault, where isMeant: (ChannelID) -> Bool) {
    for case let queue? in bySession where isMeant(queue.channel.id) { drop(queue, fault) }
    retired.sweep(at: shard.loop.now.monotonic) { _, log in isMeant(log.id) }
  }

  private func retryLater(_ name: QueueName) {
    if shard.isSealed { return }
    dormant[name] = shard.loop.now.monotonic + .seconds(Limits.queueReloadSeconds)
    scheduleTick()
  }

  // MARK: the catalogue

  func report(_ news: SkillNews) { shard.skillSink?.receive(news) }

  package func reportSkill(_ name: QueueName) {
    let channel = shard.channel(ChannelName(logOf: name))
    guard route(of: channel.id) == .here, shard.owner(of: channel.id) == shard.index else { return }
    if queues[name] == nil, !channel.archived || isSuspendedHere(channel) {
      return report(.gone(name))
    }
    // A queue that has failed keeps its pause, and reports when it is loaded.
    if dormant[name] == nil { load(name) }
    guard let queue = queues[name] else { return }
    queue.engine.repeatReport()
    schedule.wake(queue.session.index)
  }

  package func reportWhenLoaded() {
    if queues.values.allSatisfy(\.isLoaded) { return report(.loaded) }
    shard.loop.schedule(after: Self.loadPoll) { [self] in reportWhenLoaded() }
  }

  private func isSuspendedHere(_ channel: ChannelRef) -> Bool {
    route(of: channel.id) == .here && shard.ended.tenants.contains(channel.tenant)
  }

  // MARK: inputs

  package func receive(_ mail: QueueMail) {
    switch mail {
    case .attach(let id, let name, let client, let open):
      do throws(Fault) {
        let known = try admit(client, to: name, isWorker: open.worker != 0)
        let queue = known ?? make(name, shard.channel(ChannelName(logOf: name)))
        byClient[id] = queue
        queue.clients.insert(id)
        if open.worker != 0 { schedule.attach(id, session: client.session) }
        queue.receive(mail)
        if known == nil { shard.loop.post { if self.queues[name] === queue { queue.begin() } } }
      } catch {
        shard.loop.post { self.end(id, error) }
      }
    case .request(let id, _): byClient[id]?.receive(mail)
    case .detach(let id):
      schedule.detach(id)
      byClient[id]?.clients.remove(id)
      byClient.removeValue(forKey: id)?.receive(mail)
    case .heartbeat(let session, let stamp):
      schedule.receiveHeartbeat(session: session, stamp: stamp, at: shard.loop.now.monotonic)
    case .response, .end: invariantFailure("a queue gets mail for a stream")
    }
  }

  /// Returns the queue if it is in memory.
  private func admit(_ client: QueueClient, to name: QueueName, isWorker: Bool) throws(Fault)
    -> HostedQueue?
  {
    let channel = shard.channel(ChannelName(logOf: name))
    guard route(of: channel.id) == .here, shard.owner(of: channel.id) == shard.index else {
      throw .queueMoves
    }
    // Until this loop has the map with the pool, the lane's log would get another id.
    if let region = name.lane, shard.regions.pool(of: region) == nil { throw .queueMoves }
    guard channel.archived else {
      throw Fault(.unimplemented, "the node has no queues, as its archive is off")
    }
    if shard.ended.tenants.contains(channel.tenant) {
      throw QueueEngine.refusal(name, of: client.tenant, isWorker: isWorker)
    }
    guard queues[name] != nil || counts[Share(of: name)] ?? 0 < Limits.queuesOfTenant else {
      if name.lane != nil { throw .noLane(name) }
      throw Fault(.quotaExceeded, "tenant \(name.tenant) has too many queues")
    }
    return queues[name]
  }

  func heartbeat(of client: UInt64) -> SessionHeartbeat? { schedule.heartbeat(of: client) }

  func end(_ client: UInt64, _ fault: Fault) {
    schedule.detach(client)
    byClient.removeValue(forKey: client)?.clients.remove(client)
    shard.queueStreams.send(.end(client, fault), to: QueueStreams.loop(of: client))
  }

  package func receive(_ event: SessionEvent<ChannelRef>, of session: SessionID) {
    if let queue = bySession[session.index], queue.session == session { queue.receive(event) }
  }

  // MARK: turns and ticks

  package var hasWork: Bool { !marked.isEmpty }

  /// Follows each input of a queue.
  func mark(_ queue: HostedQueue) {
    if exchange(&queue.isMarked, with: true) { return }
    marked.append(queue)
    if queue.isServing { schedule.wake(queue.session.index) }
  }

  package func endTurn() { if hasWork { advance() } }

  private func advance() {
    for queue in exchange(&marked, with: []) {
      queue.isMarked = false
      queue.isLoaded = queue.isServing
      if mayWrite(to: queue.channel) { queue.advance() } else { drop(queue, .queueMoves) }
    }
  }

  private func scheduleTick() {
    if exchange(&isTicking, with: true) { return }
    shard.loop.schedule(after: .milliseconds(Limits.queueTickMilliseconds)) { [self] in
      tickQueues()
      for name in dormant.filter({ $0.value <= shard.loop.now.monotonic }).keys.sorted() {
        dormant[name] = nil
        load(name)
      }
      trimHistories()
      isTicking = false
      if !queues.isEmpty || !dormant.isEmpty || !retired.isEmpty { scheduleTick() }
    }
  }

  private func tickQueues() {
    let present = QueueSurroundings(of: shard)
    if exchange(&surroundings, with: present) != present { schedule.wakeAll() }
    for place in schedule.tick(at: shard.loop.now) {
      guard let queue = bySession[place] else { continue }
      if mayWrite(to: queue.channel) { queue.tick() } else { drop(queue, .queueMoves) }
      guard bySession[place] === queue else { continue }
      countHistory(of: queue)
      if let sleep = queue.sleep { schedule.put(place, to: sleep) }
    }
  }

  // MARK: histories

  private func countHistory(of queue: HostedQueue) {
    let calls: Int = queue.engine.history.usage.calls
    historyCalls += calls - exchange(&queue.countedCalls, with: calls)
  }

  /// Called before an idle queue is dropped. After a failure a history may tell of uncommitted entries, so it is not retained.
  func retireHistory(of queue: HostedQueue) {
    let name = queue.engine.name
    guard queues[name] === queue else { return }
    retired.add(queue.engine.history, of: name, log: queue.channel, at: shard.loop.now)
  }

  private func trimHistories() {
    let now = shard.loop.now.monotonic
    guard now >= sweepAt else { return }
    sweepAt = now + .seconds(1)
    retired.sweep(at: now) { name, log in
      !mayWrite(to: log) || name.lane != nil && !shard.regions.hasLane(name)
    }
    guard historyCalls + retired.callCount > historyBudget.calls else { return }
    let loaded = queues.map { (name: $0.key, usage: $0.value.engine.history.usage) }
    for (name, calls) in historyBudget.cuts(among: loaded + retired.usages) {
      retired.shrink(name, to: calls)
      guard let queue = queues[name] else { continue }
      queue.engine.history.shrink(to: calls)
      countHistory(of: queue)
    }
  }

  package var unservedViews: [QueueView] {
    let loaded = queues.filter { $0.value.engine.history.isUnserved }.keys
    return (loaded + retired.unserved).map { (name: $0, facts: .empty, config: QueueConfig()) }
  }

  package func figures(of name: QueueName) -> AdminQueueFigures? {
    queues[name]?.engine.figures(at: shard.loop.now) ?? retired[name]?.figures(at: shard.loop.now)
  }

  package func activity(of name: QueueName, _ filter: AdminCallFilter) throws(Fault)
    -> AdminQueueActivity
  {
    let selection = try CallSelection(filter)
    let unserved = queues[name].flatMap { $0.engine.history.isUnserved ? $0.engine.history : nil }
    if let history = unserved ?? retired[name] {
      return history.activity(of: name, selection, at: shard.loop.now)
    }
    return try served(name).engine.activity(selection, at: shard.loop.now)
  }

  package func calls(withID id: [UInt8]) -> [AdminCallRecord] {
    let selection = CallSelection(id: id)
    let now = shard.loop.now
    return queues.values.filter(\.isServing).flatMap { $0.engine.calls(selection, at: now) }
      + retired.calls(selection, at: now)
  }

  // MARK: operators

  private func view(_ queue: HostedQueue) -> QueueView {
    (
      name: queue.engine.name, facts: queue.engine.facts(at: shard.loop.now),
      config: queue.engine.config
    )
  }

  package var views: [QueueView] { queues.values.filter { $0.isServing && $0.exists }.map(view) }

  package var totals: QueueFacts.Totals {
    queues.values.reduce(into: pastTotals) { $0 += $1.engine.totals }
  }

  package func takeGrowth() -> CallGrowth {
    for (name, queue) in queues { growth.add(queue.takeGrowth(), of: name) }
    return exchange(&growth, with: CallGrowth())
  }

  private func served(_ name: QueueName) throws(Fault) -> HostedQueue {
    if let queue = queues[name], queue.isServing, queue.exists { return queue }
    guard dormant[name] == nil, queues[name]?.isServing != false else {
      throw Fault(.unavailable, "queue \(name) is being loaded: try again")
    }
    throw Fault(.notFound, "no queue \(name)")
  }

  package func inspect(_ name: QueueName) throws(Fault) -> (
    view: QueueView, deadLetters: [QueueCall]
  ) {
    let queue = try served(name)
    return (view(queue), queue.engine.deadLetters(atMost: Limits.queueListRows))
  }

  package func change(
    _ name: QueueName, _ change: QueueEngine.Change,
    _ done: @escaping (Result<Int, Fault>) -> Void
  ) throws(Fault) {
    try served(name).change(change, done)
  }
}
