import NodeCore

/// Counts a queue's reads and uncommitted entries as payloads of its tenant, and has the reads wait while the tenant's clients
/// are behind. On the queue's loop.
package final class QueuePayloads {
  /// An uncommitted entry is in memory as a request, as a frame and in a write set.
  private static let entryFactor: Int = 3
  /// A smaller change is not counted, so small calls take no lock.
  private static let stepBytes: Int = 64 << 10

  private let tenant: String
  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  /// For each uncommitted entry, its bytes, and those that were read for the responses behind it.
  private var entries = Fifo<(writing: Int, leaving: Int)>()
  /// The bytes that were read since the last `noteAdvance`.
  private var readBytes: Int = 0
  private var heldBytes: Int = 0
  private var bytes = PayloadBytes()
  private var counted = PayloadBytes()
  /// The queue has sent a large piece since a read last found the tenant within its allowance.
  private var sendsLargePieces: Bool = false
  private var isClosed: Bool = false

  package init(of tenant: String, on shard: Shard) {
    self.tenant = tenant
    self.shard = shard
  }

  package func noteAppend(_ count: Int) {
    entries.append((writing: Self.entryFactor * count, leaving: 0))
    bytes.writing += Self.entryFactor * count
  }

  package func noteCommit() {
    guard let entry = entries.pop() else { return }
    bytes.writing -= entry.writing
    bytes.leaving -= entry.leaving
  }

  /// Takes the sum of the requests that wait in front of the queue for a slow link.
  package func noteHeld(bytes count: Int) {
    bytes.writing += count - exchange(&heldBytes, with: count)
  }

  package func noteLargeResponse() { sendsLargePieces = true }

  /// Follows the effects of the engine's `advance`.
  package func noteAdvance() {
    if entries.isEmpty {
      bytes.leaving -= readBytes
    } else {
      entries[entries.count - 1].leaving += readBytes
    }
    readBytes = 0
    let hasFreed: Bool = bytes.leaving < counted.leaving
    count()
    if hasFreed { shard.payloads[tenant]?.startReads() }
  }

  /// Calls `start` at once or later, but not after `close`. `finishRead` must follow it.
  package func admitRead(_ start: @escaping () -> Void) {
    let begin: () -> Void = { [self] in
      if isClosed { return }
      bytes.leaving += Limits.queuePieceBytes
      count()
      start()
    }
    let share: PayloadShare = shard.node.memory.payloadShare(of: tenant)
    if share.admitsRead, shard.payloads[tenant]?.hasWaitingReads != true {
      sendsLargePieces = false
    }
    if !sendsLargePieces, share.admitsLightRead { return begin() }
    shard.payloads.tenant(tenant).awaitRead(begin)
  }

  package func finishRead(bytes count: Int) {
    bytes.leaving += count - Limits.queuePieceBytes
    readBytes += count
  }

  package func close() {
    isClosed = true
    count()
  }

  private func count() {
    let next: PayloadBytes = isClosed || bytes.total < Self.stepBytes ? PayloadBytes() : bytes
    guard next.distance(to: counted) >= Self.stepBytes else { return }
    shard.node.memory.replace(exchange(&counted, with: next), with: next, of: tenant)
  }
}
