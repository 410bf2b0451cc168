import Base
import Calls
import ChannelMessages
import Queue
import Testing

@Suite("The default lease") struct DefaultLeaseTests {
  /// A real worker that asks for 10 s, and runs one job of a real queue.
  private struct Pair {
    var rig = Rig(slots: 0)
    var worker: WorkerEngine
    var isCut = false
    private(set) var isLost = false

    init(isLeaseDefault: Bool = true, clusterLease: UInt32 = 20_000) {
      worker = WorkerEngine(
        QueueName("acme/echo")!, id: 3, leaseMilliseconds: 10_000, isLeaseDefault: isLeaseDefault,
        slots: 2)
      rig.engine.defaultLeaseMilliseconds = clusterLease
      connect()
      rig.submit(1) { $0.keyed = true }
      carry()
    }

    mutating func connect() {
      isCut = false
      rig.sent[3] = nil
      worker.receiveClosed()
      worker.receiveOpened(at: rig.now.monotonic)
      carry()
      rig.configure(callers: [], by: 3)
    }

    mutating func pass(milliseconds: Int) {
      for _ in 0..<milliseconds / 100 {
        rig.pass(milliseconds: 100)
        worker.receiveTick(at: rig.now.monotonic)
        carry()
      }
    }

    /// Cuts the worker off, and returns the whole seconds until its handler stops and until the queue takes the job back.
    mutating func secondsUntilLoss() -> [Int] {
      isCut = true
      var running = 0
      var leased = 0
      for _ in 0..<25 {
        pass(milliseconds: 1_000)
        if !isLost { running += 1 }
        if rig.status(1).stage == .running { leased += 1 }
      }
      return [running, leased]
    }

    private mutating func carry() {
      worker.flush(at: rig.now.monotonic)
      for request in exchange(&worker.channel.outbox, with: []) where !isCut {
        if request.kind == .open { rig.attach(3, "acme", request) } else { rig.send(3, request) }
      }
      for response in rig.sent.removeValue(forKey: 3) ?? [] where !isCut {
        worker.receive(response, at: rig.now.monotonic)
      }
      for case .lost in exchange(&worker.events, with: []) { isLost = true }
    }
  }

  @Test(
    "Only a default lease grows to the cluster's",
    arguments: [
      (true, 20_000, [18, 20]), (false, 20_000, [9, 10]), (true, 0, [9, 10]),
      (true, 5_000, [9, 10]),
    ])
  func length(isDefault: Bool, cluster: Int, seconds: [Int]) {
    var pair = Pair(isLeaseDefault: isDefault, clusterLease: UInt32(cluster))
    #expect(pair.secondsUntilLoss() == seconds)
  }

  @Test(
    "A job survives a failover of 15 s that begins just before a renewal", arguments: [false, true])
  func failover(endsMeanwhile: Bool) throws {
    var pair = Pair()
    let tag = try #require(pair.rig.leases.first).response.tag
    pair.pass(milliseconds: 3_700)
    pair.isCut = true
    if endsMeanwhile { pair.worker.add([1], isLast: true, to: tag) }
    pair.pass(milliseconds: 15_000)
    try pair.rig.failOver()
    pair.connect()
    pair.pass(milliseconds: 30_000)
    #expect(!pair.isLost)
    #expect(pair.rig.attempts == [1])
    #expect(pair.rig.status(1).stage == (endsMeanwhile ? .succeeded : .running))
  }

  @Test(
    "A lease keeps its length at an owner with another default", arguments: [0, 30_000] as [UInt32])
  func otherOwner(other: UInt32) throws {
    var pair = Pair()
    try pair.rig.failOver()
    pair.rig.engine.defaultLeaseMilliseconds = other
    pair.connect()
    #expect(pair.secondsUntilLoss() == [18, 20])
  }

  @Test("A longer lease does not lengthen the worker's earlier ones")
  func earlierLeases() {
    var pair = Pair(clusterLease: 0)
    pair.rig.engine.defaultLeaseMilliseconds = 30_000
    pair.rig.submit(2)
    // The worker has just renewed both.
    pair.pass(milliseconds: 1_900)
    #expect(pair.rig.leases.map(\.response.leaseMs) == [0, 30_000])
    #expect(pair.secondsUntilLoss() == [9, 10])
  }

  @Test("A lane keeps the worker's own lease")
  func lane() {
    var rig = Rig.lane()
    rig.engine.defaultLeaseMilliseconds = 20_000
    rig.attach(
      2, "acme",
      QueueRequest(
        kind: .open, milliseconds: 10_000, worker: 2, stamp: rig.stamp, slots: 1, revision: 3,
        defaultLease: true))
    rig.configure(callers: [])
    rig.call(1)
    #expect(rig.leases.map(\.response.leaseMs) == [0])
    #expect(rig.fence?.leaseMs == 10_000)
  }

  @Test(
    "A relay cannot exceed a chosen lease, or the longest one",
    arguments: [(false, 10), (true, 600)])
  func bounds(isDefault: Bool, seconds: Int) {
    let now = Instant.zero + .seconds(1)
    var worker = WorkerEngine(
      QueueName("acme/echo")!, id: 3, leaseMilliseconds: 10_000, isLeaseDefault: isDefault, slots: 1
    )
    worker.receiveOpened(at: now)
    let grant = QueueResponse(
      kind: .lease, tag: 1, piece: QueuePiece(last: true), stamp: UInt64(now.nanoseconds),
      milliseconds: 3_600_000, leaseMs: .max)
    worker.receive(grant, at: now)
    #expect(!worker.hasExpiredHandler(at: now + .seconds(Int64(seconds * 9 / 10))))
    #expect(worker.hasExpiredHandler(at: now + .seconds(Int64(seconds))))
  }
}
