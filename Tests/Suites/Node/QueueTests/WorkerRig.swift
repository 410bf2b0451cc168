import Base
import Calls
import ChannelMessages
import Testing

/// A worker in the region `near`, and models of its queues. Times are milliseconds. All queues use the same lease tags.
final class WorkerRig {
  final class Model {
    var oneWay: Int
    var isCut = false
    /// The calls that wait, and the time that each one's handler takes.
    var backlog = 0
    var handlerTime = 10
    var isAlone = false
    var extendsLeases = true
    /// The stream is a part of a session, whose heartbeats are always fresh.
    var hasHeartbeats = false
    fileprivate(set) var served: ServedQueue?
    fileprivate(set) var requests: [QueueRequest] = []
    fileprivate(set) var renewal = QueueRequest()
    fileprivate(set) var starts: [Int] = []
    fileprivate(set) var leases: Set<UInt64> = []
    fileprivate var lastTag: UInt64 = 0
    fileprivate var isConfigured = false

    init(oneWay: Int) { self.oneWay = oneWay }
  }

  private static let step = 10
  private static let config = QueueConfig(identity: [1], maxAttempts: 5)
  let main = Model(oneWay: 170)
  let near = Model(oneWay: 0)
  let far = Model(oneWay: 100)
  var worker: WorkerQueues
  private(set) var time = 0
  private(set) var readyAt: Int?
  private(set) var losses = 0
  private let slots: Int
  private var running = 0
  private var listed: [String]
  private var agenda: [Int: [(WorkerRig) -> Void]] = [:]
  var now: Instant { .zero + .milliseconds(Int64(1_000 + time)) }

  init(slots: Int, lease: UInt64 = 10_000, hasLanes: Bool = true) {
    self.slots = slots
    listed = hasLanes ? ["far"] : []
    worker = WorkerQueues(QueueName("acme/echo")!, id: 9, leaseMilliseconds: lease, slots: slots)
    main.served = worker.main
    worker.receiveOpened(worker.main, at: now)
    if hasLanes {
      worker.receive(QueueResponse(kind: .nearest, lane: "near"), from: worker.main, at: now)
    }
  }

  static func started(slots: Int, lease: UInt64 = 10_000) -> WorkerRig {
    let rig = WorkerRig(slots: slots, lease: lease)
    rig.pass(1_000)
    return rig
  }

  func list(_ regions: [String]) {
    listed = regions
    send(QueueResponse(kind: .config, config: Self.config, revision: 2, lanes: listed), from: main)
  }

  func send(_ response: QueueResponse, from model: Model) {
    after(model.oneWay) { $0.deliver(response, from: model) }
  }

  func pass(_ milliseconds: Int) {
    for _ in 0..<milliseconds / Self.step {
      time += Self.step
      if time % 100 == 0, worker.needsTicks { after(0) { $0.worker.receiveTick(at: $0.now) } }
      for model in [main, near, far] { dispatch(model) }
      while let due = agenda.removeValue(forKey: time) {
        for action in due { action(self) }
        flush()
      }
    }
  }

  private func after(_ delay: Int, _ action: @escaping (WorkerRig) -> Void) {
    agenda[time + delay, default: []].append(action)
  }

  // MARK: the worker's host

  private func model(of queue: ServedQueue) -> Model {
    queue.name.lane.map { $0 == "near" ? near : far } ?? main
  }

  private func deliver(_ response: QueueResponse, from model: Model) {
    guard let served = model.served, !model.isCut else { return }
    worker.receive(response, from: served, at: now)
    guard response.kind == .config, model === main else { return }
    if main.isConfigured {
      worker.noteConfigured(at: now)
    } else {
      served.engine.configure(Self.config)
    }
  }

  private func flush() {
    worker.flush(at: now)
    for event in exchange(&worker.events, with: []) {
      switch event {
      case .attach(let lane):
        model(of: lane).served = lane
        worker.receiveOpened(lane, at: now)
      case .detach(let lane): model(of: lane).served = nil
      case .laneConfig(let lane, let config):
        lane.engine.join(config, at: now)
      case .ready: readyAt = time
      }
    }
    for queue in worker.all {
      let model = model(of: queue)
      for event in exchange(&queue.engine.events, with: []) {
        if case .lease(let grant) = event { startHandler(grant.tag, in: queue) }
        if case .lost = event { losses += 1 }
      }
      for request in exchange(&queue.engine.channel.outbox, with: []) where !model.isCut {
        after(model.oneWay) { $0.answer(request, at: model) }
      }
    }
  }

  private func startHandler(_ tag: UInt64, in queue: ServedQueue) {
    running += 1
    #expect(running <= slots && readyAt != nil)
    model(of: queue).starts.append(time)
    after(model(of: queue).handlerTime) { rig in
      rig.running -= 1
      queue.engine.add([], isLast: true, to: tag)
      queue.engine.endHandler(tag)
    }
  }

  // MARK: the queues

  private func answer(_ request: QueueRequest, at model: Model) {
    model.requests.append(request)
    switch request.kind {
    case .open, .renew:
      model.renewal = request
      let unrenewed = model.extendsLeases ? [] : Array(model.leases)
      let isIdle = request.idle && model.hasHeartbeats && model.leases.isEmpty
      send(
        QueueResponse(kind: .renewed, stamp: request.stamp, unrenewed: unrenewed, idle: isIdle),
        from: model)
    case .configure: model.isConfigured = true
    default:
      model.leases.remove(request.tag)
      if request.kind == .release { model.backlog += 1 }
      let kind: QueueResponseKind = request.kind == .output ? .stored : .ended
      send(QueueResponse(kind: kind, tag: request.tag, count: 1), from: model)
    }
    if request.kind == .open || request.kind == .configure && model === main {
      send(
        QueueResponse(kind: .config, config: Self.config, revision: 2, lanes: listed), from: model)
    }
    dispatch(model)
  }

  private func dispatch(_ model: Model) {
    while model.isConfigured, model.backlog > 0, model.leases.count < model.renewal.slots {
      model.backlog -= 1
      model.lastTag += 1
      model.leases.insert(model.lastTag)
      let lease = QueueResponse(
        kind: .lease, tag: model.lastTag, piece: QueuePiece(last: true),
        stamp: model.hasHeartbeats ? UInt64(now.nanoseconds) : model.renewal.stamp,
        tenant: "acme", milliseconds: 3_600_000, alone: model.isAlone)
      send(lease, from: model)
    }
  }
}

extension WorkerRig.Model {
  func submit(_ calls: Int, taking milliseconds: Int) {
    backlog += calls
    handlerTime = milliseconds
  }
}
