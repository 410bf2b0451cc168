import DataPlane
import Engine
import NodeCore
import Queue

/// The queues that one shard has in memory, their clients, and their ticks.
final class LoadedQueues {
  /// Beyond one queue for so many bytes of the node's memory limit, or beyond so many, unvisited queues are unloaded at once.
  private static let limitBytesOfQueue: Int = 512 << 10
  private static let crowd: Int = 1_024

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  /// By the index of their sessions, which also identifies them in the schedule; place 0 is `SlimHub`'s.
  @LoopBound private var places: [HostedQueue?]
  private var freePlaces: [Int] = []
  private var generation: UInt32 = 0
  /// No set is empty.
  private var bySlot: [UInt16: Set<Int>] = [:]
  @LoopBound private var byClient: [UInt64: HostedQueue]
  private var schedule = QueueSchedule(at: Now(monotonic: .zero, wall: .zero))
  private lazy var alarm = LoopAlarm(on: shard.loop) { [unowned self] in tick() }

  init(on shard: Shard) {
    self.shard = shard
    _places = LoopBound([nil], on: shard.loop)
    _byClient = LoopBound([:], on: shard.loop)
  }

  var count: Int { places.count - 1 - freePlaces.count }
  var all: [HostedQueue] { places.compactMap { $0 } }
  var isCrowded: Bool {
    count
      > min(
        shard.node.memory.limitBytes / Self.limitBytesOfQueue / shard.node.shardCount, Self.crowd)
  }

  subscript(session: SessionID) -> HostedQueue? {
    places[session.index].flatMap { $0.log.session == session ? $0 : nil }
  }

  func queues(in slot: UInt16) -> [HostedQueue] {
    (bySlot[slot] ?? []).sorted().compactMap { places[$0] }
  }

  func add(_ make: (SessionID) -> HostedQueue) -> HostedQueue {
    let place: Int = freePlaces.popLast() ?? places.count
    if place == places.count { places.append(nil) }
    generation = (generation + 1) & 0xff_ffff
    let queue: HostedQueue = make(
      SessionID(loop: SessionID.queueLoop, generation: generation, index: place))
    places[place] = queue
    bySlot[queue.record.slot, default: []].insert(place)
    return queue
  }

  func remove(_ queue: HostedQueue) {
    places[queue.place] = nil
    freePlaces.append(queue.place)
    schedule.remove(queue.place)
    let slot: UInt16 = queue.record.slot
    bySlot[slot]?.remove(queue.place)
    if bySlot[slot]?.isEmpty == true { bySlot[slot] = nil }
  }

  // MARK: clients

  func queue(of client: UInt64) -> HostedQueue? { byClient[client] }
  func heartbeat(of client: UInt64) -> SessionHeartbeat? { schedule.heartbeat(of: client) }

  /// `session` 0: the client needs no heartbeats.
  func attach(_ client: UInt64, of tenant: TenantID, session: UInt64, to queue: HostedQueue) {
    byClient[client] = queue
    queue.clients[client] = tenant
    schedule.attach(client, session: session)
  }

  @discardableResult
  func detach(_ client: UInt64) -> HostedQueue? {
    schedule.detach(client)
    let queue: HostedQueue? = byClient.removeValue(forKey: client)
    queue?.clients[client] = nil
    return queue
  }

  func end(_ client: UInt64, _ fault: Fault) {
    detach(client)
    shard.queueStreams.send(.end(client, fault), to: QueueStreams.loop(of: client))
  }

  /// The same for a stream whose `attach` may not have returned yet.
  func refuse(_ client: UInt64, _ fault: Fault) {
    detach(client)
    shard.loop.post { [shard] in
      shard.queueStreams.send(.end(client, fault), to: QueueStreams.loop(of: client))
    }
  }

  func receiveHeartbeat(session: UInt64, stamp: UInt64) {
    if schedule.receiveHeartbeat(session: session, stamp: stamp, at: shard.loop.now.monotonic) {
      planTick()
    }
  }

  // MARK: ticks

  func wake(_ queue: HostedQueue) {
    schedule.wake(queue.place)
    planTick()
  }

  func put(_ queue: HostedQueue, to sleep: QueueSleep) { schedule.put(queue.place, to: sleep) }

  func planTick() {
    alarm.set(by: shard.loop.now.monotonic + .milliseconds(Limits.queueTickMilliseconds))
  }

  private func tick() {
    for place in schedule.tick(at: shard.loop.now) { places[place]?.planTick() }
    alarm.set(by: schedule.nextTick())
  }
}
