import Base
import ChannelMessages

/// The queues of one skill that a caller uses. It chooses among them, and opens and closes their streams on demand.
///
/// A call goes to its parent's queue if a skill calls itself, else to the nearest lane, else to the main queue. A lane is
/// skipped while it is silent, has refused the caller, is closed, or has no usable key. All queues share one record of the
/// newest key, so a lane that still shows a retired key gets no calls until it has caught up. If its region is cut off just
/// then, the calls of a caller that has seen the newer key wait. When an agent moves to another region, its open calls finish
/// in the old lane.
struct CallerQueues {
  var effects: [CallDispatcher.Effect] = []
  /// As in `CallDispatcher`.
  var hasBypass = false
  /// The main queue, then at most one lane for each region.
  private(set) var all: [CallerQueue]
  /// The region of the caller's lane, by the latest word of its own node.
  private var nearest: String?
  private let caller: UInt64
  private let share: UInt64
  private var lastID = 0

  init(_ skill: QueueName, id: UInt64, share: UInt64) {
    caller = id
    self.share = share
    all = [CallerQueue(0, skill, caller: id, share: share)]
  }

  var main: CallerQueue { all[0] }
  var usesLanes: Bool { nearest != nil || all.count > 1 }
  /// With lanes, a tick closes an unused stream that does not answer.
  var needsTicks: Bool {
    all.contains { $0.engine.needsTicks || $0.keyProblem != nil || usesLanes && $0.awaitsAnswer }
  }

  subscript(id: CallDispatcher.StreamID) -> CallerQueue? { all.first { $0.id == id } }

  /// `lane` nil: the main queue.
  private func find(lane: String?) -> CallerQueue? { all.first { $0.name.lane == lane } }

  // MARK: the choice

  /// Whether this is a lane that has no worker, and that those of other regions cannot reach.
  func isDeserted(_ queue: CallerQueue) -> Bool { hasBypass && queue.isLane && queue.workers == 0 }

  /// The regions of the queues that a call prefers, in order. nil stands for a parent's main queue.
  private func preferences(of call: RoutedCall) -> [String?] {
    var lanes: [String?] = []
    if case .nested(let lane) = call.scope, lane != nearest { lanes.append(lane) }
    if let nearest { lanes.append(nearest) }
    return lanes.filter { $0.map(call.mayEnter) ?? true }
  }

  /// Returns the queue that gets the call; nil: the call has to wait. Opens the streams that the call needs.
  mutating func choose(for call: RoutedCall, at now: Instant) -> CallerQueue? {
    var isInOutage = call.place != .waiting
    for lane in preferences(of: call) {
      guard let queue = find(lane: lane) ?? add(lane: lane) else { continue }
      use(queue, at: now)
      if queue.refusedAt != nil { continue }
      if queue.isSilent(at: now) {
        isInOutage = true
      } else if isDeserted(queue) {
        isInOutage = true
        // Only the answer to a renewal tells of a new worker.
        queue.isAwaited = true
      } else if queue.acceptsCalls {
        return queue
      } else if queue.config == nil {
        return nil
      }
    }
    use(main, at: now)
    let isReady = call.scope == .question ? main.config != nil : main.acceptsCalls
    // A call cannot leave the main queue, and what has silenced a lane may have cut the main queue off too.
    if isReady, !isInOutage || main.hasJustAnswered(at: now) { return main }
    main.isAwaited = true
    return nil
  }

  func obstacle(of call: RoutedCall) -> CallDispatcher.Obstacle? {
    if main.config != nil, let obstacle = main.obstacle { return obstacle }
    return preferences(of: call).compactMap { find(lane: $0)?.obstacle }.first
  }

  /// The text of the timeout of a call that has no queue.
  func reasonForWaiting(of call: RoutedCall, at now: Instant) -> String {
    if now < call.heldUntil, let region = call.formerLane {
      return "the lane of region \(region) no longer has the call, which a worker may have run"
    }
    let history = call.history(in: nil)
    switch obstacle(of: call) {
    case .unserved: return "no worker has ever served the skill" + history
    case .unusableKey(let reason): return reason + history
    case nil: break
    }
    let end = history.isEmpty ? ", and nothing was sent to it" : history
    guard let nearest else { return "the relay has not answered" + end }
    let silent = preferences(of: call).compactMap(find).first {
      $0.isLane && $0.refusedAt == nil && ($0.config == nil || $0.isSilent(at: now))
    }
    if let silent { return "\(silent) has not answered" + end }
    return "the skill's main queue has not answered this caller in region \(nearest)" + end
  }

  // MARK: streams

  mutating func use(_ queue: CallerQueue, at now: Instant) {
    if queue.use(at: now) { effects.append(.open(queue.id, queue.name)) }
  }

  /// `response`: NEAREST or CONFIG.
  mutating func learnNearest(from response: QueueResponse, of queue: CallerQueue) {
    if response.kind == .nearest {
      queue.hasNamedNearest = true
      nearest = main.name.inLane(response.lane)?.lane
    } else if !queue.isLane, queue.config == nil, !queue.hasNamedNearest {
      nearest = nil
    }
  }

  mutating func receiveRefusal(of queue: CallerQueue, at now: Instant) {
    queue.receiveRefusal(at: now)
    if !queue.isLane { return replace(queue) }
    // The lane's terms may be stale. The main queue says whether the refusal holds for the skill.
    if queue.calls.isEmpty { replace(queue) } else { use(main, at: now) }
  }

  mutating func receiveTick(at now: Instant) {
    for queue in all {
      queue.receiveTick(at: now)
      if usesLanes, !queue.needsStream(at: now) { close(queue) }
    }
    all.removeAll { [nearest] in
      $0.isLane && !$0.hasStream && $0.name.lane != nearest && !$0.isInUse(at: now)
    }
  }

  /// Gives up the caller's id in a queue for good, with all that the queue has not confirmed.
  mutating func replace(_ queue: CallerQueue) {
    guard let index = all.firstIndex(where: { $0 === queue }) else { return }
    close(queue)
    all[index] = make(queue.name, replacing: queue)
  }

  private mutating func close(_ queue: CallerQueue) {
    guard queue.hasStream else { return }
    queue.endStream()
    effects.append(.close(queue.id))
  }

  private mutating func add(lane: String?) -> CallerQueue? {
    guard all.count <= CallerLimits.lanes, let name = lane.flatMap(main.name.inLane) else {
      return nil
    }
    all.append(make(name))
    return all.last
  }

  private mutating func make(_ name: QueueName, replacing former: CallerQueue? = nil) -> CallerQueue
  {
    lastID += 1
    return CallerQueue(
      lastID, name, caller: caller.variant(lastID), share: share, replacing: former)
  }
}
