import DataPlane
import Digest
import Engine
import NodeCore
import Ownership
import Queue

/// The state of a shard that its queues poll at their ticks. A change wakes them all.
struct QueueSurroundings: Equatable {
  private let routeChanges: UInt64?
  private let regions: RingRegions
  private let endedTenants: Set<TenantID>
  private let diskSpace: DiskSpace

  init(of shard: Shard) {
    routeChanges = shard.far?.routes.changeCount
    regions = shard.regions
    endedTenants = shard.ended.tenants
    diskSpace = DiskSpace(of: shard)
  }
}

extension DiskSpace {
  /// The store takes a queue's writes below `disk.min_free`, so the queue cannot wait for the node's next look at the disk.
  init(of shard: Shard) {
    let store: Store = shard.node.store
    self.init(
      freeBytes: store.lastDiskFree - shard.engine.counters.pendingBytes,
      minFreeBytes: store.options.minFreeBytes)
  }
}
