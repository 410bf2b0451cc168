import DataPlane
import Engine
import NodeCore
import Ownership
import Queue

/// Decides when the queues of one shard are loaded: a bounded number at a time, in turn among the tenants.
///
/// Each stored queue is loaded once after a start or a failover, in the background, for its listing and its first timer.
/// Those loads pause while the catalogue is behind. A client's load waits neither for them nor for `StorageScanner`.
final class QueueLoader {
  /// A load passes one gate to open its log, and another to read a large one. No client waits behind background loads.
  enum Gate: Int, CaseIterable {
    case awaited, background, awaitedLarge, backgroundLarge

    fileprivate var limitOfTenant: Int {
      switch self {
      case .awaited: 64
      case .background: 32
      case .awaitedLarge: 4
      case .backgroundLarge: 1
      }
    }

    fileprivate var isAwaited: Bool { self == .awaited || self == .awaitedLarge }
  }

  /// A place in flight at a gate, and the tenant whose limit it uses.
  typealias Ticket = (gate: Gate, tenant: TenantID)

  /// A log with more bytes takes several reads, and its load may hold megabytes.
  private static let largeBytes: Int = 256 << 10
  /// So many tenants can use their limits at once.
  private static let tenantsOfGate: Int = 3
  private static let poll: Interval = .milliseconds(20)

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private unowned let host: QueueHost
  private var lines: [FairQueue<QueueRecord>] = Gate.allCases.map {
    FairQueue(limitOfTenant: $0.limitOfTenant, limit: tenantsOfGate * $0.limitOfTenant)
  }
  /// The records that have a timer, the earliest first.
  private var timers = SortedList<QueueRecord>()
  private lazy var alarm = LoopAlarm(on: shard.loop) { [unowned self] in
    startLoads(at: .background)
    host.planner.repeatWhile { [unowned self] in takeTimer() }
  }
  /// The records that are `isUnreported`, and the scans whose names are being taken.
  private var unreportedCount: Int = 0

  init(on shard: Shard, of host: QueueHost) {
    self.shard = shard
    self.host = host
  }

  // MARK: stored queues

  func receiveStored(_ names: [QueueName]) {
    var rest: ArraySlice<QueueName> = names[...]
    unreportedCount += 1
    host.planner.repeatWhile { [unowned self] in
      for name in rest.prefix(QueueTable.sliceLength) { receiveStored(name) }
      rest = rest.dropFirst(QueueTable.sliceLength)
      if rest.isEmpty { unreportedCount -= 1 }
      return !rest.isEmpty
    }
  }

  private func receiveStored(_ name: QueueName) {
    let record: QueueRecord =
      host.table[name] ?? host.table.record(of: name, log: shard.log(of: name))
    guard record.stub == nil, record.queue?.isServing != true else { return }
    let isKnown: Bool = record.standing == .stored
    if isKnown, shard.isSuspendedHere(record) { return }
    host.table.setStanding(.stored, of: record)
    if !exchange(&record.isUnreported, with: true) { unreportedCount += 1 }
    loadInBackground(record)
  }

  func reportWhenLoaded() {
    guard unreportedCount == 0 else {
      shard.loop.schedule(after: Self.poll) { [self] in reportWhenLoaded() }
      return
    }
    shard.skillSink?.receive(.loaded)
  }

  // MARK: timers

  /// Has the queue loaded at this time; nil: at none.
  func setTimer(of record: QueueRecord, to time: Instant?) {
    func isBefore(_ other: QueueRecord) -> Bool {
      other.timer != record.timer ? other.timer < record.timer : other.name < record.name
    }
    if record.timer != .distantFuture { timers.removeFirst(behind: isBefore) }
    record.timer = time ?? .distantFuture
    if record.timer != .distantFuture { timers.insert(record, behind: isBefore) }
    alarm.set(by: time)
  }

  /// Returns whether a timer was due.
  private func takeTimer() -> Bool {
    guard let record = timers.first, record.timer <= shard.loop.now.monotonic else {
      alarm.set(by: timers.first?.timer)
      return false
    }
    loadInBackground(record)
    return true
  }

  // MARK: loads

  func loadInBackground(_ record: QueueRecord) {
    setTimer(of: record, to: nil)
    guard record.queue == nil, !exchange(&record.isInLine, with: true) else { return }
    enter(.background, record)
  }

  /// Returns the queue, and has it loaded soon unless it is loaded. A guest waits in the line of its own tenant.
  func demand(_ name: QueueName, log: ChannelRef, by tenant: TenantID? = nil) -> HostedQueue {
    let record: QueueRecord = host.table.record(of: name, log: log)
    let queue: HostedQueue = record.queue ?? host.makeQueue(of: record, log: log)
    if exchange(&queue.isAwaited, with: true) { return queue }
    if queue.phase == .new { enter(.awaited, record, as: tenant) }
    if queue.phase == .opened { receiveOpened(queue) }
    return queue
  }

  func receiveOpened(_ queue: HostedQueue) {
    guard queue.log.storedBytes > Self.largeBytes else { return queue.load() }
    // A background load keeps its first gate, which bounds the engines that wait here.
    if queue.isAwaited { leaveGates(queue) }
    enter(queue.isAwaited ? .awaitedLarge : .backgroundLarge, queue.record)
  }

  /// Follows the end of each attempt to load the queue.
  func finish(_ record: QueueRecord) {
    if exchange(&record.isUnreported, with: false) { unreportedCount -= 1 }
    if let queue = record.queue { leaveGates(queue) }
  }

  func leaveGates(_ queue: HostedQueue) {
    for ticket in exchange(&queue.gates, with: []) { leave(ticket) }
  }

  private func enter(_ gate: Gate, _ record: QueueRecord, as tenant: TenantID? = nil) {
    lines[gate.rawValue].add(record, of: tenant ?? record.tenant, cost: 1)
    startLoads(at: gate)
  }

  private func leave(_ ticket: Ticket) {
    lines[ticket.gate.rawValue].finish(cost: 1, of: ticket.tenant)
    startLoads(at: ticket.gate)
  }

  private func startLoads(at gate: Gate) {
    guard lines[gate.rawValue].canStart, !shard.isSealed else { return }
    if gate == .background, shard.skillSink?.isBusy == true {
      return alarm.set(by: shard.loop.now.monotonic + Self.poll)
    }
    while let (record, tenant, _) = lines[gate.rawValue].start() {
      host.planner.add(gate.isAwaited ? .awaited : .background, of: tenant) {
        [unowned self] in
        pass((gate, tenant), record)
      }
    }
  }

  private func pass(_ ticket: Ticket, _ record: QueueRecord) {
    let gate: Gate = ticket.gate
    if gate == .background {
      record.isInLine = false
      if record.queue == nil, !record.isRemoved { prepare(record) }
    }
    let opens: Bool = gate == .awaited || gate == .background
    guard let queue = record.queue, queue.phase == (opens ? .new : .opened) else {
      return leave(ticket)
    }
    guard shard.mayWrite(to: queue.log.channel) else {
      host.drop(queue, .queueMoves)
      return leave(ticket)
    }
    queue.gates.append(ticket)
    if opens { queue.open() } else { queue.load() }
  }

  /// Gives a stored queue an engine, unless this shard may not write its log.
  private func prepare(_ record: QueueRecord) {
    let log: ChannelRef = shard.log(of: record.name)
    record.slot = log.id.slot
    if case .node = shard.route(of: record.slot) { return host.forget(record, isGone: false) }
    guard shard.owner(of: log.id) == shard.index else { return host.forget(record, isGone: false) }
    if shard.mayWrite(to: log) {
      host.makeQueue(of: record, log: log)
      return
    }
    host.invalidate(record)
  }
}
