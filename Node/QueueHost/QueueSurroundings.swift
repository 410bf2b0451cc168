import DataPlane
import Digest
import Engine
import NodeCore
import Ownership
import Queue

/// The state of a shard on which its sleeping and unloaded queues depend.
struct QueueSurroundings {
  let routeChanges: UInt64?
  let regions: RingRegions
  let ownRegion: String
  let isStopping: Bool
  let endedTenants: Set<TenantID>
  let diskSpace: DiskSpace
  let orgsOverDiskShare: Set<OrgHash>
  let memoryLevels: MemoryLevels

  init(of shard: Shard) {
    routeChanges = shard.far?.routes.changeCount
    regions = shard.regions
    ownRegion = shard.ownRegion
    isStopping = shard.isStopping
    endedTenants = shard.ended.tenants
    diskSpace = DiskSpace(of: shard)
    orgsOverDiskShare = shard.engine.orgsOverDiskShare
    memoryLevels = shard.memoryLevels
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
