import Base
import Calls
import ChannelMessages
import Queue
import Testing

/// A queue that may sleep, and a real worker in a session. Client 1 is a caller, and client 2 the worker. A step takes 100 ms.
final class IdleRig {
  var queue: Rig
  var schedule: QueueSchedule
  var worker: WorkerEngine
  /// The worker's process neither reads nor sends.
  var isFrozen = false
  /// Steps from the worker to the queue, and steps that a LEASE takes on its way back while other responses pass it.
  var upSteps = 0
  var leaseSteps = 0
  /// A sleeping queue gets its ticks anyway, which must have no effect.
  var checksSleep = false
  private(set) var requests: [QueueRequest] = []
  private(set) var started: [UInt64] = []
  private(set) var lost: [UInt64] = []
  private(set) var queueTicks = 0
  private let session: UInt64
  private var agenda: [Int: [(IdleRig) -> Void]] = [:]
  private var step = 0
  private var pingedAt = Instant.zero
  var now: Instant { queue.now.monotonic }
  var isAsleep: Bool { schedule.isAsleep(0) }
  var healthy: Int { queue.engine.facts(at: queue.now).workers }
  var listedWorkers: UInt32? {
    guard case .listed(let entry, _) = queue.reports.last else { return nil }
    return entry.regions.first?.workers ?? 0
  }

  init(
    _ name: String = "acme/echo", lease: UInt64 = 10_000, session: UInt64 = 1,
    fault: QueueFault? = nil
  ) {
    self.session = session
    queue = Rig(named: name)
    queue.engine = QueueEngine(queue.engine.name, firstLease: 0, at: queue.now, fault: fault)
    queue.engine.load(1..<1, at: queue.now)
    schedule = QueueSchedule(at: queue.now)
    worker = WorkerEngine(queue.engine.name, id: 2, leaseMilliseconds: lease, slots: 4)
    input { $0.openCaller() }
    input { $0.answerAsMain() }
    worker.receiveOpened(at: now)
    let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])
    worker.configure(QueueConfig(identity: [1], keys: [key], maxAttempts: 3, keepSeconds: 60))
    converse()
  }

  /// Gives the queue an input.
  func input(_ give: (inout Rig) -> Void) {
    schedule.wake(0)
    give(&queue)
    queue.settle()
    converse()
  }

  func finish() {
    for tag in exchange(&started, with: []) { worker.add([1], isLast: true, to: tag) }
    for tag in exchange(&lost, with: []) { worker.endHandler(tag) }
    converse()
  }

  /// Moves the clocks while neither the node nor the worker runs.
  func jump(_ time: Interval) {
    queue.now = Now(monotonic: now + time, wall: queue.now.wall + time)
  }

  func pass(_ milliseconds: Int) {
    for _ in 0..<milliseconds / 100 {
      step += 1
      jump(.milliseconds(100))
      tickQueue()
      for action in agenda.removeValue(forKey: step) ?? [] { action(self) }
      if !isFrozen { tickWorker() }
      converse()
    }
  }

  private func tickWorker() {
    if !worker.isIdle { worker.receiveTick(at: now) }
    guard now - pingedAt >= worker.renewalPause else { return }
    pingedAt = now
    after(upSteps) { [stamp = queue.stamp] in
      $0.schedule.receiveHeartbeat(session: $0.session, stamp: stamp, at: $0.now)
    }
  }

  private func tickQueue() {
    if !schedule.tick(at: queue.now).isEmpty {
      queueTicks += 1
      queue.engine.receiveTick(at: queue.now)
      queue.settle()
      if let sleep = queue.engine.sleep(at: queue.now) { schedule.put(0, to: sleep) }
    } else if checksSleep {
      queue.engine.receiveTick(at: queue.now)
      queue.engine.advance(at: queue.now)
      #expect(exchange(&queue.engine.effects, with: []).isEmpty, "at step \(step)")
    }
  }

  private func after(_ steps: Int, _ action: @escaping (IdleRig) -> Void) {
    if steps == 0 { action(self) } else { agenda[step + steps, default: []].append(action) }
  }

  private func converse() {
    if isFrozen { return }
    repeat {
      for response in queue.sent.removeValue(forKey: 2) ?? [] {
        after(response.kind == .lease ? leaseSteps : 0) { $0.worker.receive(response, at: $0.now) }
      }
      worker.flush(at: now)
      for event in exchange(&worker.events, with: []) {
        if case .lease(let grant) = event { started.append(grant.tag) }
        if case .lost(let tag, _, _) = event { lost.append(tag) }
      }
      for request in exchange(&worker.channel.outbox, with: []) {
        after(upSteps) { $0.deliver(request) }
      }
    } while queue.sent[2] != nil
  }

  private func deliver(_ request: QueueRequest) {
    requests.append(request)
    schedule.wake(0)
    guard request.kind == .open else { return queue.send(2, request) }
    schedule.attach(2, session: session)
    queue.engine.attach(
      2, QueueClient(tenant: "acme", session: session), request,
      heartbeat: schedule.heartbeat(of: 2), at: queue.now)
    queue.settle()
  }
}
