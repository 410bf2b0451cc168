import ControlPlane
import DataPlane
import Engine
import NodeCore
import SlotStore
import Token

/// Scans the heads of the channels that this node owns: their sums correct the `StorageLedger`, and channels that retention may
/// shorten are loaded, since an engine sweeps only those in memory. The shards hear of their queues. On loop 0.
final class StorageScanner: @unchecked Sendable {
  /// The least pause between two scans, in time and in multiples of the last scan's duration: when only channels have changed,
  /// and when slots or retention have.
  private static let routine = (least: Interval.seconds(Int64(Limits.retentionSeconds)), times: 400)
  private static let urgent = (least: Interval.milliseconds(500), times: 20)
  /// The routine multiple while more channels are due for retention than one scan loads.
  private static let timesWhenBehind: Int = 100
  /// Until the node's queues are loaded, the catalogue lacks them. So each slot that opens is scanned at once.
  private static let starting = (least: Interval.milliseconds(0), times: 0)
  private static let startPoll = Interval.milliseconds(50)
  /// The pause after a failed scan doubles so often, from `urgent.least` to 32 s.
  private static let doublings = 6
  /// Channels that one scan loads for retention; the next scan goes on behind them.
  private static let loads = 1_000

  private struct Scan {
    var stored: [OrgHash: Int64] = [:]
    var due: [(id: ChannelID, name: String)] = []
    /// By the index of their shard.
    var queues: [Int: [QueueName]] = [:]
  }

  private unowned let plane: DataPlaneHost
  private unowned let cluster: ClusterHost?
  private let countRelocated: () -> Int
  private let onScan: () -> Void
  private var node: NodeContext { plane.node }
  private let loop: EventLoop
  private let nodeRetention: Retention
  private var rules: [OrgHash: OrgRetention] = [:]
  /// The slots that the last scan took for this node's; nil: the next scan is urgent.
  private var scanned: [UInt16]?
  private var relocatedCount = 0
  private var isScanning = false
  /// No scan has yet covered all slots that the ring gives this node.
  private var isStarting = true
  /// For the first 10 s, the slots are also looked at between ticks.
  private var pollsLeft = 200
  private var isPollPlanned = false
  /// Scans that have failed in a row.
  private var failures = 0
  private var last: (end: Instant, duration: Interval)?
  /// The name row up to which retention has been offered channels.
  private var cursor: [UInt8] = []

  /// `countRelocated` returns the number of tenants in private slots. `onScan` is called once the ledger has a scan's sums.
  init(
    _ plane: DataPlaneHost, _ cluster: ClusterHost?, on loop: EventLoop,
    countRelocated: @escaping () -> Int, onScan: @escaping () -> Void
  ) {
    self.plane = plane
    self.cluster = cluster
    self.loop = loop
    self.countRelocated = countRelocated
    self.onScan = onScan
    nodeRetention = plane.node.settings.engineSettings.retention
  }

  func receive(_ rules: [OrgHash: OrgRetention]) {
    self.rules = rules
    scanned = nil
  }

  func tick() {
    planPoll()
    let routes = plane.links?.routes
    // Not by the map's revision: a slot that fails over is opened some time after the map.
    let owned = (0..<UInt16(routes?.map?.slotCount ?? 0)).filter { routes!.owns($0) }
    // A tenant's queues arrive in its substitutes when it moves there.
    let relocated = countRelocated()
    if exchange(&relocatedCount, with: relocated) != relocated { scanned = nil }
    let isUrgent = scanned != owned
    if !isScanning, !isUrgent { endStartIfCovered() }
    guard !isScanning,
      isUrgent || node.storage.value.hasChanged || !rules.isEmpty || !nodeRetention.isUnlimited
    else { return }
    if let last, loop.now.monotonic < last.end + pause(after: last.duration, isUrgent: isUrgent) {
      return
    }
    isScanning = true
    scanned = owned
    node.store.upkeep { [self, storage = node.storage, rules, cursor] store in
      let began = Timestamp.monotonic()
      storage.change { $0.beginScan() }
      let result = Result { () throws(Fault) in try scan(store, routes, rules, after: cursor) }
      storage.change { $0.endScan(try? result.get().stored) }
      let duration = Timestamp.monotonic() - began
      loop.post { [self] in finish(result, duration) }
    }
  }

  private func pause(after duration: Interval, isUrgent: Bool) -> Interval {
    var (least, times) = !isUrgent ? Self.routine : isStarting ? Self.starting : Self.urgent
    if !isUrgent, !cursor.isEmpty { times = Self.timesWhenBehind }
    if failures > 0 {
      least = Interval(
        nanoseconds: Self.urgent.least.nanoseconds << min(failures - 1, Self.doublings))
    }
    return max(least, Interval(nanoseconds: duration.nanoseconds * Int64(times)))
  }

  private func planPoll() {
    guard isStarting, pollsLeft > 0, !exchange(&isPollPlanned, with: true) else { return }
    pollsLeft -= 1
    loop.schedule(after: Self.startPoll) { [self] in
      isPollPlanned = false
      if !plane.isSealed { tick() }
    }
  }

  /// Requires that the queues of the `scanned` slots have been given to the shards.
  private func endStartIfCovered() {
    guard isStarting, let scanned else { return }
    if let cluster, scanned.count < cluster.map.value.load(of: cluster.own).owned {
      return
    }
    isStarting = false
    plane.eachShard { $0.queues.reportWhenLoaded() }
  }

  /// Blocks on the disk.
  private func scan(
    _ store: Store, _ routes: SlotRoutes?, _ rules: [OrgHash: OrgRetention], after cursor: [UInt8]
  ) throws(Fault) -> Scan {
    var sizes: [ChannelID: (bytes: UInt64, messages: UInt64)] = [:]
    try unsafe store.scan(.state, from: [StateKind.head], to: [StateKind.head + 1], bulk: true) {
      key, value in
      let (key, value) = unsafe ([UInt8](key), [UInt8](value))
      guard key.count == 17, let head = try? HeadRow(decoding: value) else { return true }
      let id = SlotRows.channel(key)
      if head.bytesStored > 0, routes?.owns(id.slot) != false {
        sizes[id] = (head.bytesStored, head.last + 1 - head.oldest)
      }
      return true
    }
    var found = Scan()
    if sizes.isEmpty { return found }
    let regions = routes?.map?.regions ?? RingRegions()
    try unsafe store.scan(.state, from: [StateKind.name], to: [StateKind.name + 1], bulk: true) {
      key, value in
      guard let (id, name, family) = unsafe ChannelInventory.name(key, value), let size = sizes[id],
        !ChannelInventory.isSpare(id, name, family, by: regions)
      else { return true }
      let org = ChannelRef.orgHash(of: name, family)
      found.stored[org, default: 0] &+= Int64(size.bytes)
      if let queue = QueueName(log: name) {
        found.queues[plane.shard(of: id).index, default: []].append(queue)
        return true
      }
      let retention = rules[org]?.of(name, within: nodeRetention) ?? nodeRetention
      if found.due.count < Self.loads,
        retention.mayDrop(bytes: size.bytes, messages: size.messages),
        cursor.lexicographicallyPrecedes(StateKind.prefix(StateKind.name, id))
      {
        found.due.append((id, name))
      }
      return true
    }
    return found
  }

  private func finish(_ result: Result<Scan, Fault>, _ duration: Interval) {
    isScanning = false
    last = (loop.now.monotonic, duration)
    if plane.isSealed { return }
    switch result {
    case .failure(let fault):
      node.log.warn("cannot measure the bytes that tenants store", ["why": .of(fault)])
      failures += 1
      scanned = nil
    case .success(let scan):
      failures = 0
      let isCut = scan.due.count == Self.loads
      cursor = isCut ? StateKind.prefix(StateKind.name, scan.due[Self.loads - 1].id) : []
      onScan()
      plane.eachShard { $0.queues.receiveStored(scan.queues[$0.index] ?? []) }
      endStartIfCovered()
      for (id, name) in scan.due {
        let shard = plane.shard(of: id)
        shard.loop.post { shard.applyRetention(to: name, id) }
      }
    }
  }
}

extension Shard {
  fileprivate func applyRetention(to name: String, _ id: ChannelID) {
    guard !isSealed, far.map({ $0.routes.route(of: id.slot, for: .sessions) == .here }) != false,
      let channel = channel(named: name), channel.id == id, admits(channel)
    else { return }
    engine.receiveRetention(channel, at: loop.now)
    runEffects()
  }
}
