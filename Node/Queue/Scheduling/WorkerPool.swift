import Base
import ChannelMessages

/// One process that serves the queue, over any number of streams.
final class Worker {
  let id: UInt64
  /// Its present stream.
  private(set) var client: UInt64?
  /// The region of that stream's node.
  private(set) var region = ""
  private(set) var revision: UInt32 = 0
  private(set) var leaseMilliseconds: UInt32 = 0
  private(set) var slots = 0
  /// Further slots that return once cancelled handlers have ended.
  private(set) var lingering = 0
  /// The newest time of its clock.
  private(set) var stamp: UInt64 = 0
  /// It has shown the queue's identity on its present stream.
  var isConfigured = false
  /// It is neither draining nor stalled.
  private(set) var takesCalls = true
  private(set) var isDraining = false
  /// The worker was healthy when the pool last counted.
  fileprivate var wasHealthy = false
  /// The time by which its next renewal is overdue.
  private var silentAt = Instant.zero
  /// The same in ticks, which do not pass while the node itself is stalled.
  fileprivate var ticksLeft: Int64 = 0
  /// While it has this lease, it gets no other until this time.
  private var reservation: (lease: UInt64, until: Instant)?

  fileprivate init(id: UInt64) { self.id = id }

  /// Calls with its affinity keys wait for it, also while it is between two streams.
  var keepsRoutes: Bool { takesCalls && ticksLeft > 0 }

  func isHealthy(at now: Instant) -> Bool { isConfigured && takesCalls && now < silentAt }

  func hasFreeSlot(beside leases: [UInt64: Call], at now: Instant) -> Bool {
    if let reservation, now < reservation.until, leases[reservation.lease] != nil { return false }
    return leases.count < slots
  }

  func attach(_ client: UInt64, in region: String, _ open: QueueRequest) {
    invariant(self.client == nil, "worker \(id) has two streams")
    self.client = client
    self.region = region
    revision = open.revision
    leaseMilliseconds = UInt32(open.milliseconds)
  }

  func detach() {
    client = nil
    isConfigured = false
  }

  func renew(by request: QueueRequest, at now: Instant) {
    stamp = request.stamp
    slots = min(Int(request.slots), Limits.queueSlots)
    lingering = Int(request.lingering)
    takesCalls = slots + lingering > 0
    isDraining = !takesCalls && !request.paused
    let silence = min(Int64(leaseMilliseconds) / 2, Limits.queueSilenceMilliseconds)
    silentAt = now + .milliseconds(silence)
    ticksLeft = silence / Limits.queueTickMilliseconds + 1
  }

  func reserve(for lease: UInt64, at now: Instant) {
    reservation = (lease, now + .milliseconds(Int64(leaseMilliseconds) / 2))
  }
}

/// The workers that have a stream or may come back, and whose turn it is.
struct WorkerPool {
  private var byID: [UInt64: Worker] = [:]
  private var order: [Worker] = []
  private var turn = 0

  subscript(id: UInt64) -> Worker? { byID[id] }

  var configuredCount: Int { order.count(where: \.isConfigured) }
  /// A worker is between two streams.
  var expectsWorker: Bool { order.contains { $0.client == nil && $0.keepsRoutes } }

  func healthy(at now: Instant) -> [Worker] { order.filter { $0.isHealthy(at: now) } }

  mutating func worker(_ id: UInt64) -> Worker {
    if let known = byID[id] { return known }
    let worker = Worker(id: id)
    byID[id] = worker
    order.append(worker)
    return worker
  }

  /// Gives a worker of the last owner time to attach before its affinity keys move.
  mutating func expect(_ id: UInt64, leaseMilliseconds: UInt32) {
    let time = min(Int64(leaseMilliseconds), Limits.queueSilenceMilliseconds)
    worker(id).ticksLeft = time / Limits.queueTickMilliseconds
  }

  /// Returns whether a worker has become healthy or unhealthy since the last call.
  func recount(at now: Instant) -> Bool {
    var hasChanged = false
    for worker in order where worker.wasHealthy != worker.isHealthy(at: now) {
      worker.wasHealthy.toggle()
      hasChanged = true
    }
    return hasChanged
  }

  mutating func tick() {
    for worker in order {
      worker.ticksLeft -= 1
      if worker.client == nil, worker.ticksLeft <= 0 { byID[worker.id] = nil }
    }
    if order.count > byID.count { order.removeAll { byID[$0.id] == nil } }
  }

  /// The next worker in turn that fits. The worker `avoided` is the last choice.
  func choose(avoiding avoided: UInt64, where fits: (Worker) -> Bool) -> Worker? {
    var lastChoice: Worker?
    for step in order.indices {
      let worker = order[(turn + step) % order.count]
      guard fits(worker) else { continue }
      if worker.id != avoided { return worker }
      lastChoice = worker
    }
    return lastChoice
  }

  mutating func endTurn(of worker: Worker) {
    turn = (order.firstIndex { $0 === worker } ?? 0) + 1
  }
}
