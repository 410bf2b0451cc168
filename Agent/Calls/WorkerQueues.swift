package import Base
package import ChannelMessages

/// One worker in all queues of its skill: decides which lanes it attaches to, and shares its slots among the queues.
///
/// The host keeps a stream for `main`, and one for each lane between `attach` and `detach`. What happens on a stream, and the
/// ticks, go to this type. All that concerns one lease goes to its queue's `engine`, as does the main queue's `configure`. After
/// `flush` the host carries out `events`, and then the events and the outbox of each engine in `all`.
///
/// A drain waits at most 1 s for an unreachable lane, or up to one lease if the worker has a result to deliver there.
package struct WorkerQueues {
  package enum Event {
    case attach(ServedQueue)
    /// No handler of the lane runs.
    case detach(ServedQueue)
    /// The host takes the lane's keys, and calls `engine.join` if it has the secret of this identity.
    case laneConfig(ServedQueue, QueueConfig)
    /// Calls can come. It is reported once, before the first lease.
    case ready
  }

  private enum Phase: Equatable {
    /// The main queue may still refuse the worker, so it joins no lane.
    case starting
    /// The main queue is silent. The worker is ready once it has joined its own lane.
    case cutOff
    case awaitingLane(until: Instant)
    case ready
  }

  package var events: [Event] = []
  package let main: ServedQueue
  /// The main queue, and then the lanes.
  package private(set) var all: [ServedQueue]
  private let leaseMilliseconds: UInt64
  private let isLeaseDefault: Bool
  private let label: WorkerLabel?
  private let address: UInt64
  private var slots: SharedSlots
  private var lastID: UInt64
  private var phase = Phase.starting
  /// The lane of the worker's own region, and those that the main queue has last listed.
  private var nearest: QueueName?
  private var listed: [QueueName] = []
  /// The present stream to the main queue has had neither NEAREST nor CONFIG.
  private var expectsNearest = false
  private var isStalled = false
  private var isDraining = false

  /// `id`: random, and not 0. The worker's ids in lanes derive from it.
  package init(
    _ skill: QueueName, id: UInt64, leaseMilliseconds: UInt64, isLeaseDefault: Bool = false,
    slots: Int, label: WorkerLabel? = nil, address: UInt64 = 0, controlSlots: Int = 0
  ) {
    invariant(skill.lane == nil, "a worker is made for the lane \(skill)")
    main = ServedQueue(
      skill, id: id, leaseMilliseconds: leaseMilliseconds, isLeaseDefault: isLeaseDefault,
      slots: slots, label: label, address: address, control: ControlSlots(count: controlSlots))
    self.address = address
    all = [main]
    lastID = id
    self.label = label
    self.leaseMilliseconds = leaseMilliseconds
    self.isLeaseDefault = isLeaseDefault
    self.slots = SharedSlots(count: slots)
  }

  /// Whether this type or one of the engines has events.
  package var hasEvents: Bool { !events.isEmpty || all.contains { !$0.engine.events.isEmpty } }

  /// After `flush`. If false, the worker is idle or disconnected in each queue, and needs no tick until the next input.
  package var needsTicks: Bool { phase != .ready || all.contains { $0.needsTicks } }

  /// The longest pause between two heartbeats of the session that keeps this worker healthy while it is idle.
  package var heartbeatPause: Interval { main.engine.renewalPause }

  package var concurrency: Int { slots.count }

  private var ownLane: ServedQueue? { all.first { $0.name == nearest } }

  /// Whether the calls of the worker's own region can come, whatever the state of the main queue.
  package func servesOwnLane(at now: Instant) -> Bool {
    guard let lane = ownLane else { return false }
    return lane.engine.hasJoined && lane.engine.silence(at: now) < WorkerLimits.cutOff
  }

  /// After `drain`: no queue is worth waiting for.
  package func isDrained(at now: Instant) -> Bool {
    all.count == 1 ? main.engine.isDrained : all.allSatisfy { $0.canLeave(at: now) }
  }

  // MARK: the program

  /// The main queue has answered `configure` with the worker's identity and a key.
  package mutating func noteConfigured(at now: Instant) {
    if phase == .starting || phase == .cutOff {
      phase = .awaitingLane(until: now + WorkerLimits.laneWait)
    }
    repeatLaneConfigs()
    advanceStart(at: now)
  }

  /// Reports the lanes' configurations again, as the host may judge them differently.
  package mutating func repeatLaneConfigs() {
    for lane in all where phase != .starting {
      if let config = lane.laneConfig { events.append(.laneConfig(lane, config)) }
    }
  }

  package mutating func setStalled(_ stalled: Bool, at now: Instant) {
    isStalled = stalled
    for queue in all { queue.engine.setStalled(stalled, at: now) }
  }

  /// Takes only the calls that are addressed to this worker from here on.
  package mutating func retire(at now: Instant) {
    for queue in all { queue.engine.retire(at: now) }
  }

  /// Changes the concurrency, within its bounds. Running calls go on.
  package mutating func resize(to count: Int) {
    slots.count = min(max(count, 1), Limits.queueSlots)
    for queue in all { queue.engine.resize(to: slots.count) }
  }

  package mutating func drain(at now: Instant) {
    isDraining = true
    for queue in all { queue.engine.drain(at: now) }
  }

  /// Pauses the skill in all its queues. It precedes the end of the handler's lease, so that the free slot gets no call.
  package mutating func throttle(for pause: Interval, at now: Instant) {
    for queue in all { queue.engine.throttle(until: now + pause, at: now) }
  }

  package mutating func releaseAll(at now: Instant) {
    for queue in all { queue.engine.releaseAll(at: now) }
  }

  // MARK: the streams

  package mutating func receiveOpened(_ queue: ServedQueue, at now: Instant) {
    if queue === main { expectsNearest = true }
    queue.laneConfig = nil
    queue.engine.receiveOpened(at: now)
  }

  /// The host opens the stream again, also after a refusal.
  package mutating func receiveClosed(_ queue: ServedQueue, isRefused: Bool = false) {
    queue.isRefused = isRefused
    queue.engine.receiveClosed()
  }

  package mutating func receive(_ response: QueueResponse, from queue: ServedQueue, at now: Instant)
  {
    queue.engine.receive(response, at: now)
    switch response.kind {
    case .nearest:
      if queue === main { expectsNearest = false }
      nearest = main.name.inLane(response.lane)
      reviewLanes(at: now)
    case .config where queue === main:
      if exchange(&expectsNearest, with: false) { nearest = nil }
      listed = response.lanes.prefix(WorkerLimits.lanes).compactMap(main.name.inLane)
      reviewLanes(at: now)
    case .config:
      let config = response.config ?? QueueConfig()
      queue.laneConfig = config
      queue.isRefused = false
      if phase != .starting { events.append(.laneConfig(queue, config)) }
    case .lease: becomeReady()
    default: break
    }
  }

  package mutating func receiveTick(at now: Instant) {
    for queue in all { queue.engine.receiveTick(at: now) }
    reviewLanes(at: now)
  }

  package mutating func flush(at now: Instant) {
    advanceStart(at: now)
    guard main.engine.offer != nil else { return main.engine.flush(at: now) }
    slots.distribute(among: all, at: now)
    if all.count == 1, main.engine.waitingCount == 0 {
      main.engine.offer = nil
      main.account = SharedSlots.Account()
    }
    for queue in all { queue.engine.flush(at: now) }
  }

  // MARK: starting

  private mutating func advanceStart(at now: Instant) {
    switch phase {
    case .ready: break
    case .starting:
      guard nearest != nil, main.engine.silence(at: now) >= WorkerLimits.cutOff else { return }
      phase = .cutOff
      repeatLaneConfigs()
    case .cutOff:
      if servesOwnLane(at: now) { becomeReady() }
    case .awaitingLane(let until):
      if let lane = ownLane, !lane.engine.hasJoined, !lane.isRefused, now < until { return }
      becomeReady()
    }
  }

  private mutating func becomeReady() {
    if exchange(&phase, with: .ready) != .ready { events.append(.ready) }
  }

  // MARK: choosing lanes

  private mutating func reviewLanes(at now: Instant) {
    if isDraining { return }
    for lane in all.dropFirst() {
      if lane.name == nearest || listed.contains(lane.name) {
        lane.unlistedSince = nil
        lane.engine.cancelDrain()
        continue
      }
      let since: Instant = lane.unlistedSince ?? now
      lane.unlistedSince = since
      if lane.isRefused || now - since >= WorkerLimits.laneGrace { leave(lane, at: now) }
    }
    if let nearest { attach(nearest, at: now) }
    for name in listed { attach(name, at: now) }
  }

  private mutating func attach(_ name: QueueName, at now: Instant) {
    guard all.count <= 2 * WorkerLimits.lanes, !all.contains(where: { $0.name == name }) else {
      return
    }
    // The low 48 bits stay the same: by them, `queue workers` recognises one worker in all of its queues.
    lastID &+= 1 << 48
    let lane = ServedQueue(
      name, id: max(lastID, 1), leaseMilliseconds: leaseMilliseconds,
      isLeaseDefault: isLeaseDefault, slots: slots.count,
      label: label, address: address, control: ControlSlots(sharing: main.engine.control))
    if main.engine.isRetiring { lane.engine.retire(at: now) }
    lane.engine.setStalled(isStalled, at: now)
    all.append(lane)
    for queue in all where queue.engine.offer == nil {
      queue.engine.offer = SharedSlots.Offer(limit: slots.count)
    }
    events.append(.attach(lane))
  }

  private mutating func leave(_ lane: ServedQueue, at now: Instant) {
    if !lane.engine.isDraining { lane.engine.drain(at: now) }
    guard lane.engine.usedSlots == 0, !lane.engine.control.hasHandlers, lane.canLeave(at: now)
    else { return }
    all.removeAll { $0 === lane }
    events.append(.detach(lane))
  }
}
