import DataPlane
import NodeCore
import Queue

/// Passes the node's rights to the queues of one shard. A change visits only the queues that rest with stored requests: any other
/// queue meets it at its next tick or input.
final class RightsWatch: @unchecked Sendable {
  let known: KnownRights = KnownRights(isCurrent: false)
  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private unowned let host: QueueHost
  private var edition: UInt64 = 0
  private var isWalking: Bool = false
  private var isWalkDue: Bool = false

  init(on shard: Shard, of host: QueueHost) {
    self.shard = shard
    self.host = host
    shard.node.rights.observe { [weak self, loop = shard.loop] in
      loop.post { [weak self] in self?.receiveChange() }
    }
    _ = takeSnapshot()
  }

  /// Returns whether the rights have changed.
  private func takeSnapshot() -> Bool {
    let snapshot: NodeRights.Snapshot = shard.node.rights.snapshot
    if exchange(&edition, with: snapshot.edition) == snapshot.edition { return false }
    known.receive(snapshot.table, isCurrent: snapshot.isCurrent)
    return true
  }

  private func receiveChange() {
    guard takeSnapshot() else { return }
    shard.announcePolicies()
    isWalkDue = known.isCurrent
    walk()
  }

  private func walk() {
    guard !isWalking, !shard.isSealed, exchange(&isWalkDue, with: false) else { return }
    isWalking = true
    host.table.walk(.withRequests) { [unowned self] record in
      if let queue = record.queue {
        if queue.isServing, queue.engine.isBehindRights { queue.mark() }
      } else if record.stub?.mayLoseCalls(in: record.name, under: known) == true {
        host.loader.loadInBackground(record)
      }
      return !shard.isSealed
    } done: { [unowned self] in
      isWalking = false
      walk()
    }
  }
}
