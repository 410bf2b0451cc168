package import AdminMessages
import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import Engine
package import NodeCore
import PeerRpc
import Replication
import SlotStore

/// The replicas of this node's slots on other nodes, as far as an operator is concerned.
package struct ReplicationFacts: Sendable, Equatable {
  struct Follower: Sendable, Equatable {
    var wanted = 0
    var inSync = 0
    var waitingBytes = 0
    /// The node does not answer, or has only just come back.
    var isUnreachable = false
  }
  var followers: [NodeID: Follower] = [:]
  package var bytesSent = 0
  package var overflows = 0
  /// Slots in which requests wait for a quorum.
  package var slotsWaiting = 0
  /// The slots that wait for their election.
  package var held: Set<UInt16> = []
  /// Whether each slot's replicas are all in sync.
  var isReplicated = SlotTable<Bool>()

  package var wanted: Int { followers.values.reduce(0) { $0 + $1.wanted } }
  package var inSync: Int { followers.values.reduce(0) { $0 + $1.inSync } }
  package var waitingBytes: Int { followers.values.reduce(0) { $0 + $1.waitingBytes } }
}

/// Hosts the `ReplicaLeader`: feeds it the log, makes its calls and reads, and passes its watermarks to the shards. Its methods
/// may be called from any thread.
package final class LeaderHost: QuorumWaiter, @unchecked Sendable {
  /// The time without a parcel after which a bulk connection is closed, or a failed one is tried again.
  private static let bulkIdleTime: Interval = .seconds(60)

  package let loop: EventLoop
  /// The calls of this loop; the cluster's own calls go beside them.
  let calls: ClusterCalls
  /// The calls with parcels. Their connections are separate, so that no heartbeat or small write waits behind their bytes.
  let bulkCalls: ClusterCalls
  package let isAwaited: Guarded<Bool>
  /// The most followers that a slot of this node has had in this run.
  let mostFollowers = Guarded(0)
  package let facts = Guarded(ReplicationFacts())
  /// The last sample, for `posthouse check`.
  package let report = Guarded(AdminReplicationReport())

  private unowned let cluster: ClusterHost
  private unowned let node: NodeContext
  private unowned let plane: DataPlaneHost
  private let news: NewsBoard
  private let reader: ReplicaReader
  private var feed: CommitFeed!
  /// The plan that the engine has yet to get. It is taken before any write, as writes that follow a map may delete what has left.
  private let nextPlan = Lock<ReplicaLeader.Plan?>(nil)
  /// Whether this run has held a slot: its writes then wait for watermarks, whatever the number of replicas.
  private let hasHeld = Guarded(false)
  private let isStopped = Lock(false)
  /// The tenant of the channel that each slot has loaded last.
  private let tenants = Lock(SlotTable<TenantID>())
  private let lastToken = Lock<UInt64>(0)

  // On `loop`.
  private var leader: ReplicaLeader
  private var turnEnd: TurnEnd!
  private var waiters: [UInt64: (timer: TimerID, done: @Sendable (Fault?) -> Void)] = [:]
  private var lastWaiter: UInt64 = 0
  private var valuesAhead: [UInt64: @Sendable (UInt64) -> Void] = [:]
  /// The pace that the shards have.
  private var pace = LinkPace()
  private var bulkUsedAt: [NodeID: Instant] = [:]
  /// The followers whose parcels share the ordered stream's connection, which may work while no new one can be opened.
  private var failedBulk: Set<NodeID> = []
  private var seals: [UInt16: @Sendable () -> Void] = [:]
  private var wakeAt = Instant.distantFuture
  private var meter = ReplicationMeter()
  private let requestTimes: LatencyHistogram
  private var bytesSent = 0
  private var isOver = false

  /// `mayHold`: the first map may give this node slots that commit nothing yet.
  init(cluster: ClusterHost, loop: EventLoop, mayHold: Bool) {
    self.cluster = cluster
    node = cluster.node
    plane = cluster.plane
    news = cluster.news
    requestTimes = LatencyHistogram(
      "posthouse_replication_seconds",
      "Time from sending changes to a follower until it confirms them", in: cluster.node.metrics)
    self.loop = loop
    calls = ClusterCalls(
      own: cluster.own, tls: cluster.tls, loop: loop, serverName: ClusterCalls.replicationName)
    bulkCalls = ClusterCalls(
      own: cluster.own, tls: cluster.tls, loop: loop, serverName: ClusterCalls.replicationName)
    reader = ReplicaReader(node: cluster.node, loop: loop, calls: cluster.calls)
    isAwaited = Guarded(cluster.settings.waitsForQuorum || mayHold)
    // The largest write must fit, or it would restart each follower's replicas.
    func fit(_ bytes: Int) -> Int {
      max(cluster.node.settings.fitToMemory(bytes, parts: 16), Limits.writeSetBytes)
    }
    leader = ReplicaLeader(
      run: Random.uint64() | 1, incarnation: cluster.incarnation,
      waitsForQuorum: cluster.settings.waitsForQuorum,
      sender: ReplicaSender(waitingBytes: fit(Limits.replicationWaitingBytes)))
    turnEnd = TurnEnd(on: loop) { [unowned self] in advance() }
    feed = CommitFeed(mostBytes: fit(Limits.replicationFeedBytes)) { [unowned self] in
      loop.post { [self] in turnEnd.request() }
    }
    calls.onProgress = { [unowned self] follower in
      leader.receiveProgress(from: follower, at: now)
      turnEnd.request()
    }
    node.store.observe { [feed] entry in feed!.receive(entry) }
    loop.post { [self] in tick() }
  }

  private var now: Instant { loop.now.monotonic }

  /// Whether an acknowledgement requires a follower.
  var needsQuorum: Bool { cluster.settings.waitsForQuorum && mostFollowers.value > 1 }

  /// Takes a plan, before anything is written that follows from its map. Once a slot has needed a quorum, writes wait for good: a
  /// failover may take just that slot, and its last writes must not be acknowledged.
  func receive(_ plan: ReplicaLeader.Plan) {
    if let most = plan.followerCounts.values.max() {
      mostFollowers.change { $0 = max($0, most) }
      if !plan.held.isEmpty { hasHeld.value = true }
      isAwaited.value = needsQuorum || hasHeld.value
    }
    let mayFailOver = cluster.settings.failoverAfter.nanoseconds > 0
    node.store.observeBeforeSync(plan.sendsBeforeSync(mayFailOver: mayFailOver))
    node.toleratesUnsyncedWrites.value = plan.toleratesUnsyncedWrites(mayFailOver: mayFailOver)
    feed.setUrgent(isAwaited.value || !plan.slots.isEmpty)
    nextPlan.withLock { $0 = plan }
    update { _ in }
  }

  /// Runs `work` on the engine, which then has all writes so far.
  func update(_ work: @escaping @Sendable (inout ReplicaLeader) -> Void) {
    loop.post { [self] in
      drain()
      work(&leader)
      turnEnd.request()
    }
  }

  package func confirm(
    _ slots: [UInt16], at position: UInt64, _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    update { [self] leader in
      lastWaiter += 1
      let waiter = lastWaiter
      let timer = loop.schedule(after: .seconds(Int64(Limits.publishHoldSeconds))) { [self] in
        self.leader.cancel(waiter: waiter)
        waiters.removeValue(forKey: waiter)?.done(NodeEngine.noQuorum)
      }
      waiters[waiter] = (timer, done)
      leader.confirm(slots, at: position, waiter: waiter)
    }
  }

  package func noteTenant(_ tenant: TenantID, of slot: UInt16) {
    tenants.withLock { $0[slot] = tenant }
  }

  package func sendAhead(
    _ data: [UInt8], to slot: UInt16, tenant: TenantID, client: UInt64,
    _ done: @escaping @Sendable (UInt64) -> Void
  ) -> UInt64 {
    let token: UInt64 = lastToken.withLock {
      $0 += 1
      return $0
    }
    update { [self] leader in
      valuesAhead[token] = done
      leader.sendAhead(
        ValueAhead(token: token, data: data, slot: slot, tenant: tenant, client: client))
    }
    return token
  }

  package func recall(_ token: UInt64) { update { $0.recall(token) } }

  /// Seals the target's replica, and calls `done` once the target has every change on its disk.
  func seal(_ slot: UInt16, on target: NodeID, _ done: @escaping @Sendable () -> Void) {
    update { [self] leader in
      seals[slot] = done
      leader.seal(slot, on: target)
    }
  }

  /// Whether the followers that answer have everything that was written here. Not from the loop.
  package var isCaughtUp: Bool {
    loop.call { [self] in
      drain()
      return leader.followers.allSatisfy { !$0.health.problem.isEmpty || $0.isCaughtUp }
    } ?? true
  }

  /// Before the store closes. Not from the loop.
  package func stop() {
    if isStopped.withLock({ exchange(&$0, with: true) }) { return }
    node.store.observe(nil)
    _ = loop.call { [self] in
      // Shards that are still running get the last watermarks.
      advance()
      isOver = true
      calls.stop()
      bulkCalls.stop()
    }
    if node.loops.contains(where: { $0 === loop }) { return }
    loop.stop()
    loop.join()
  }

  // MARK: on the loop

  /// Hands the engine the newest plan, and all writes so far.
  private func drain() {
    loop.assertCurrent()
    let batch = feed.next()
    if let plan = nextPlan.withLock({ $0.take() }) { leader.receive(plan) }
    if let end = batch.droppedThrough { leader.receiveGap(through: end) }
    for entry in batch.entries {
      leader.receivePosition(entry.position)
      leader.beginWrite(bytes: entry.sets.reduce(0) { $0 + $1.bytes.count })
      for (set, isSynced) in zip(entry.sets, entry.requiresSync) { pass(set, isSynced: isSynced) }
      leader.endWrite { slot in tenants.withLock { $0[slot] } }
    }
  }

  private func pass(_ set: WriteSet, isSynced: Bool) {
    var last = (slot: UInt16.max, isAwaited: false)
    let now = now
    unsafe set.forEachOperation { _, table, key, _, whole in
      guard let slot = unsafe SlotRows.slot(of: table, key) else { return }
      // Changes of accounts wait by `confirm`. Nobody waits for a new base, which would put idle slots before those in use.
      let isBase = unsafe key.first == StateKind.base && table == .state
      let isAwaited = table != .tokens && !isBase
      if (slot, isAwaited) != last {
        last = (slot, isAwaited)
        leader.beginChanges(of: slot, isAwaited: last.isAwaited, at: now)
      }
      unsafe leader.receiveChange(of: slot, whole, isSynced: isSynced)
    }
  }

  /// Lets the engine decide once for all inputs of a turn.
  private func advance() {
    if isOver { return }
    drain()
    leader.advance(at: now)
    for effect in exchange(&leader.effects, with: []) { carry(effect) }
    reportPace()
    let due = leader.wake
    guard due < wakeAt else { return }
    wakeAt = due
    loop.schedule(after: due - now) { [self] in
      guard wakeAt == due else { return }
      wakeAt = .distantFuture
      turnEnd.request()
    }
  }

  private func reportPace() {
    var next = LinkPace()
    if let window = leader.window, isAwaited.value {
      // The window changes with each answer, so it is rounded down to its three highest bits.
      let shift = max(Int.bitWidth - window.leadingZeroBitCount - 3, 0)
      next = LinkPace(
        window: (window >> shift) << shift, leastBytes: Limits.aheadLeastBytes,
        lagging: leader.laggingSlots(at: now))
    }
    if exchange(&pace, with: next) == next { return }
    plane.eachShard { [next] in $0.engine.linkPace = next }
  }

  private func carry(_ effect: ReplicaLeader.Effect) {
    switch effect {
    case .send(let request, let call):
      if node.clock.isTrusted { send(request, call) } else { sendAfterClocks(request, call) }
    case .sendParcels(let batch, let number, let follower):
      send(batch, number: number, to: follower)
    case .sentAhead(let token): valuesAhead.removeValue(forKey: token)?(token)
    // Even if no write waits now: the next plan may make one wait whose watermark has come before its own sync.
    case .committed(let watermarks): report(watermarks)
    case .read(let read, let follower):
      reader.read(read, for: follower, hasQuorum: needsQuorum) { [self] result in
        // The rows that were read may be newer than the changes handed in so far.
        drain()
        leader.receiveRead(result, ticket: read.ticket, for: follower, at: now)
        turnEnd.request()
      }
    case .confirmed(let id, let isCommitted):
      guard let waiter = waiters.removeValue(forKey: id) else { return }
      loop.cancel(waiter.timer)
      waiter.done(isCommitted ? nil : NodeEngine.ownerChanged)
    case .sealed(let slot): seals.removeValue(forKey: slot)?()
    case .refused(let follower, let why):
      node.log.warn("a follower refuses replication", ["node": .of(follower), "why": .of(why)])
    }
  }

  /// A quorum lets stored jobs and messages expire. So a node that has started alone first reads a follower's clock.
  private func sendAfterClocks(_ request: ReplicaRequest, _ call: ReplicaLeader.CallID) {
    cluster.clocks.compare(with: call.follower) { [self] fault in
      loop.post { [self] in
        if isOver { return }
        guard let fault else { return send(request, call) }
        leader.receiveFault(Fault(.unreachable, fault.detail), of: call, at: now)
        turnEnd.request()
      }
    }
  }

  private func send(_ request: ReplicaRequest, _ call: ReplicaLeader.CallID) {
    var message = ClusterCopyRequest(request)
    message.ownerSyncs = node.settings.durability.survivesPowerCut
    let frame: Bytes = message.framed()
    // A request without steps is a heartbeat.
    let sent = request.steps.isEmpty ? nil : now
    calls.ask(
      call.follower, BinaryCall(ClusterService.copy), frame: frame,
      timeout: .milliseconds(Limits.replicationCallMilliseconds)
    ) { [self, count = frame.count - GrpcFrame.prefixBytes] result in
      do throws(Fault) {
        let bytes = try result.get()
        guard let answer = try? ClusterCopyResponse(decoding: bytes) else {
          throw Fault(.conflict, "a follower's answer cannot be read")
        }
        leader.receiveAnswer(try ReplicaAnswer(answer), to: call, at: now)
        news.receiveAnswer(from: call.follower, run: answer.run, counters: answer.changes)
        bytesSent += count
        if let sent { requestTimes.observe(nanoseconds: (now - sent).nanoseconds) }
      } catch {
        news.receiveFailure(of: call.follower)
        leader.receiveFault(error, of: call, at: now)
      }
      turnEnd.request()
    }
  }

  private func send(_ batch: ParcelBatch, number: UInt64, to follower: NodeID) {
    let frame: Bytes = ClusterCopyRequest(batch).framed()
    let isApart: Bool = !failedBulk.contains(follower)
    if isApart { bulkUsedAt[follower] = now }
    (isApart ? bulkCalls : calls).ask(
      follower, BinaryCall(ClusterService.copy), frame: frame,
      timeout: .milliseconds(Limits.replicationCallMilliseconds)
    ) { [self, count = frame.count - GrpcFrame.prefixBytes] result in
      if result.fault == nil { bytesSent += count }
      if let fault = result.fault, isApart, failedBulk.insert(follower).inserted {
        bulkUsedAt[follower] = now
        node.log.info(
          "bulk connection to a follower failed", ["peer": .of(follower), "why": .of(fault)])
      }
      leader.receiveParcels(number, of: follower, isTaken: result.fault == nil, at: now)
      turnEnd.request()
    }
  }

  /// Gives each shard the watermarks of its slots, in one hand-off.
  private func report(_ watermarks: [SlotWatermark]) {
    let count = node.shardCount
    for shard in plane.shards
    where watermarks.contains(where: { Int($0.slot) % count == shard.index }) {
      let release: @Sendable () -> Void = {
        for mark in watermarks where Int(mark.slot) % count == shard.index {
          shard.engine.receiveWatermark(mark.position, of: mark.slot, at: shard.loop.now)
        }
        shard.runEffects()
      }
      if shard.loop === loop { release() } else { shard.loop.post(release) }
    }
  }

  /// Renews the in-sync marks, and refreshes the figures.
  private func tick() {
    if isOver { return }
    leader.isDiskHung = node.readiness.isDiskHung
    drain()
    for id in bulkUsedAt.keys.sorted() where now - bulkUsedAt[id]! > Self.bulkIdleTime {
      bulkUsedAt[id] = nil
      failedBulk.remove(id)
      bulkCalls.disconnect(id)
    }
    let advancing: [UInt16] = leader.takeAdvancingSlots(at: now)
    if !advancing.isEmpty {
      plane.eachShard { $0.engine.receiveQuorumProgress(in: advancing, at: $0.loop.now) }
    }
    let cutOff = leader.receiveTick()
    // Another node may serve these slots, and their readers here would wait for ever.
    if !cutOff.isEmpty, needsQuorum, cluster.settings.failoverAfter.nanoseconds > 0 {
      plane.eachShard { shard in
        shard.engine.endReaders(of: cutOff, sparing: SlimHub.session)
        shard.runEffects()
      }
    }
    turnEnd.request()
    report.value = meter.measure(
      leader, needsQuorum: needsQuorum, names: cluster.map.value, at: now)
    facts.value = ReplicationMeter.facts(of: leader, bytesSent: bytesSent, at: now)
    loop.schedule(after: .milliseconds(Limits.replicationTickMilliseconds)) { [self] in tick() }
  }
}
