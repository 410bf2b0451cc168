import Activity
import Base
import CallRules

/// One process that serves the queue, over any number of streams.
final class Worker {
  let id: UInt64
  var profile: WorkerProfile
  /// Its present stream.
  private(set) var client: UInt64?
  /// The region of that stream's node.
  private(set) var region = ""
  /// In a lane: the round trip to that region; zero for the lane's own.
  fileprivate var distance = Interval.seconds(0)
  private(set) var features = QueueFeatures.current
  private(set) var version = ""
  /// The calls that the worker accepts; nil: the worker has not stated its terms to this engine.
  fileprivate(set) var terms: WorkerTerms?
  /// The worker had a lease or an affinity key at the queue's last owner.
  fileprivate(set) var isExpected = false
  var record = WorkerRecord()
  /// Leases whose calls have ended under their handlers, until a renewal counts those handlers as `lingering`.
  var revoked: [UInt64] = []
  fileprivate(set) var leaseMilliseconds: UInt32 = 0
  /// The worker accepts longer leases than it has asked for.
  private(set) var isLeaseDefault = false
  private(set) var slots = 0
  /// Further slots that return once cancelled handlers have ended.
  private(set) var lingering = 0
  /// Its cancelled handlers that still run, also while it takes no calls.
  fileprivate var cancelledHandlers: Int = 0
  /// Further slots that the skill's other queues use.
  private(set) var busyElsewhere = 0
  /// The time of its newest renewal, by its own clock.
  private(set) var stamp: UInt64 = 0
  /// The stamp in the last LEASE or RENEWED.
  var answeredStamp: UInt64 = 0
  /// Set while the worker is idle: its session's heartbeats stand in for renewals until it renews again.
  private(set) var heartbeat: SessionHeartbeat?
  /// It has shown the queue's identity on its present stream.
  var isConfigured = false
  /// The address is 0 for a worker of version 0.3.0. It never changes.
  private(set) var address: UInt64 = 0
  /// The `reach` that `Addresses` has last seen.
  var knownReach: Addresses.Reach = .unknown
  private(set) var controlSlots: Int = 0
  private(set) var controlElsewhere: ControlUse = ControlUse()
  /// The worker accepts calls, or would do so if it were not retiring.
  private var acceptsAddressedCalls: Bool = true
  /// The worker is draining of its own accord, and has stopped taking addressed calls too.
  private var isStopping: Bool = false
  /// The worker is neither draining, retiring nor stalled.
  private(set) var acceptsCalls = true
  private(set) var isDraining = false
  /// The certificate of its latest stream is no longer valid.
  private var hasExpired: Bool = false
  /// The worker was healthy when the pool last counted.
  fileprivate var wasHealthy = false
  /// The time by which its next renewal is overdue, unless it is idle.
  private var silentAt = Instant.zero
  /// The same in ticks, which do not pass while the node itself is stalled.
  fileprivate var ticksLeft: Int64 = 0
  /// While it has this lease, it gets no other until this time.
  private var reservation: (lease: UInt64, until: Instant)?

  fileprivate init(id: UInt64) {
    self.id = id
    profile = WorkerProfile(id: id)
  }

  /// Calls can wait for it, also while it is between two streams.
  var isPresent: Bool { acceptsCalls && ticksLeft > 0 }

  func isHealthy(at now: Instant) -> Bool { isConfigured && acceptsCalls && !isSilent(at: now) }

  func isHealthyForAddressedCalls(at now: Instant) -> Bool {
    isConfigured && acceptsAddressedCalls && !isSilent(at: now)
  }

  /// A worker that has never shown the queue's identity cannot claim an address.
  var reach: Addresses.Reach {
    if terms == nil { return .unknown }
    return isStopping ? .stopping : ticksLeft > 0 ? .present : .unknown
  }

  func isSilent(at now: Instant) -> Bool {
    guard let heartbeat else { return now >= silentAt }
    return now >= heartbeat.heardAt + .milliseconds(silenceMilliseconds)
  }

  /// The newest known time of its clock, from which a lease counts.
  var leaseStamp: UInt64 { heartbeat?.stamp ?? stamp }

  var silenceMilliseconds: Int64 {
    min(Int64(leaseMilliseconds) / 2, Limits.queueSilenceMilliseconds)
  }

  /// Of a worker with a stream.
  func state(at now: Instant) -> WorkerState {
    if isSilent(at: now) { return .silent }
    if !isConfigured { return .joining }
    if !acceptsCalls { return isDraining ? .draining : .sick }
    return record.isSetAside ? .setAside : .healthy
  }

  func hasFreeSlot(beside leases: [UInt64: Call], ordinary: Int, at now: Instant) -> Bool {
    if let reservation, now < reservation.until, leases[reservation.lease] != nil { return false }
    return ordinary < slots
  }

  func attach(_ client: UInt64, in region: String, _ open: WorkerOpening, _ features: QueueFeatures)
  {
    invariant(self.client == nil, "worker \(id) has two streams")
    self.client = client
    hasExpired = false
    if address == 0 { address = open.address }
    self.region = region
    self.features = features
    version = open.version.displayable(bytes: HistoryLimits.versionBytes)
    leaseMilliseconds = open.leaseMilliseconds
    isLeaseDefault = open.isLeaseDefault
  }

  func detach() {
    client = nil
    heartbeat = nil
    isConfigured = false
  }

  func renew(by renewal: WorkerRenewal, idleOn heartbeat: SessionHeartbeat?, at now: Instant) {
    self.heartbeat = heartbeat
    // The session's first heartbeat may not have reached this loop yet.
    heartbeat?.receive(stamp: renewal.stamp, at: now)
    stamp = renewal.stamp
    slots = renewal.slots
    lingering = renewal.lingering
    cancelledHandlers = renewal.lingering + renewal.stoppingHandlers
    if !revoked.isEmpty { revoked = revoked.filter(Set(renewal.leases).contains) }
    busyElsewhere = renewal.busyElsewhere
    controlSlots = renewal.controlSlots
    controlElsewhere = renewal.controlElsewhere
    acceptsAddressedCalls = slots + lingering + busyElsewhere > 0
    acceptsCalls = acceptsAddressedCalls && !renewal.isRetiring
    isStopping = !acceptsAddressedCalls && !renewal.isPaused
    profile.renew(slots: slots + lingering + busyElsewhere, at: now)
    isDraining = !acceptsCalls && !renewal.isPaused
    if hasExpired { expire() }
    silentAt = now + .milliseconds(silenceMilliseconds)
    ticksLeft = silenceMilliseconds / Limits.queueTickMilliseconds + 1
  }

  /// Gives the worker no further lease until it attaches again.
  func expire() {
    hasExpired = true
    acceptsCalls = false
    acceptsAddressedCalls = false
    isDraining = true
  }

  func followHeartbeat() {
    guard let heartbeat else { return }
    ticksLeft = silenceMilliseconds / Limits.queueTickMilliseconds + 1 - heartbeat.silentTicks
    profile.lastSeen = heartbeat.heardAt
  }

  func reserve(for lease: UInt64, at now: Instant) {
    reservation = (lease, now + .milliseconds(Int64(leaseMilliseconds) / 2))
  }
}

/// The workers that have a stream or may come back, and whose turn it is.
struct WorkerPool {
  private var byID: [UInt64: Worker] = [:]
  private(set) var order: [Worker] = []
  private var turn = 0
  /// The same among the workers of each region.
  private var regionalTurns: [String: Int] = [:]
  /// A lane's region; nil: the queue is a main queue.
  let home: String?
  /// Workers of several regions have attached.
  private(set) var spansRegions = false
  /// A cohort is the workers with equal terms. Its id is never used again, and the ids rise.
  private(set) var cohorts: [(id: Int, terms: WorkerTerms)] = []
  private var lastCohort = 0

  init(home: String?) { self.home = home }

  subscript(id: UInt64) -> Worker? { byID[id] }

  var count: Int { order.count }
  /// The handlers that may still run without a lease. Those of a silent worker would block the skill for ever.
  var lingering: Int {
    order.reduce(0) { $0 + ($1.ticksLeft > 0 ? $1.cancelledHandlers + $1.revoked.count : 0) }
  }
  var attached: [Worker] { order.filter { $0.client != nil } }
  var reachable: [Worker] { order.filter { $0.reach == .present } }
  var idle: [Worker] { order.filter { $0.heartbeat != nil } }
  var configuredCount: Int { order.count(where: \.isConfigured) }
  /// A worker is between two streams.
  var expectsWorker: Bool { order.contains { $0.client == nil && $0.isPresent } }

  var longestLeaseMilliseconds: UInt32 { order.lazy.map(\.leaseMilliseconds).max() ?? 0 }
  /// A running worker of the skill cannot attach to lanes.
  var hasWorkerWithoutLanes: Bool {
    order.contains { !$0.features.hasLanes && $0.terms != nil && $0.ticksLeft > 0 }
  }

  func healthy(at now: Instant) -> [Worker] { order.filter { $0.isHealthy(at: now) } }

  /// Whether a worker that meets a condition accepts the call, or may do so once it has found this owner.
  func hasWorker(for call: CallSummary, where isMeant: (Worker) -> Bool) -> Bool {
    order.contains { worker in
      let accepts = worker.terms.map { StartRule.obstacle(to: call, in: $0) == nil }
      return worker.isPresent && accepts ?? worker.isExpected && isMeant(worker)
    }
  }

  /// Takes the terms of a worker that has shown the queue's identity.
  mutating func configure(_ worker: Worker, _ terms: WorkerTerms) {
    worker.isConfigured = true
    if exchange(&worker.terms, with: terms) == terms { return }
    dropEmptyCohorts()
    if cohorts.contains(where: { $0.terms == terms }) { return }
    lastCohort += 1
    cohorts.append((lastCohort, terms))
  }

  private mutating func dropEmptyCohorts() {
    cohorts.removeAll { [order] cohort in !order.contains { $0.terms == cohort.terms } }
  }

  mutating func worker(_ id: UInt64) -> Worker {
    if let known = byID[id] { return known }
    let worker = Worker(id: id)
    byID[id] = worker
    order.append(worker)
    return worker
  }

  /// Takes the place of a worker that has attached. The newest round trip holds for all workers of its region.
  mutating func locate(_ worker: Worker, roundTrip: Interval) {
    setDistance(of: worker.region, to: roundTrip)
    spansRegions = order.contains { $0.client != nil && $0.region != worker.region }
  }

  /// Takes the present round trip to each region that has workers.
  func updateDistances(by roundTrip: (String) -> Interval) {
    guard spansRegions else { return }
    for region in Set(order.lazy.map(\.region)) { setDistance(of: region, to: roundTrip(region)) }
  }

  private func setDistance(of region: String, to roundTrip: Interval) {
    let bounds = Limits.laneSpillMilliseconds
    let distance = min(
      max(roundTrip, .milliseconds(bounds.lowerBound)), .milliseconds(bounds.upperBound))
    for worker in order where worker.region == region {
      worker.distance = region == home ? .seconds(0) : distance
    }
  }

  /// Gives a worker of the last owner time to attach before its affinity keys move.
  mutating func expect(_ id: UInt64, leaseMilliseconds: UInt32) {
    let time = min(Int64(leaseMilliseconds), Limits.queueSilenceMilliseconds)
    worker(id).leaseMilliseconds = leaseMilliseconds
    worker(id).isExpected = true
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
    guard order.count > byID.count else { return }
    order.removeAll { byID[$0.id] == nil }
    dropEmptyCohorts()
  }

  /// Returns a sleep that lasts while no worker changes its state; nil: one needs ticks, as it renews by itself or is leaving.
  func sleep(at now: Instant) -> QueueSleep? {
    var sleep = QueueSleep()
    for worker in order {
      let isSilent: Bool = worker.isSilent(at: now)
      guard worker.client != nil, isSilent == (worker.ticksLeft <= 0) else { return nil }
      if let session = worker.heartbeat?.session {
        let limit: Interval = .milliseconds(worker.silenceMilliseconds)
        sleep.alarms.append((session, isSilent ? .nextHeartbeat : .silence(limit)))
      } else if !isSilent {
        return nil
      }
    }
    return sleep
  }

  /// The nearest region with a worker that fits. A call passes a healthy worker only once it has waited for the longer way.
  func nearestRegion(after waited: Interval, at now: Instant, where fits: (Worker) -> Bool)
    -> String?
  {
    var nearest: Worker?
    for worker in order where nearest.map({ worker.distance < $0.distance }) ?? true {
      if fits(worker) { nearest = worker }
    }
    guard let nearest else { return nil }
    let isEarly =
      waited < nearest.distance
      && order.contains { $0.distance < nearest.distance && $0.isHealthy(at: now) }
    return isEarly ? nil : nearest.region
  }

  /// The next worker in turn that fits, in one region or in any. The worker `avoided` is the last choice.
  func choose(in region: String? = nil, avoiding avoided: UInt64, where fits: (Worker) -> Bool)
    -> Worker?
  {
    let turn = region.flatMap { regionalTurns[$0] } ?? turn
    var lastChoice: Worker?
    for step in order.indices {
      let worker = order[(turn + step) % order.count]
      guard region == nil || worker.region == region, fits(worker) else { continue }
      if worker.id != avoided { return worker }
      lastChoice = worker
    }
    return lastChoice
  }

  mutating func endTurn(of worker: Worker) {
    turn = (order.firstIndex { $0 === worker } ?? 0) + 1
    if spansRegions { regionalTurns[worker.region] = turn }
  }
}
