import DataPlane
import Digest
import Engine
import NodeCore
import Ownership
import Queue

/// Walks over a shard's queues after a change of their surroundings, and wakes, loads or drops those that the change concerns.
final class QueueAudit {
  private struct Changes {
    var routes: Bool = false
    /// The bindings, the pools or the node's region have changed, or the node has begun to stop.
    var regions: Bool = false
    var tenants: Bool = false
    /// The level of disk space has changed, or the wall clock has stepped forward.
    var storedCalls: Bool = false
    /// The tenants whose level of memory has changed.
    var memory: Set<String> = []
    /// These slots have left the node, and may have come back with other logs.
    var releasedSlots: Set<UInt16> = []

    var concernAll: Bool { routes || regions || tenants || !releasedSlots.isEmpty }
    var isEmpty: Bool { !concernAll && !storedCalls && memory.isEmpty }
  }

  /// The least time between two looks at the surroundings, and between two walks.
  private static let pause: Interval = .milliseconds(Limits.queueTickMilliseconds)
  private static let clockTolerance: Interval = .seconds(1)
  /// A served queue with less memory has nothing to give back.
  private static let smallQueueBytes: Int = 64 << 10

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private unowned let host: QueueHost
  private var seen: QueueSurroundings?
  private var seenAt = Now(monotonic: .zero, wall: .zero)
  /// The changes since the last walk began.
  private var changes = Changes()
  private var isWalking: Bool = false
  private lazy var alarm = LoopAlarm(on: shard.loop) { [unowned self] in walk() }

  init(on shard: Shard, of host: QueueHost) {
    self.shard = shard
    self.host = host
  }

  /// Asked in each turn that the loop takes anyway, so the audit needs no timer while nothing changes.
  var isDue: Bool {
    shard.loop.now.monotonic >= seenAt.monotonic + Self.pause
      || shard.far?.routes.changeCount != seen?.routeChanges
  }

  func look() {
    let present = QueueSurroundings(of: shard)
    let now: Now = shard.loop.now
    let then: Now = exchange(&seenAt, with: now)
    guard let before = exchange(&seen, with: present) else { return }
    let hasStepped: Bool =
      now.wall - (then.wall + (now.monotonic - then.monotonic)) > Self.clockTolerance
    if present.routeChanges != before.routeChanges { changes.routes = true }
    if present.regions != before.regions { changes.regions = true }
    if present.ownRegion != before.ownRegion { changes.regions = true }
    if present.isStopping != before.isStopping { changes.regions = true }
    if present.endedTenants != before.endedTenants { changes.tenants = true }
    if present.diskSpace != before.diskSpace || hasStepped { changes.storedCalls = true }
    if present.orgsOverDiskShare != before.orgsOverDiskShare { changes.storedCalls = true }
    changes.memory.formUnion(present.memoryLevels.changed(since: before.memoryLevels))
    planWalk()
  }

  func noteRelease(of slot: UInt16) {
    changes.releasedSlots.insert(slot)
    planWalk()
  }

  private func planWalk() {
    if !changes.isEmpty, !isWalking { alarm.set(by: shard.loop.now.monotonic + Self.pause) }
  }

  func walk() {
    guard !changes.isEmpty, !shard.isSealed, !exchange(&isWalking, with: true) else { return }
    let taken: Changes = exchange(&changes, with: Changes())
    host.histories.sweep { taken.releasedSlots.contains($0.id.slot) }
    host.table.walk(taken.concernAll ? .all : .surveyed) { [unowned self] record in
      if let queue = record.queue {
        examine(queue, taken)
      } else if let stub = record.stub {
        examine(record, stub, taken)
      } else {
        examine(waiting: record, taken)
      }
      return !shard.isSealed
    } done: { [unowned self] in
      isWalking = false
      planWalk()
    }
  }

  private func examine(_ queue: HostedQueue, _ changes: Changes) {
    guard shard.mayWrite(to: queue.log.channel) else { return host.drop(queue, .queueMoves) }
    let name: QueueName = queue.record.name
    let mayShrink: Bool = queue.clients.isEmpty || queue.record.countedBytes > Self.smallQueueBytes
    if changes.tenants || changes.storedCalls || changes.regions && name.lane != nil
      || (mayShrink || name.lane != nil) && changes.memory.contains(name.tenant)
    {
      host.loaded.wake(queue)
    }
  }

  private func examine(_ record: QueueRecord, _ stub: QueueStub, _ changes: Changes) {
    let name: QueueName = record.name
    let route: SlotRoute = shard.route(of: record.slot)
    let mayHaveMoved: Bool = changes.regions && shard.regions[name.tenant] != nil
    if route != .here && route != .held || changes.releasedSlots.contains(record.slot)
      || shard.ended.tenants.contains(record.tenant)
      || mayHaveMoved && shard.log(of: name).id.slot != record.slot
    {
      host.invalidate(record)
      host.retryLater(record)
    } else if changes.storedCalls && stub.storedCalls > 0 || changes.tenants && stub.hasGuests
      || changes.regions && name.lane != nil && !shard.regions.hasLane(name)
    {
      host.loader.loadInBackground(record)
    }
  }

  private func examine(waiting record: QueueRecord, _ changes: Changes) {
    let route: SlotRoute = shard.route(of: record.slot)
    let isBlocked: Bool = route == .nobody || route == .held || shard.isSuspendedHere(record)
    // A queue that has failed keeps its pause, unless its tenant may just have been resumed.
    let isPausing: Bool = record.timer != .distantFuture && !(changes.tenants && route == .here)
    if !isPausing, !isBlocked { host.loader.loadInBackground(record) }
  }
}
