import BaseCrypto
import ChannelMessages
import DataPlane
import Digest
import Engine
import Grpc
import NodeCore
import Queue

/// Runs one `QueueEngine` on its log, a channel of this shard. Any failure discards both: the clients attach again, and a new
/// engine reads the log.
final class HostedQueue: @unchecked Sendable {
  private enum Phase {
    /// The channel is being loaded, or has writes of an earlier engine under way.
    case waiting(until: Instant)
    case reading
    case serving
    case dropped
  }
  /// Entries that one turn of the loop replays.
  private static let replayBatch = 4_096

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private unowned let host: QueueHost
  let channel: ChannelRef
  /// Its session at the shard's engine. The subscription keeps the channel in memory, and tells of its end.
  let session: SessionID
  var engine: QueueEngine {
    unsafeAddress { unsafe UnsafePointer(boundEngine.address) }
    unsafeMutableAddress { unsafe boundEngine.address }
  }
  private let boundEngine: LoopBound<QueueEngine>
  private let responses: ResponseSender
  var clients: Set<UInt64> = []
  /// `QueueHost` will call `advance` at the end of the turn.
  var isMarked = false
  /// The calls of its history in the host's sum.
  var countedCalls: Int = 0
  /// The effects of its load, with the first report, have been carried out.
  var isLoaded = false
  /// The catalogue's last news from this engine is `listed`.
  private(set) var isListed = false
  private var phase: Phase
  /// Empty but in the phase `reading`.
  private var loader = LogLoader(0..<0)
  private var indexer = LogIndexer()
  /// Mail that waits for `serving`, and its bytes.
  private var early: [QueueMail] = []
  private var earlyBytes = 0
  /// The engine's totals at the last `takeGrowth`.
  private var takenTotals = QueueFacts.Totals()
  /// The first of the latest ticks at which the engine was idle.
  private var idleSince: Instant?
  /// Operators' changes that are not durable yet.
  private var changes: [UInt64: (Result<Int, Fault>) -> Void] = [:]
  private var lastChange: UInt64 = 0
  private let isLane: Bool
  /// A lane's stream to its main queue, while the engine wants one.
  private var follower: LaneFollower?
  /// Set while the ring does not allow this lane.
  private var drain: LaneDrain?
  private var now: Now { shard.loop.now }

  init(
    _ name: QueueName, _ channel: ChannelRef, session: SessionID, on shard: Shard,
    of host: QueueHost
  ) {
    self.shard = shard
    self.host = host
    self.channel = channel
    self.session = session
    isLane = name.lane != nil
    responses = ResponseSender(on: shard)
    boundEngine = LoopBound(
      QueueEngine(name, firstLease: Random.uint64(), at: shard.loop.now), on: shard.loop)
    phase = .waiting(until: shard.loop.now.monotonic + .seconds(Int64(Limits.publishHoldSeconds)))
  }

  var isServing: Bool { if case .serving = phase { true } else { false } }
  private var isDropped: Bool { if case .dropped = phase { true } else { false } }
  var exists: Bool { engine.exists }

  /// Returns the events since the last call.
  func takeGrowth() -> QueueFacts.Totals {
    let totals = engine.totals
    return totals - exchange(&takenTotals, with: totals)
  }

  // MARK: loading

  func begin() {
    shard.engine.receiveSubscribe(
      session, kind: .router, principal: .anyone, channel: channel, start: .live, at: now)
    shard.runEffects()
  }

  private func readIfQuiescent() {
    guard case .waiting = phase, let sequences = shard.engine.holdLog(channel.id) else { return }
    phase = .reading
    loader = LogLoader(sequences)
    load(before: sequences.upperBound)
  }

  /// Takes the next step of the load: a read, or a batch of the replay.
  private func load(before end: UInt64) {
    guard loader.unread.isEmpty else {
      return read(.end(of: loader.unread)) { [self] entries in
        loader.receive(entries)
        load(before: end)
      }
    }
    for _ in 0..<Self.replayBatch {
      guard let entry = loader.nextEntry() else {
        loader = LogLoader(0..<0)
        indexer.resume(at: end)
        return serve(from: end)
      }
      indexer.replay(entry)
      do throws(Fault) { try engine.replay(entry.summary, sequence: entry.sequence, at: now) } catch
      {
        return failReading(error)
      }
    }
    shard.loop.post { [self] in if !isDropped { load(before: end) } }
  }

  private func serve(from sequence: UInt64) {
    phase = .serving
    engine.begin(at: now, nextSequence: sequence)
    if isLane { followRing() }
    for mail in exchange(&early, with: []) { receive(mail) }
    host.mark(self)
  }

  private func read(
    _ part: LogReader.Part, _ then: @escaping @Sendable (LogReader.Entries) throws(Fault) -> Void
  ) {
    shard.node.readRepairing { [channel] (store) throws(Fault) in
      try LogReader(channel: channel).read(part, in: store)
    } then: { [self, loop = shard.loop] _, entries in
      loop.post { [self] in
        if isDropped { return }
        do throws(Fault) { try then(entries.get()) } catch { failReading(error) }
      }
    }
  }

  private func failReading(_ fault: Fault) {
    shard.node.log.error(
      "queue's log cannot be read", ["queue": .of(engine.name.description), "why": .of(fault)])
    host.drop(self, fault)
  }

  // MARK: inputs

  func receive(_ mail: QueueMail) {
    guard isServing else {
      if case .request(_, let request) = mail {
        earlyBytes +=
          Limits.queuePieceCost + (request.piece?.data.count ?? 0) + request.listing.count
      }
      early.append(mail)
      if earlyBytes > Limits.queueLoadingBytes {
        host.drop(self, Fault(.unavailable, "the queue is being loaded"))
      }
      return
    }
    if !isMarked { updateSpace() }
    switch mail {
    case .attach(let id, _, let client, let open):
      guard drain == nil || engine.facts(at: now).hasCallsOfClients else {
        // The stream must not hear of its end before `attach` has returned.
        return shard.loop.post { [host, name = engine.name] in host.end(id, .noLane(name)) }
      }
      engine.attach(id, client, open, heartbeat: host.heartbeat(of: id), at: now)
    case .request(let id, let request): engine.receive(request, from: id, at: now)
    case .detach(let id): engine.detach(id, at: now)
    case .response, .end, .heartbeat: invariantFailure("a queue gets mail that is not for it")
    }
    host.mark(self)
  }

  private func updateSpace() {
    engine.isFull = inPlace(&shard.engine) { $0.isFull(channel) }
    engine.diskSpace = DiskSpace(of: shard)
  }

  func receive(_ event: SessionEvent<ChannelRef>) {
    switch event {
    case .answer(_, _, _, .accepted(let sequence, _)):
      engine.receiveCommit(sequence: sequence)
      host.mark(self)
    case .answer(_, _, _, .refused(let fault, _)), .subscribed(_, _, _, let fault?),
      .end(let fault):
      host.drop(self, fault)
    case .subscribed: readIfQuiescent()
    default: break
    }
  }

  func change(
    _ change: QueueEngine.Change, _ done: @escaping (Result<Int, Fault>) -> Void
  ) {
    if case .retry(let selection) = change, drain != nil, engine.count(selection) > 0 {
      return done(.failure(Fault(.conflict, "lane \(engine.name) is closed, and has no workers")))
    }
    lastChange += 1
    changes[lastChange] = done
    engine.change(change, token: lastChange, at: now)
    host.mark(self)
  }

  func tick() {
    if case .waiting(let end) = phase {
      return now.monotonic < end ? readIfQuiescent() : host.drop(self, NodeEngine.noQuorum)
    }
    guard isServing else { return }
    updateSpace()
    let oldest: UInt64? = inPlace(&shard.engine) { $0.channelState(channel.id)?.oldest }
    if let oldest { indexer.forget(before: oldest) }
    engine.receiveTick(at: now)
    if !shard.ended.tenants.isEmpty {
      engine.dismissTenants(where: { shard.ended.tenants.contains(TenantID(org: $0)) }, at: now)
    }
    if isLane { followRing() }
    if !isMarked { advance() }
    guard isServing else { return }
    if drain != nil { return finishDrain() }
    idleSince = inPlace(&engine) { $0.isIdle } ? idleSince ?? now.monotonic : nil
    guard let expiry, now.monotonic >= expiry else { return }
    // The catalogue may have asked whether the queue exists.
    if !exists { advance() }
    host.retireHistory(of: self)
    erase(.queueMoves)
  }

  /// When the queue is erased unless it is used.
  private var expiry: Instant? {
    guard let idleSince, exists else { return idleSince }
    return engine.idleSeconds > 0 ? idleSince + .seconds(Int64(engine.idleSeconds)) : nil
  }

  /// After `tick`; nil: the queue needs the next one.
  var sleep: QueueSleep? {
    guard isServing, !isMarked, drain == nil, var sleep = inPlace(&engine, { $0.sleep(at: now) })
    else { return nil }
    sleep.end(by: expiry)
    return sleep
  }

  private func erase(_ fault: Fault) {
    host.drop(self, fault, reloads: false)
    if engine.hasLog { host.deleteLog(of: engine.name) }
  }

  // MARK: lanes

  /// Closes a lane that the ring does not allow, which returns its waiting calls to their callers.
  private func followRing() {
    guard !shard.regions.hasLane(engine.name) else {
      // A new stream brings the main queue's word on whether the lane is open.
      if drain.take() != nil { follower.take()?.close() }
      return
    }
    drain = drain ?? LaneDrain(at: now.monotonic)
    engine.receiveMain(QueueResponse(kind: .config, lanesClosed: true), at: now)
  }

  /// Erases a lane that has drained. Dead letters keep it, unless the tenant's data must leave the region.
  private func finishDrain() {
    let name = engine.name
    let facts = engine.facts(at: now)
    let isBound = shard.regions[name.tenant]?.isBound == true
    guard
      drain?.isOver(facts, hasClients: !clients.isEmpty, isBound: isBound, at: now.monotonic)
        == true
    else { return }
    if facts.dead > 0, !isBound {
      for id in clients.sorted() {
        engine.detach(id, at: now)
        host.end(id, .noLane(name))
      }
      return
    }
    if facts.dead + facts.running > 0 {
      shard.node.log.warn(
        "erasing a lane with calls, as its tenant is bound to a region",
        [
          "lane": .of(name.description), "running": .of(facts.running),
          "dead_letters": .of(facts.dead),
        ])
    }
    erase(.noLane(name))
  }

  private func followMainQueue() {
    let state = inPlace(&engine) { $0.followState }
    if state == .none {
      follower.take()?.close()
    } else if let follower {
      follower.report(state)
    } else {
      follower = LaneFollower(of: engine.name, in: state, on: shard) { [unowned self] in
        receiveMain($0)
      }
    }
  }

  private func receiveMain(_ response: QueueResponse) {
    var response = response
    if drain != nil { response.lanesClosed = true }
    engine.receiveMain(response, at: now)
    host.mark(self)
  }

  // MARK: effects

  func advance() {
    guard isServing else { return }
    engine.advance(at: now)
    for effect in exchange(&engine.effects, with: []) where isServing { run(effect) }
    if isLane, isServing { followMainQueue() }
  }

  private func run(_ effect: QueueEffect) {
    switch effect {
    case .append(let bytes):
      let entry = Publication(
        frame: framed(indexer.append(bytes)), hasSuffix: false, type: 0,
        durability: shard.durability, token: 1)
      shard.meter(channel.tenant)
      shard.engine.receivePublish(
        session, kind: .router, principal: .anyone, channel: channel, entry, at: now)
      shard.runEffects()
    case .send(let response, let id): responses.send(response.framed(), to: id)
    case .sendSoon(let response, let id): responses.sendSoon(response.framed(), to: id)
    case .close(let id, let fault):
      responses.flush(id)
      host.end(id, fault)
    case .read(let start):
      read(.from(start)) { [self] entries throws(Fault) in
        try engine.receiveRead(entries, at: now)
        host.mark(self)
      }
    case .trim(let floor):
      shard.engine.trimLog(channel.id, before: floor, at: now)
      shard.runEffects()
    case .changed(let token, let count): changes.removeValue(forKey: token)?(.success(count))
    case .report(.listed(let entry, let schemas)):
      isListed = true
      host.report(.listed(engine.name, entry, schemas))
    case .report(.unlisted):
      isListed = false
      host.report(.gone(engine.name))
    }
  }

  /// Called by `QueueHost.drop`.
  func close(_ fault: Fault) {
    phase = .dropped
    responses.flushAll()
    follower.take()?.close()
    shard.engine.receiveClose(session, at: now)
    for token in changes.keys.sorted() { changes.removeValue(forKey: token)?(.failure(fault)) }
  }
}

/// Reads an engine where it lies. For a call through an addressor, the compiler copies the whole engine.
@inline(never)
private func inPlace<Value, Answer>(_ value: inout Value, _ read: (inout Value) -> Answer) -> Answer
{
  read(&value)
}
