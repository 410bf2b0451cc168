import Base
import Calls
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. An agent with 5,000 idle skills has no more traffic than an agent with
/// one.
@Suite("An idle worker", .timeLimit(.minutes(1)))
struct IdleWorkerTests {
  @Test("renews once, and stays healthy", arguments: [1_000, 10_000, 600_000] as [UInt64])
  func quiet(lease: UInt64) {
    let rig = IdleRig(lease: lease)
    rig.pass(100)
    #expect(rig.worker.isIdle)
    rig.pass(60_000)
    #expect(rig.requests.map(\.kind) == [.open, .configure, .renew])
    #expect(rig.healthy == 1 && rig.listedWorkers == 1 && rig.queueTicks <= 25)
  }

  @Test("goes on renewing on a stream without heartbeats")
  func withoutSession() {
    let rig = IdleRig(session: 0)
    rig.pass(20_000)
    #expect(!rig.worker.isIdle && rig.healthy == 1)
    #expect(rig.requests.count { $0.kind == .renew } == 11)
  }

  @Test("starts a call without a round trip, and becomes idle again")
  func call() {
    let rig = IdleRig()
    rig.pass(60_000)
    rig.input { $0.submit(1) }
    #expect(rig.started.count == 1 && rig.requests.count == 3 && !rig.worker.isIdle)
    rig.finish()
    rig.pass(100)
    #expect(rig.worker.isIdle)
  }

  @Test("keeps a short lease from a far queue", arguments: 0..<2)
  func farQueue(phase: Int) {
    let rig = IdleRig(lease: 1_000)
    rig.upSteps = 4
    rig.pass(10_000 + 100 * phase)
    #expect(rig.worker.isIdle)
    rig.input { $0.submit(1) }
    rig.pass(3_000)
    #expect(rig.started.count == 1 && rig.lost.isEmpty)
  }

  @Test("loses a lease before the queue takes it back", arguments: [0, 700, 1_800])
  func cutOff(phase: Int) {
    let rig = IdleRig()
    rig.pass(30_000 + phase)
    rig.upSteps = 1_000
    rig.input { $0.submit(1) }
    for _ in 0..<120 where rig.lost.isEmpty { rig.pass(100) }
    #expect(rig.lost.count == 1 && rig.queue.status(1).stage == .running)
  }

  @Test("starts a call whose LEASE takes longer than the lease")
  func slowLease() {
    let rig = IdleRig(lease: 1_000)
    rig.pass(10_000)
    rig.leaseSteps = 50
    rig.input { $0.submit(1) }
    rig.pass(7_000)
    #expect(rig.started.count == 1 && rig.lost.isEmpty && rig.queue.leases.count == 1)
  }

  @Test("does not count a lease from an answer that has left it out", arguments: [false, true])
  func unrenewed(isLeftOut: Bool) {
    let rig = IdleRig(lease: 1_000)
    let grant = QueueResponse(
      kind: .lease, tag: 9, piece: QueuePiece(last: true), stamp: rig.queue.stamp, tenant: "acme",
      milliseconds: 60_000)
    rig.pass(2_000)
    let renewed = QueueResponse(
      kind: .renewed, count: 1, stamp: rig.queue.stamp, unrenewed: isLeftOut ? [9] : [])
    rig.input { $0.sent[2] = [renewed, grant] }
    #expect(rig.started.isEmpty == isLeftOut)
  }

  @Test("is not drained while a LEASE is on its way")
  func drain() {
    let rig = IdleRig()
    rig.pass(10_000)
    rig.leaseSteps = 10
    rig.input { $0.submit(1) }
    rig.worker.drain(at: rig.now)
    rig.pass(900)
    #expect(!rig.worker.isDrained)
    rig.pass(100)
    #expect(rig.worker.isDrained && rig.queue.status(1).stage == .waiting)
  }

  @Test("ignores the grant of idleness once a later renewal has ended it")
  func lateGrant() {
    let rig = IdleRig()
    rig.upSteps = 50
    rig.pass(100)
    let grant = QueueResponse(kind: .renewed, stamp: rig.queue.stamp, idle: true)
    rig.input { $0.submit(1) }
    rig.pass(2_000)
    rig.finish()
    rig.input { $0.sent[2] = [QueueResponse(kind: .ended, tag: $0.leases[0].response.tag)] }
    rig.pass(2_000)
    rig.worker.receive(grant, at: rig.now)
    #expect(!rig.worker.isIdle)
  }

  @Test("wakes at any response", arguments: [QueueResponseKind.unspecified, .nearest, .config])
  func waking(kind: QueueResponseKind) {
    let rig = IdleRig()
    rig.pass(10_000)
    rig.worker.receive(QueueResponse(kind: kind), at: rig.now)
    #expect(!rig.worker.isIdle)
  }

  @Test("reports a stall of its program, and the end of that stall")
  func stall() {
    let rig = IdleRig()
    for isStalled in [true, false] {
      rig.pass(10_000)
      rig.worker.setStalled(isStalled, at: rig.now)
      rig.pass(200)
      #expect(rig.listedWorkers == (isStalled ? 0 : 1))
    }
  }

  @Test(
    "gets no calls while it is frozen, and comes back with a heartbeat",
    arguments: [nil, QueueFault.heartbeatAssumed], [1_000, 10_000])
  func frozen(fault: QueueFault?, lease: Int) {
    let rig = IdleRig(lease: UInt64(lease), fault: fault)
    rig.pass(30_000)
    rig.isFrozen = true
    rig.pass(lease / 2)
    #expect((rig.healthy == 0 && rig.listedWorkers == 0) == (fault == nil))
    if fault != nil { return }
    rig.pass(20_000)
    #expect(rig.isAsleep)
    rig.isFrozen = false
    rig.pass(200)
    #expect(rig.listedWorkers == 1 && rig.requests.count == 3)
    rig.isFrozen = true
    rig.pass(lease / 2)
    rig.input { $0.submit(1) }
    #expect(rig.queue.leases.isEmpty)
    rig.isFrozen = false
    rig.pass(200)
    #expect(rig.started.count == 1)
  }

  @Test("stays listed through a stall of the node")
  func nodeStall() {
    let rig = IdleRig()
    rig.pass(10_000)
    let ticks = rig.queueTicks
    rig.jump(.seconds(60))
    rig.pass(1_000)
    #expect(rig.queueTicks == ticks && rig.queue.reports.count == 1 && rig.healthy == 1)
  }

  @Test("keeps its terms in force until it has been silent for ten seconds")
  func terms() {
    let rig = IdleRig()
    rig.worker.configure(QueueConfig(identity: [1], callers: ["old"], maxAttempts: 3))
    rig.pass(1_000)
    rig.schedule.attach(3, session: 2)
    let heartbeat = rig.schedule.heartbeat(of: 3)
    rig.input {
      let open = QueueRequest(kind: .open, milliseconds: 10_000, worker: 3, stamp: 1, slots: 1)
      $0.engine.attach(3, QueueClient(tenant: "acme"), open, heartbeat: heartbeat, at: $0.now)
      $0.configure(callers: ["new"], by: 3)
      $0.send(3, QueueRequest(kind: .renew, stamp: 2, slots: 1, idle: true))
    }
    for _ in 0..<15 {
      rig.pass(2_000)
      rig.schedule.receiveHeartbeat(session: 2, stamp: rig.queue.stamp, at: rig.now)
    }
    #expect(rig.isAsleep)
    rig.pass(9_700)
    #expect(rig.queue.engine.config.callers == ["new"])
    rig.pass(300)
    #expect(rig.queue.engine.config.callers == ["old"])
  }

  private func inThreeQueues() -> WorkerRig {
    let rig = WorkerRig(slots: 1)
    for model in [rig.main, rig.near, rig.far] { model.hasHeartbeats = true }
    rig.pass(40_000)
    #expect(!rig.worker.needsTicks)
    return rig
  }

  @Test("needs no ticks during an outage, unless it has a lease", arguments: 0...1)
  func outage(calls: Int) {
    let rig = inThreeQueues()
    rig.near.submit(calls, taking: 2_000)
    rig.pass(10)
    for queue in rig.worker.all { rig.worker.receiveClosed(queue) }
    #expect(rig.worker.needsTicks == (calls > 0))
  }

  @Test("tells its other queues when one has filled its slots")
  func sharedSlots() {
    let rig = inThreeQueues()
    rig.near.submit(1, taking: 2_000)
    rig.pass(1_000)
    #expect(rig.far.renewal.slots == 0 && rig.far.renewal.busyElsewhere == 1)
    rig.pass(5_000)
    #expect(rig.far.renewal.slots == 1 && !rig.worker.needsTicks)
  }

  @Test("leaves an unlisted lane only after the whole grace period")
  func laneGrace() {
    let rig = inThreeQueues()
    rig.list([])
    rig.pass(29_000)
    #expect(rig.worker.all.count == 3)
    rig.pass(2_000)
    #expect(rig.worker.all.count == 2 && !rig.worker.needsTicks)
  }
}
